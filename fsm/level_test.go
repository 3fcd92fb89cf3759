package fsm

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/storage"
)

func TestEveryFormatLevelIsListedInOrder(t *testing.T) {
	const path = "command/level_list.go"
	source, err := os.ReadFile(path)
	must(t, err)
	levels := strings.Split(string(source), "\n// Level ")[1:]
	if len(levels) != storage.NewestLevel {
		t.Errorf("%s lists %d levels, and this release knows %d", path, len(levels), storage.NewestLevel)
	}
	// A level that the state machine checks has one constant with its number.
	number := regexp.MustCompile(`(?m) = (\d+)$`)
	for i, level := range levels {
		want := fmt.Sprint(i + 1)
		numbers := number.FindAllStringSubmatch(level, -1)
		if !strings.HasPrefix(level, want+" ") || len(numbers) > 1 || len(numbers) == 1 && numbers[0][1] != want {
			t.Errorf("%s has %.20q with the numbers %q in the place of level %s", path, level, numbers, want)
		}
	}
}
