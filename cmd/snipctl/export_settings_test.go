package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// "collection create" has no flag for points, and a collection without that setting has other ids and payloads.
func TestExportOfPointsToStandardOutputPrintsAllSettings(t *testing.T) {
	var stderr strings.Builder
	a := &app{stderr: &stderr}
	indexes := json.RawMessage(`{"user":"keyword"}`)
	err := a.exportSettings(&wire.Collection{Metric: "dot", PointVector: new("dense"), PointIndexes: &indexes}, "")
	const want = `"point_vector":"dense","point_indexes":{"user":"keyword"}`
	if got := stderr.String(); err != nil || !strings.Contains(got, want) {
		t.Errorf("%v: %s", err, got)
	}
}
