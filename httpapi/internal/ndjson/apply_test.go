package ndjson

import (
	"context"
	"errors"
	"testing"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// An earlier line for the same document may have ended the import with an unknown outcome, and be applied later.
func TestAnImportThatHasGivenUpProposesNoLine(t *testing.T) {
	waits, giveUp := context.WithCancelCause(t.Context())
	giveUp(contract.ErrShutdown)
	im := &importRun{Importer: New(Options{Window: 1})} // it has no operation, so a proposal would panic
	err := im.apply(t.Context(), waits, &inputLine{in: wire.DocumentInput{ID: "d"}})
	if !errors.Is(err, contract.ErrShutdown) {
		t.Errorf("the line ends with %v", err)
	}
}
