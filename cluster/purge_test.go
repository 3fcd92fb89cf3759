package cluster

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/raftlog"
)

// After a purge the log is short, and a follower may still need its first entries.
func TestASnapshotKeepsAShortLogThatGrowsMeanwhile(t *testing.T) {
	files, err := raftlog.OpenFiles(t.TempDir(), raftlog.FilesOptions{NoSync: true})
	if err != nil {
		t.Fatal(err)
	}
	log, err := raftlog.Open(files, raftlog.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	entry := raft.Log{Data: make([]byte, 100)}
	for entry.Index = 1; entry.Index <= 10; entry.Index++ {
		if err := log.StoreLog(&entry); err != nil {
			t.Fatal(err)
		}
	}
	for _, fit := range []uint64{4, 10, 1000} {
		s := &snapshots{log: log, trailing: fit * raftlog.EntrySize(&entry)}
		if got := s.trailingEntries(); got != fit {
			t.Errorf("with room for %d entries, a snapshot keeps %d", fit, got)
		}
	}
}
