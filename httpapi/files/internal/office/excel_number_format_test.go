package office

import (
	"fmt"
	"testing"
)

func TestFormatsOfTexts(t *testing.T) {
	for code, want := range map[string]string{
		"@": "a", `"No. "@`: "No. a", "0;0": "a", ";;;": "a (hidden)", "0;0;0;": "a (hidden)",
	} {
		if format := parseNumberFormat(code); format.showText("a") != want {
			t.Errorf("%s: got %s, want %s", code, format.showText("a"), want)
		}
	}
}

func FuzzNumberFormat(f *testing.F) {
	for _, code := range []string{`#,##0.00_);[Red]\(0\);"-";@`, "[>1]# ?/8;0.0E+0%", "[$€-407]General,"} {
		f.Add(code, 1234.5)
		f.Add(code, 1e308)
	}
	f.Fuzz(func(t *testing.T, code string, n float64) {
		format := parseNumberFormat(code)
		if v := format.value(fmt.Sprint(n), dateEpoch(false)); v.Text == "" || len(v.Shown) > 4<<10 {
			t.Errorf("%v in %q is %+v", n, code, v)
		}
		format.showText("x")
	})
}
