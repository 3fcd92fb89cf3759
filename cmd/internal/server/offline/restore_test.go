package offline

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/raftlog"
	"github.com/snipdb/snipdb/cmd/internal/server/datadir"
	"github.com/snipdb/snipdb/fsm/backup"
	"github.com/snipdb/snipdb/fsm/command"
)

// Two leaders follow each other within one segment of the archive, and the clock of the first is three days ahead. A
// restore to a point in time between their writes has all of the first leader's and none of the second's.
func TestPointInTimeBetweenTwoLeaders(t *testing.T) {
	start := time.Date(2026, 12, 18, 10, 0, 0, 0, time.UTC)
	at := func(second int) time.Time { return start.Add(time.Duration(second) * time.Second) }
	const days = 3 * 24 * time.Hour
	files, err := raftlog.OpenFiles(t.TempDir(), raftlog.FilesOptions{})
	if err != nil {
		t.Fatal(err)
	}
	log, err := raftlog.Open(files, raftlog.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	segment := &backup.Segment{First: 11, Clock: at(30), Ahead: map[uint64]int64{7: days.Milliseconds(), 8: 0}}
	for i, e := range []struct {
		term uint64
		date time.Time
	}{{7, at(1).Add(days)}, {7, at(2).Add(days)}, {8, at(20)}, {8, at(21)}} {
		c := &command.Command{ProposedMs: e.date.UnixMilli(), Op: &command.Command_Tick{Tick: &command.Tick{}}}
		encoded, err := command.Encode(c, 1)
		if err != nil {
			t.Fatal(err)
		}
		index := segment.First + uint64(i)
		entry := &raft.Log{Index: index, Term: e.term, Type: raft.LogCommand, Data: command.AppendCommand(nil, encoded)}
		if err := log.StoreLog(entry); err != nil {
			t.Fatal(err)
		}
		record, err := log.Record(index)
		if err != nil {
			t.Fatal(err)
		}
		segment.Records = append(segment.Records, record)
	}
	store, err := backup.Open(t.Context(), "file://"+t.TempDir(), 0, time.Now)
	if err != nil {
		t.Fatal(err)
	}
	part, err := store.AppendLog(t.Context(), "c", segment)
	if err != nil {
		t.Fatal(err)
	}
	found := &backup.Backup{Taken: at(0), Index: 10, Log: []backup.Part{part}}
	for second, want := range map[int]uint64{1: 11, 10: 12, 20: 13, 25: 14} {
		dir, err := datadir.Open(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		_, err = fetchLog(t.Context(), dir, store, found, backup.Target{Time: at(second)}, &progress{to: t.Output()})
		if err != nil {
			t.Fatal(err)
		}
		restored, err := raftlog.OpenFiles(dir.Log(), raftlog.FilesOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if last, _ := restored.LastIndex(); last != want {
			t.Errorf("second %d: the log ends at %d, want %d", second, last, want)
		}
		if err := errors.Join(restored.Close(), dir.Close()); err != nil {
			t.Fatal(err)
		}
	}
}

func TestTheNextStepsHaveNoPassword(t *testing.T) {
	f := &restoreFlags{from: "s3://bucket?endpoint=https://me:hunter2@host"}
	var output strings.Builder
	f.printShardSteps(&output, "default", map[string]string{"b": "id"})
	f.printPruneStep(&output, "id")
	if got := output.String(); strings.Count(got, "'s3://bucket?endpoint=xxxxx'") != 2 {
		t.Errorf("the steps are:\n%s", got)
	}
}
