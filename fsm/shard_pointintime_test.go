package fsm

import (
	"testing"

	"github.com/snipdb/snipdb/fsm/command"
)

// All results of an entry, including refusals, have the entry's latest proposal time, because a point-in-time restore
// keeps or drops whole entries. Without shards, results have no time.
func TestResultsHaveTheTimeOfTheirEntry(t *testing.T) {
	for _, sharded := range []bool{false, true} {
		m := machineIn(t, t.TempDir(), sharedFor(t))
		m.open()
		defer m.close()
		want := int64(0)
		if sharded {
			m.one(setSlots("b", make([]byte, 32)))
			want = 2000
		}
		tick := func(ms int64) *command.Command {
			return &command.Command{ProposedMs: ms, Op: &command.Command_Tick{Tick: &command.Tick{}}}
		}
		refused := &command.Command{ProposedMs: 1500,
			Op: &command.Command_RevokeToken{RevokeToken: &command.RevokeToken{Id: "x"}}}
		for i, r := range m.apply(tick(1000), refused, tick(2000)) {
			if r.GetMs() != want {
				t.Errorf("sharded %v: result %d has the time %d, want %d", sharded, i, r.GetMs(), want)
			}
		}
	}
}
