package main

import (
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// "collection create" has no flag for points, and a collection without that setting has other ids and payloads.
func TestExportOfPointsToStandardOutputPrintsAllSettings(t *testing.T) {
	var stderr strings.Builder
	a := &app{stderr: &stderr}
	err := a.exportSettings(&wire.Collection{Metric: "dot", PointVector: new("dense")}, "")
	if got := stderr.String(); err != nil || !strings.Contains(got, `"point_vector":"dense"`) {
		t.Errorf("%v: %s", err, got)
	}
}
