package snapshot

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
)

// Received returns how many snapshots have arrived from other nodes since the store was opened.
func (s *Store) Received() uint64 { return s.received.Load() }

// Older returns the names of the snapshots below an index, and of the temporary checkpoints, whose index is unknown.
// A snapshot keeps its name while it is written and deleted. It syncs the directory, so what it omits is gone for good.
func (s *Store) Older(index uint64) (names []string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return nil, fmt.Errorf("snapshot: list %s: %w", s.dir, err)
	}
	for _, e := range entries {
		older := temporaryPattern.MatchString(e.Name())
		if !older && !idPattern.MatchString(e.Name()) {
			continue // the store will never delete it
		}
		name, _, _ := strings.Cut(e.Name(), ".")
		if m := idPattern.FindStringSubmatch(name); m != nil {
			at, _ := strconv.ParseUint(m[2], 10, 64)
			older = at < index
		}
		if older {
			names = append(names, name)
		}
	}
	return slices.Compact(names), syncPath(s.dir)
}
