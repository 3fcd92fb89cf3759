package main

import (
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestAnOlderReleaseNeedsTheStore(t *testing.T) {
	refused := &client.Error{Endpoint: "http://n1", Status: 422, Problem: wire.Problem{
		Code:   wire.CodeInvalidField,
		Field:  "to",
		Detail: "to must be the URL of a folder or bucket, such as file:///mnt/backups",
	}}
	err := explainMissingStore(refused, "")
	if exitCode(err) != exitUsage || !strings.Contains(err.Error(), "http://n1 runs an older release") {
		t.Errorf("without --to: %v", err)
	}
	if err := explainMissingStore(refused, "ftp://x"); err != error(refused) {
		t.Errorf("with a wrong URL: %v", err)
	}
}
