package language

import (
	"strings"
	"testing"
)

func TestLongTurn(t *testing.T) {
	for layout, want := range map[string]int{ // the dots stand for 200 words
		"Assistant: …":                               201,
		"[10:02] **Ana:** …":                         202,
		"Assistant: …\n\n**Lights:** You need them.": 205,
		"Assistant: …\nDay 2: You see Rome.":         206,
		"Assistant: …\nWeight: 5 kg\n    user: root": 206,
		"Assistant: … Try open AI: yes":              205,
		"助手：" + strings.Repeat("自行车", 100):           152,
		// These are short, or aren't turns.
		"Assistant:" + strings.Repeat("  word", 99): 0,
		"…":         0,
		"Note: …":   0,
		"Answer: …": 0,
		// These are transcripts.
		"User: Hello\nAssistant: …":  0,
		"User: Hello. Assistant: …":  0,
		"User: Hello\n\nClaude: …":   0,
		"**Ana:** …\n**Bo:** Yes":    0,
		"Assistant: …\nAna: Really?": 0,
	} {
		text := strings.Replace(layout, "…", strings.Repeat("Ride on. ", 100), 1)
		if got, _ := LongTurn([]byte(text)); got != want {
			t.Errorf("%q has %d words, want %d", layout, got, want)
		}
	}
}
