package e2e

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"net/http"
	"path/filepath"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// The stored responses of the turns take a fifth of the disk.
func TestStoredResponsesAreTrimmedOnASmallDisk(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	const chat, turns = docs + "/chat", 60
	disk := proctest.NewMemoryDisk(t, 300<<20)
	n := proctest.Start(t, proctest.Options{Nodes: 1, NodeArgs: func(n *proctest.Node) []string {
		n.Dir = filepath.Join(disk.Dir, n.ID)
		return nil
	}}).Nodes[0]
	picture := make([]byte, 750_000)
	_, _ = rand.Read(picture) // it never fails
	metadata := map[string]any{"picture": base64.StdEncoding.EncodeToString(picture)}
	n.Must(http.StatusCreated, http.MethodPut, chat, map[string]any{"metadata": metadata}, nil)
	appendTurn := func(turn int) (d wire.Document, err error) {
		a, err := n.Do(t.Context(), http.MethodPost, chat+"/snippets", map[string]any{"content": "A turn."},
			wire.HeaderIdempotencyKey, fmt.Sprint("turn", turn))
		if err != nil {
			return d, err
		}
		if a.Status != http.StatusOK {
			return d, fmt.Errorf("status %d: %.300s", a.Status, a.Body)
		}
		err = a.JSON(&d)
		return d, err
	}
	// wantTurn sends a turn until its response is whole or trimmed, as wanted.
	wantTurn := func(turn int, whole bool) {
		t.Helper()
		proctest.Eventually(t, fmt.Sprint("the response to turn ", turn), func() error {
			d, err := appendTurn(turn)
			if err == nil && (d.SnippetCount != turn || (len(d.Metadata) > len(picture)) != whole) {
				return fmt.Errorf("it has %d snippets and %d bytes of metadata", d.SnippetCount, len(d.Metadata))
			}
			return err
		})
	}
	for turn := 1; turn <= turns; turn++ {
		wantTurn(turn, true)
	}
	wantTurn(1, false)
	wantTurn(turns, true)
	var d wire.Document
	n.Must(http.StatusOK, http.MethodGet, chat, nil, &d)
	if d.SnippetCount != turns {
		t.Errorf("%d turns have made %d snippets", turns, d.SnippetCount)
	}
}
