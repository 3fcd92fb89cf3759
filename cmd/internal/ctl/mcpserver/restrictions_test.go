package mcpserver

import (
	"encoding/json"
	"os"
	"testing"
)

func TestWhichUnknownArgumentsRestrict(t *testing.T) {
	text, err := os.ReadFile("testdata/option-names.json")
	if err != nil {
		t.Fatal(err)
	}
	var names struct{ Refused, Ignored []string }
	if err := json.Unmarshal(text, &names); err != nil {
		t.Fatal(err)
	}
	check := func(want bool, value string, names ...string) {
		for _, name := range names {
			if got := restricts(name, json.RawMessage(value)); got != want {
				t.Errorf("restricts(%s: %s) = %t", name, value, got)
			}
		}
	}
	check(true, "true", names.Refused...)
	check(false, "true", names.Ignored...)
	check(true, "true", "append", "write_mode", "old_text", "softDelete", "no_overwrite")
	check(true, "false", "confirm", "overwrite", "permanently")
	check(false, "true", "confirm", "overwrite", "permanently")
}
