package cluster

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/storage/atomicfile"
	"github.com/snipdb/snipdb/storage/failpoint"
)

// configurationFile has a copy of the newest snapshot's Raft configuration. Once the log is truncated, nothing else
// says who votes, and a lost snapshot can't be replaced without knowing that.
const configurationFile = "configuration.json"

var errUnknownVoters = errors.New("neither the log nor " + configurationFile + " says which members vote")

// configurationSpan says that a configuration was in effect from one committed index to another. That is true whether
// or not the snapshot at To was ever completed.
type configurationSpan struct {
	From          uint64             `json:"from_index"`
	To            uint64             `json:"to_index"`
	Configuration raft.Configuration `json:"configuration"`
}

// recordingSnapshots is a snapshot store that keeps configurationFile up to date.
type recordingSnapshots struct {
	raft.SnapshotStore
	dir string     // Options.DataDir
	mu  sync.Mutex // held while the file is replaced
}

// Create writes configurationFile before it creates the snapshot, so that a configuration is always recorded before its
// entry is truncated from the log.
func (s *recordingSnapshots) Create(
	version raft.SnapshotVersion, index, term uint64, c raft.Configuration, from uint64, transport raft.Transport,
) (raft.SnapshotSink, error) {
	if err := s.record(configurationSpan{From: from, To: index, Configuration: c}); err != nil {
		return nil, err
	}
	return s.SnapshotStore.Create(version, index, term, c, from, transport)
}

// recordNewest records the configuration of an existing snapshot, which an earlier release may have taken.
func (s *recordingSnapshots) recordNewest() error {
	m, err := newestSnapshot(s)
	if err != nil || m == nil {
		return err
	}
	return s.record(configurationSpan{From: m.ConfigurationIndex, To: m.Index, Configuration: m.Configuration})
}

func (s *recordingSnapshots) record(span configurationSpan) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if span.To <= recordedConfiguration(s.dir).To { // a leader's snapshot may arrive late
		return nil
	}
	raw, err := json.Marshal(span)
	if err != nil {
		return fmt.Errorf("cluster: encode the configuration: %w", err)
	}
	err = atomicfile.Write(filepath.Join(s.dir, configurationFile), bytes.NewReader(raw), atomicfile.Options{
		Mode: 0o600,
		BeforeRename: func() error {
			failpoint.Hit(failpoint.ConfigurationBeforeRename)
			return nil
		},
	})
	if err != nil {
		return fmt.Errorf("cluster: record the configuration: %w", err)
	}
	return nil
}

// recordedConfiguration reads configurationFile. The file is only a copy, so one that is missing or unreadable counts
// as empty, and is written again.
func recordedConfiguration(dir string) configurationSpan {
	raw, err := os.ReadFile(filepath.Join(dir, configurationFile))
	if err != nil {
		return configurationSpan{}
	}
	var span configurationSpan
	if err := json.Unmarshal(raw, &span); err != nil {
		return configurationSpan{}
	}
	return span
}

// configurationAt returns the configuration at an applied index, or errUnknownVoters. It reads the log backwards until
// it finds a configuration or reaches the recorded span.
func configurationAt(index uint64, recorded configurationSpan, logs raft.LogStore) (configurationSpan, error) {
	for i := index; i > 0; i-- {
		if recorded.From <= i && i <= recorded.To {
			return configurationSpan{From: recorded.From, To: index, Configuration: recorded.Configuration}, nil
		}
		var entry raft.Log
		err := logs.GetLog(i, &entry)
		if errors.Is(err, raft.ErrLogNotFound) {
			break
		}
		if err != nil {
			return configurationSpan{}, fmt.Errorf("read entry %d: %w", i, err)
		}
		if entry.Type == raft.LogConfiguration {
			return configurationSpan{From: i, To: index, Configuration: raft.DecodeConfiguration(entry.Data)}, nil
		}
	}
	return configurationSpan{}, errUnknownVoters
}
