package rank

import (
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

func TestAnExcludedDateIsNotPreferred(t *testing.T) {
	const dayMs = 24 * 60 * 60 * 1000
	clues := Clues{FirstMs: new(int64(0)), LastMs: new(int64(400 * dayMs))}
	for text, want := range map[string]bool{"trips in March 1970": true, `trips -"in March 1970"`: false} {
		u, _ := Understand(&snippet.Search{Text: text, Syntax: snippet.Operators}, clues, 10)
		if u.Around.Bounded() != want {
			t.Errorf("%s prefers a period: %v, want %v", text, !want, want)
		}
	}
}
