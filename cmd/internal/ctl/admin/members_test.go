package admin

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/test/ctltest"
	"github.com/snipdb/snipdb/storage/testenv"
)

func TestMembersRemoveForce(t *testing.T) {
	url, seen := ctltest.Server(t, http.StatusNoContent, nil)
	for _, c := range []struct{ flag, want string }{{"", ""}, {"--force", "force=true"}} {
		args := []string{"members", "remove", "n9"}
		if c.flag != "" {
			args = append(args, c.flag)
		}
		if r := snipctl(t, url, "", args...); r.Code != 0 {
			t.Fatalf("%v: %+v", args, r)
		}
		last := (*seen)[len(*seen)-1]
		if last.Method != http.MethodDelete || last.URL.Path != "/v1/cluster/members/n9" || last.URL.RawQuery != c.want {
			t.Errorf("%v sends %s %s", args, last.Method, last.URL)
		}
	}
}

// A node that accepts connections but never answers doesn't delay the list.
func TestMembersListWithAHangingNode(t *testing.T) {
	t.Parallel()
	testenv.Long(t)
	quit := make(chan struct{})
	hanging := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-quit }))
	t.Cleanup(hanging.Close)
	t.Cleanup(func() { close(quit) })
	good := ctltest.SampleNode(t)
	for range 4 { // the client begins at a random node
		begin := time.Now()
		got := snipctl(t, hanging.URL+","+good, "", "members", "ls")
		if took := time.Since(begin); got.Code != cli.ExitOK || !strings.Contains(got.Out, "n2") ||
			took > 20*time.Second {
			t.Fatalf("after %s: %+v", took, got)
		}
	}
}
