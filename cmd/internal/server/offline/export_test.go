package offline

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/client"
)

func TestAnInterruptedExportSaysSo(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	interrupt()
	dir := t.TempDir()
	f := exportFlags{from: "file://" + t.TempDir()}
	err := f.export(ctx, "notes", filepath.Join(dir, "past.ndjson"), client.ExportQuery{}, io.Discard)
	if err == nil || !strings.Contains(err.Error(), "the export was interrupted") {
		t.Errorf("the error is %v", err)
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("the folder has %v", left)
	}
}
