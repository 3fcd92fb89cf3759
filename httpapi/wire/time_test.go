package wire

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"
)

// Clients may compare created_at as strings.
func TestTimesSortAsStrings(t *testing.T) {
	var texts []string
	for _, ms := range []int64{
		1_700_000_000_000, 1_700_000_000_001, 1_700_000_000_010, 1_700_000_000_100, 1_700_000_001_000,
	} {
		at := time.UnixMilli(ms).UTC()
		text, err := json.Marshal(Document{CreatedAt: Time{Time: at}})
		if err != nil {
			t.Fatal(err)
		}
		var d Document
		if err := json.Unmarshal(text, &d); err != nil || !d.CreatedAt.Equal(at) {
			t.Errorf("%s is read as %v, %v", text, d.CreatedAt, err)
		}
		if want := at.Format(`"2006-01-02T15:04:05.000Z"`); !strings.Contains(string(text), want) {
			t.Errorf("%s doesn't have %s", text, want)
		}
		texts = append(texts, string(text))
	}
	if !slices.IsSorted(texts) {
		t.Errorf("the strings are not in the order of the times: %q", texts)
	}
}
