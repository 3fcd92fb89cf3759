package snippet

import "testing"

func TestLines(t *testing.T) {
	for metadata, want := range map[string][3]int{
		`{"_import":{"file":"a.go","lines":"1,14,30"},"lines":"7,8,9"}`: {1, 14, 30},
		`{"_import":{"lines":"1,,x"}}`:                                  {1, 0, 0},
		`{"_import":{"lines":"-1,0,99999999999"}}`:                      {},
		`{"_import":{"lines":"1,14"}}`:                                  {}, // a snippet was added
		`{"_import":{"lines":"1,14,30,42"}}`:                            {}, // a snippet was deleted
		`{"_import":{"lines":[1,14,30]}}`:                               {},
		`{"_import":"lines"}`:                                           {},
		`{"a":{"_import":{"lines":"1,14,30"}}}`:                         {},
		``:                                                              {},
	} {
		lines := LinesOf([]byte(metadata), 3)
		if got := [3]int{lines.At(0), lines.At(1), lines.At(2)}; got != want || lines.At(3) != 0 {
			t.Errorf("%s has the lines %v and %d, want %v and 0", metadata, got, lines.At(3), want)
		}
	}
}
