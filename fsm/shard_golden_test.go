package fsm

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
)

// From format level 4 on, the golden files have the logs of two shards, the results of each entry, and the final rows.
// The logs cover transactions, the id index, slot moves and a recovery. They are stored in the files, so that a change
// of the router changes nothing here.
//
// With -update, the file of a new level gets the log of the previous level, run at the new level.
func TestShardsHaveTheStateOfTheGoldenFiles(t *testing.T) {
	for i := range 2 {
		var previous string
		for level := uint32(storage.ShardsLevel); level <= storage.NewestLevel; level++ {
			path := filepath.Join("testdata", fmt.Sprintf("golden-v%d-%s.txt", level, shardName(i)))
			if _, err := os.Stat(path); *update && errors.Is(err, fs.ErrNotExist) {
				_, rest, _ := strings.Cut(previous, "\n") // entry 1 sets the level
				log := fmt.Sprintf("entry 1 %x\n%s", entryOf(t, setLevel(level)), rest)
				must(t, os.WriteFile(path, []byte(replay(t, log)), 0o644))
			}
			golden, err := os.ReadFile(path)
			must(t, err)
			sameLines(t, string(golden), replay(t, string(golden)))
			previous = string(golden)
		}
	}
}

// goldenNames translates protobuf names to the ones that the golden files use. Names are neither stored nor sent, so
// they can change, but a released golden file cannot.
var goldenNames = strings.NewReplacer(
	"outcome:REDIRECTED", "outcome:SIGNPOSTED",
	"outcome:ID_ENTRY_NEEDED", "outcome:SIGNPOST_NEEDED",
	" id_entries:{", " signposts:{",
	" version:", " number:",
)

// replay applies the entries of a golden file to a new state machine, and returns what the file should have.
func replay(t *testing.T, golden string) string {
	m := newMachineAt(t, firstLevel)
	var b strings.Builder
	for line := range strings.Lines(golden) {
		var index uint64
		var data string
		if _, err := fmt.Sscanf(line, "entry %d %s", &index, &data); err != nil {
			continue
		}
		b.WriteString(line)
		raw, err := hex.DecodeString(data)
		must(t, err)
		results, ok := m.f.Apply(logOf(index, 1, raw)).([]*command.Result)
		if !ok || m.fatal != nil {
			t.Fatalf("entry %d: %v", index, m.fatal)
		}
		for _, r := range results {
			fmt.Fprintln(&b, goldenNames.Replace(show(r)))
		}
	}
	now, _ := m.verified()
	fmt.Fprintf(&b, "--- rows of package fsm, in a state with hash %s\n", now.Sum)
	b.WriteString(m.ownRows())
	return b.String()
}
