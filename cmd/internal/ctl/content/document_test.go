package content

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/cmd/internal/test/ctltest"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestADocumentCantNameAnotherOwnerThanTheFlag(t *testing.T) {
	const document = `{"content":"text","owner":{"type":"u","id":"ben"}}`
	for owner, isRefused := range map[string]bool{"u/ana": true, "u/ben": false} {
		url, requests := ctltest.Server(t, http.StatusOK, map[string]any{})
		got := snipctl(t, url, document, "doc", "put", "c", "d", "--owner", owner)
		if strings.Contains(got.ErrOut, "leave out --owner") != isRefused || (len(*requests) == 0) != isRefused {
			t.Errorf("--owner %s: %+v", owner, got)
		}
	}
}

func TestIDsAndOwnersStayWhole(t *testing.T) {
	const (
		id      = "Meeting notes/2024/The plan for the third quarter, final.md"
		chinese = "文档/运维手册/备份与恢复的说明.md"
		uuid    = ">0f8fad5b-d9cb-469f-a165-70867728950e"
	)
	owner := &wire.Owner{Type: "user", ID: "Ana Maria de la Cruz"}
	metadata := []byte(`{"a":1,"path":"` + chinese + `"}`)
	document := wire.Document{ID: id, Owner: owner, Title: "The plan", Metadata: metadata}
	documents := []wire.Document{document, {ID: chinese}, {ID: uuid}, {ID: "a"}}
	hits := []wire.Hit{{ID: id, Owner: owner, Content: "A text."}, {ID: chinese, Content: "A text."}}
	rows := func(w io.Writer) error { return hitTable(&display.Printer{Stdout: w, Output: "table"}, hits, true) }
	page := func(w io.Writer) error {
		return hitPage{columns: display.TerminalWidth(w), owners: true}.render(w, hits)
	}

	copied := []string{id, "user/" + owner.ID, chinese}
	ctltest.CheckWhole(t, "document", documentFields(&document, client.Meta{}).Render, copied...)
	ctltest.CheckWhole(t, "documents", documentTable(documents, nil).Render, append(copied, uuid)...)
	ctltest.CheckWhole(t, "table of hits", rows, copied...)
	ctltest.CheckWhole(t, "page of hits", page, copied...)
}

// openTerminal returns both ends of a pseudoterminal: the user's, and the device that a program gets.
func openTerminal(t *testing.T) (screen, device *os.File) {
	t.Helper()
	screen, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		t.Skipf("there are no terminals here: %v", err)
	}
	t.Cleanup(func() { screen.Close() })
	fd := int(screen.Fd())
	number, err := unix.IoctlGetInt(fd, unix.TIOCGPTN)
	if err == nil {
		err = unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	device, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { device.Close() })
	t.Setenv("TERM", "xterm")
	return screen, device
}

// Standard input of a terminal waits for the user, who has to know that.
func TestInputFromATerminal(t *testing.T) {
	screen, keyboard := openTerminal(t)
	if _, err := screen.WriteString("typed\n\x04"); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"doc", "put", "c", "d"}, {"import", "c", "-", "--dry-run", "--prefix", "p"}} {
		var out, errOut bytes.Buffer
		url, _ := ctltest.Server(t, http.StatusOK, wire.Document{ID: "d"})
		code := program.Run(t.Context(), append([]string{"--endpoints", url}, args...), keyboard, &out, &errOut)
		if code != cli.ExitOK || !strings.Contains(errOut.String(), "end it with Ctrl-D") {
			t.Errorf("%q: %d, %s%s", args, code, &out, &errOut)
		}
		if _, err := screen.WriteString("typed\n\x04"); err != nil {
			t.Fatal(err)
		}
	}
}

func TestDocPutSplitsText(t *testing.T) {
	var body wire.DocumentInput
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPut || r.URL.EscapedPath() != "/v1/collections/c/docs/a%2Fb" ||
			r.Header.Get(wire.HeaderIdempotencyKey) == "" {
			t.Errorf("%s %s, key %q", r.Method, r.URL.EscapedPath(), r.Header.Get(wire.HeaderIdempotencyKey))
		}
		if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
			t.Error(err)
		}
		w.Header().Set("Content-Type", wire.TypeJSON)
		w.WriteHeader(http.StatusCreated)
		fmt.Fprint(w, `{"collection":"c","id":"a/b","title":"T","revision":9,"snippet_count":2}`)
	}))
	t.Cleanup(s.Close)
	got := snipctl(t, s.URL, "# One\n\ntext\n\n# Two\n\nmore", "doc", "put", "c", "a/b", "--title", "T", "--owner",
		"agent/a1", "--metadata", `{"k":1}`)
	if got.Code != cli.ExitOK || !strings.Contains(got.Out, "revision    9\n") {
		t.Fatalf("got %+v", got)
	}
	if len(body.Content) != 2 || body.Title != "T" || body.Owner == nil ||
		*body.Owner != (wire.Owner{Type: "agent", ID: "a1"}) || string(body.Metadata) != `{"k":1}` {
		t.Errorf("sent %+v", body)
	}
}

func TestDocPutRejectsInvalidJSON(t *testing.T) {
	url, seen := ctltest.Server(t, 200, nil)
	for text, reason := range map[string]string{
		`{"contents":"x"}`:          "contents",
		"\uFEFF" + `{"contents":1}`: "contents", // it was taken for plain text
		`{"content":"\ud800"}`:      `\ud800`,
		"{\"content\":\"caf\xe9\"}": "invalid UTF-8",
	} {
		got := snipctl(t, url, text, "doc", "put", "c", "d")
		if got.Code != cli.ExitFailed || !strings.Contains(got.ErrOut, reason) || len(*seen) != 0 {
			t.Errorf("%s: got %+v, %d requests", text, got, len(*seen))
		}
	}
}
