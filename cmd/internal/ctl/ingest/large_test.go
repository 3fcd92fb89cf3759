package ingest_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/storage/testenv"
)

// longText returns a text that --target 20 splits into the given number of snippets. The first 10,000 snippets begin
// with the word version[0], the next 10,000 with version[1], and so on.
func longText(snippets int, version ...string) string {
	var text strings.Builder
	for i := range snippets {
		fmt.Fprintf(&text, "%s paragraph %05d\n\n", version[i/10_000], i)
	}
	return text.String()
}

func TestImportOfATextThatIsContinued(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	base := nodetest.Serve(t)
	f := newFolder(t, base, "long", t.TempDir())
	nodetest.Request(t, "PUT", f.URL(), `{"analyzer":"none"}`)
	plain := []string{"--owner", "user/u1", "--target", "20"}
	sync := append([]string{"--sync"}, plain...)
	f.Write("big.txt", longText(20_100, "aa", "aaaa", "aa"))
	f.Run("3 0 0 0", sync...)
	f.Quota(`"bytes":%d`, f.Usage().Bytes)

	// A longer version that exceeds the quota replaces nothing, although its beginning is unchanged.
	f.Write("big.txt", longText(30_000, "aa", "cc", "cc"))
	f.Run("0 1 0 2", sync...)
	f.Has("aa paragraph", 20_100)

	// This version has fewer parts, but exceeds the quota. Nothing is deleted or replaced, although its last part alone
	// would fit.
	f.Write("big.txt", strings.Repeat(strings.Repeat("b", 38)+"\n\n", 12_000))
	f.Run("0 0 0 2", sync...)
	f.Has("aa paragraph", 20_100)

	// This version fits into the quota only after the stored version's last part is deleted.
	f.Write("big.txt", longText(20_000, "d", "ddddd"))
	f.Run("2 0 1 0", sync...)
	f.Has("d paragraph", 20_000)
	f.Has("paragraph", 20_000)

	f.Write("big.txt", "Big no more")
	f.Dir = filepath.Join(f.Dir, "big.txt")
	f.Run("1 0 1 0", plain...)
	f.Want("big.txt=Big no more")
}
