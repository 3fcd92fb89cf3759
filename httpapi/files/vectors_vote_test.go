package files

import (
	"fmt"
	"strings"
	"testing"
)

func TestAShortFirstVectorInParquetFailsItsRow(t *testing.T) {
	type row struct {
		Text      string    `parquet:"text"`
		Embedding []float32 `parquet:"embedding,list"`
	}
	file := parquetOf(t, []row{{"x", []float32{1, 2}}, {"y", []float32{1, 2, 3}}, {"z", []float32{3, 2, 1}}})
	const want = `error: the vector in "embedding" has 2 numbers, but those of other records have 3; ` +
		"f.parquet:2 y[1 2 3]; f.parquet:3 z[3 2 1]"
	if got := idsAndTexts(t, "f.parquet", file, Options{}); got != want {
		t.Errorf("got %s", got)
	}
}

func TestADamagedVectorCostsOnlyItsOwnRecord(t *testing.T) {
	const rows = voteRecords + 10
	for _, form := range []struct{ file, head, row string }{
		{"f.csv", "id,text,embedding\n", "%d,x,%q\n"},
		{"strings.jsonl", "", `{"id":%d,"text":"x","embedding":%q}` + "\n"},
		{"lists.jsonl", "", `{"id":%d,"text":"x","embedding":%s}` + "\n"},
	} {
		for damaged, failures := range map[string]int{"[1,2]": 1, "[1,2,3,4]": 1, "[]": 0} {
			for _, at := range []int{0, 1, rows - 1} {
				content := form.head
				for i := range rows {
					vector := "[1,2,3]"
					if i == at {
						vector = damaged
					}
					content += fmt.Sprintf(form.row, i, vector)
				}
				for _, o := range []Options{{DefaultDimension: 384}, {Dimension: 3}} {
					got := read(t, form.file, content, o)
					if strings.Count(got, "x[1 2 3]") != rows-1 || strings.Count(got, "error: ") != failures {
						t.Errorf("%s with %s in row %d, dimension %d: %.200s", form.file, damaged, at, o.Dimension, got)
					}
				}
			}
		}
	}
}
