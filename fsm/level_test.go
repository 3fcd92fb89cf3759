package fsm

import (
	"fmt"
	"os"
	"regexp"
	"testing"

	"github.com/snipdb/snipdb/storage"
)

func TestEveryFormatLevelIsListedInOrder(t *testing.T) {
	const path = "command/level_list.go"
	source, err := os.ReadFile(path)
	must(t, err)
	// The comment of a level is followed by the one constant that has its number.
	levels := regexp.MustCompile(`(?ms)^// Level (\d+) .*? = (\d+)$`).FindAllStringSubmatch(string(source), -1)
	if len(levels) != storage.NewestLevel {
		t.Errorf("%s lists %d levels, and this release knows %d", path, len(levels), storage.NewestLevel)
	}
	for i, level := range levels {
		if want := fmt.Sprint(i + 1); level[1] != want || level[2] != want {
			t.Errorf("%s has level %s with the number %s in the place of level %s", path, level[1], level[2], want)
		}
	}
}
