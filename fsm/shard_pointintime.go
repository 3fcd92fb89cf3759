package fsm

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
)

// lastRecoveryKey is the row with the command that LastRecovery returns. "renewed" is the stored name for "recovered".
const lastRecoveryKey = "renewed"

// LastRecovery returns the InitCluster command of this shard's most recent recovery or restore. It is nil if there was
// none, or if the cluster has a single shard. The caller must not change it.
func (f *FSM) LastRecovery() *command.InitCluster { return f.now.Load().sys.lastRecovery }

func loadLastRecovery(v *storage.View) (*command.InitCluster, error) {
	row, err := v.System(lastRecoveryKey)
	if err != nil || row == nil {
		return nil, err
	}
	in := new(command.InitCluster)
	if err := proto.Unmarshal(row, in); err != nil {
		return nil, fmt.Errorf("fsm: decode row %q: %w: %v", lastRecoveryKey, storage.ErrCorrupt, err)
	}
	return in, nil
}

// NewestMs returns the latest proposal time that this shard has applied, in Unix milliseconds. No later entry has an
// earlier time. It is 0 without shards, and after a restart until the first command is applied.
func (f *FSM) NewestMs() int64 { return f.newestMs.Load() }

// stampResults sets Result.Ms of all results to the latest proposal time in the entry. A point-in-time restore keeps or
// drops whole entries, so that is the time at which all of the entry's commands took effect.
func (e *entry) stampResults(commands []*command.Command, results []*command.Result) {
	var newest int64
	for _, c := range commands {
		newest = max(newest, c.GetProposedMs())
	}
	for _, r := range results {
		r.Ms = newest
	}
	if newest > e.f.newestMs.Load() {
		e.f.newestMs.Store(newest)
	}
}

// Shard returns the name of this state's shard, and its slots as in command.SetSlots; "" without shards.
func (f *FSM) Shard() (name string, slots []byte) {
	if s := f.now.Load().sys.shard; s != nil {
		return s.row.GetShard(), s.row.GetSlots()
	}
	return "", nil
}
