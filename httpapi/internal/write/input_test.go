package write

import (
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

func TestHugeMetadataIsRefusedUnparsed(t *testing.T) {
	in := &wire.DocumentInput{Metadata: []byte(`{"a":[` + strings.Repeat("0,", snippet.MaxRawMetadataBytes/2) + `0]}`)}
	allocations := testing.AllocsPerRun(1, func() {
		if _, err := new(Builder).PutDocument("d", in); err == nil || !strings.Contains(err.Error(), "at most") {
			t.Errorf("the error is %v", err)
		}
	})
	if allocations > 100 {
		t.Errorf("%.0f allocations", allocations)
	}
}

func TestTheRefusalOfALongTextHasAdviceForAnImport(t *testing.T) {
	b := &Builder{maxTextBytes: 1}
	_, err := b.PutDocument("d", &wire.DocumentInput{Content: wire.Content{"too long"}})
	if err == nil || !strings.Contains(err.Error(), "divide a file into smaller ones") {
		t.Error(err)
	}
}
