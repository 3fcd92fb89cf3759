// Package documents tests what users store and ask for: lists, filters, files, syncs, embeddings and facts.
package documents

import (
	"os"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

func TestMain(m *testing.M) { os.Exit(proctest.MainOfLongTests(m, 4)) }
