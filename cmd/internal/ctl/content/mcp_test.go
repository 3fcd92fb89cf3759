package content

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/test/ctltest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// What agents do with the tools is tested against a node, in package mcpserver.

func TestMCPListensOnLoopbackOnly(t *testing.T) {
	for listen, want := range map[string]string{
		"0.0.0.0:0":  "can be reached from other machines",
		":0":         "can be reached from other machines",
		"8010":       "write host and port, such as 127.0.0.1:8010",
		"[::]:70000": "write host and port",
	} {
		got := snipctl(t, "", "", "mcp", "--listen", listen)
		if got.Code != cli.ExitUsage || !strings.Contains(got.ErrOut, want) {
			t.Errorf("--listen %s: code %d, %q; want %q", listen, got.Code, got.ErrOut, want)
		}
	}
}

func TestMCPEndsWithItsInput(t *testing.T) {
	if got := snipctl(t, "", "", "mcp"); got.Code != cli.ExitOK || got.Out != "" || got.ErrOut != "" {
		t.Errorf("without input: %+v", got)
	}
	if got := snipctl(t, "", "no JSON\n", "mcp"); got.Code != cli.ExitFailed || got.ErrOut == "" {
		t.Errorf("with input that is no JSON: %+v", got)
	}
}

// A request that is under way when the server stops is answered.
func TestMCPAnswersBeforeItEnds(t *testing.T) {
	asked, answer := make(chan struct{}, 10), make(chan struct{})
	release := sync.OnceFunc(func() { close(answer) })
	defer release()
	node := ctltest.FakeNode(t, "n1", func(http.ResponseWriter, *http.Request) any {
		asked <- struct{}{}
		<-answer
		return wire.Document{}
	})
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	output, errOut := io.Pipe()
	defer errOut.Close()
	ended := make(chan int, 1)
	go func() {
		args := []string{"--endpoints", node, "mcp", "--listen", "127.0.0.1:0"}
		ended <- program.Run(ctx, args, strings.NewReader(""), io.Discard, errOut)
	}()
	line, err := bufio.NewReader(output).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	go func() { _, _ = io.Copy(io.Discard, output) }()

	url := strings.TrimPrefix(strings.TrimSpace(line), "serving ")
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url,
		strings.NewReader(`{"jsonrpc":"2.0","id":1,"method":"tools/list"}`))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("Accept", "application/json, text/event-stream")
	status := make(chan string, 1)
	go func() {
		got, err := http.DefaultClient.Do(r)
		if err != nil {
			status <- err.Error()
			return
		}
		got.Body.Close()
		status <- got.Status
	}()
	<-asked
	stop()
	select {
	case code := <-ended:
		t.Errorf("it ended with %d before it had answered", code)
	case <-time.After(100 * time.Millisecond):
		release()
		if got := <-status; got != "200 OK" {
			t.Errorf("the answer is %s", got)
		}
		if code := <-ended; code != cli.ExitOK {
			t.Errorf("it ended with %d", code)
		}
	}
}

func TestUTCIsTheUsersZoneOnlyIfTZSaysSo(t *testing.T) {
	tokyo := time.FixedZone("JST", 9*3600)
	for _, test := range []struct {
		local *time.Location
		tz    string
		want  *time.Location
	}{
		{tokyo, "", tokyo},
		{time.UTC, "", nil},
		{time.UTC, "Asia/Tokyo", nil}, // the machine lacks that zone's file
		{time.UTC, "Etc/UTC", time.UTC},
	} {
		if got := usersZone(time.Now().In(test.local), test.tz); got != test.want {
			t.Errorf("%+v: got %v", test, got)
		}
	}
}
