package httpapi

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// The node ends the import at its first line, with many more in flight. Their results tell the client that none of them
// was applied.
func TestTheClientKnowsThatARefusedImportWasNotApplied(t *testing.T) {
	n := startNode(t, nil)
	n.onPropose = func(context.Context, *command.Command) error {
		return &contract.NotAppliedError{Cause: command.ErrLevel}
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cl, err := client.New([]string{n.url}, client.Options{OnRetry: func(client.RetryEvent) { cancel() }})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	_, err = cl.Import(ctx, "c", strings.NewReader(importBody(5000)), client.ImportOptions{})
	if client.CodeOf(err) != wire.CodeNotReady || client.OutcomeUnknown(err) {
		t.Errorf("got %v", err)
	}
}
