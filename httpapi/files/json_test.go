package files

import "testing"

// Lists without strings take a shortcut to their canonical form.
func TestJSONValuesAreCanonical(t *testing.T) {
	for raw, want := range map[string]string{
		"[ 1.50,\r\n\t-0, 1E+2 , [ ], { }, null, true ]": `[1.50,-0,1E+2,[],{},null,true]`,
		`[ 1.50, -0, 1E+2, "a b" ]`:                      `[1.50,-0,1E+2,"a b"]`,
		`{"b": [1, 2], "a": 0}`:                          `{"a":0,"b":[1,2]}`,
	} {
		given := []byte(raw)
		if got := jsonValue(given).json; string(got) != want || string(given) != raw {
			t.Errorf("%q becomes %s, want %s; the input is now %q", raw, got, want, given)
		}
	}
}
