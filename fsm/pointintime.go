package fsm

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
)

// renewedKey is the row of LastRecovery.
const renewedKey = "renewed"

// LastRecovery returns the command by which a recovery or restore made this shard anew last; nil: none did. Only with
// several shards. The caller must not change it.
func (f *FSM) LastRecovery() *command.InitCluster { return f.now.Load().sys.renewed }

func loadRenewed(v *storage.View) (*command.InitCluster, error) {
	row, err := v.System(renewedKey)
	if err != nil || row == nil {
		return nil, err
	}
	in := new(command.InitCluster)
	if err := proto.Unmarshal(row, in); err != nil {
		return nil, fmt.Errorf("fsm: decode row %q: %w: %v", renewedKey, storage.ErrCorrupt, err)
	}
	return in, nil
}

// NewestMs returns a time before which nothing is proposed any more in this shard, in Unix milliseconds. It is 0
// without shards, and until the first command after a start.
func (f *FSM) NewestMs() int64 { return f.newestMs.Load() }

// date puts the latest time of the entry into all results, because a restore to a moment takes or leaves whole entries.
func (e *entry) date(commands []*command.Command, results []*command.Result) {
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
