package fsm

import (
	"fmt"
	"testing"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
)

// An old log is replayed at its own level, so a feature must keep working from the very level that brought it. The
// golden files show that for most features. For the others, their test runs here once more.
func TestFeaturesAreReplayedAtTheirFirstLevel(t *testing.T) {
	for _, feature := range []struct {
		name  string
		level uint32
		test  func(*testing.T, *machine)
	}{
		{"a new title", storage.TitlesLevel, testNewTitle},
		{"the feed", storage.FeedLevel, testOrderOfTheFeed},
		{"renewal", command.RenewalLevel, testRenewal},
		{"a former version's expiry", command.OwnExpiryLevel, testExpiryOfAFormerVersion},
		{"a copy's last change", command.BackdatedLevel, testLastChangeOfACopy},
		{"a switch of generations", command.GenerationsLevel, testSwitchOfGenerations},
		{"a client's old model", command.GenerationsLevel, testOldModelOfAClient},
	} {
		t.Run(fmt.Sprint(feature.name, " at level ", feature.level), func(t *testing.T) {
			feature.test(t, newMachineAt(t, feature.level))
		})
	}
}

// Every other test relies on this, and most would pass at any level.
func TestMachinesStartAtTheNewestLevel(t *testing.T) {
	m := newMachine(t)
	m.restart()
	m.verified()
	for _, m := range append(newShards(t, func(int) int { return 0 }).machines, newShard(t), m) {
		if level, newest := m.f.Level(); level != newest {
			t.Errorf("a machine is at level %d, and the newest is %d", level, newest)
		}
	}
}
