package admin

import (
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/test/ctltest"
)

func TestLimitsSetKeepsOtherLimits(t *testing.T) {
	url := ctltest.SampleNode(t)
	for _, c := range []struct{ args, want string }{
		{"--collection news=3:9", "collection notes 5 5 token t1 7 7 collection news 3 9"},
		{"--collection notes=8", "token t1 7 7 collection news 3 9 collection notes 8 8"},
		{"--collection news=none --for-token t1=none", "collection notes 8 8"},
		{"--none", ""},
	} {
		got := snipctl(t, url, "", append([]string{"limits", "set"}, strings.Fields(c.args)...)...)
		_, rows, _ := strings.Cut(got.Out, "\n")
		if rows = strings.Join(strings.Fields(rows), " "); got.Code != cli.ExitOK || rows != c.want {
			t.Errorf("limits set %s: %d, %q, want %q; %s", c.args, got.Code, rows, c.want, got.ErrOut)
		}
	}
}
