package speaker

import "testing"

func TestOnlyTurnsWithCapitalLabelsMayAlternate(t *testing.T) {
	for snippet, want := range map[string]bool{
		"Ana: I bought a guitar.":             true,
		"小明：我买了一把吉他。":                         true,
		"mood: fine\nAna: I bought a guitar.": true,
		"foot: the lowest part of the leg":    false,
		"A text without a label.":             false,
	} {
		if got := MayAlternate(snippet); got != want {
			t.Errorf("%q: got %v", snippet, got)
		}
	}
}
