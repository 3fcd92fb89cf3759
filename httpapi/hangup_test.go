package httpapi

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"syscall"
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// brokenPipe is the response writer of a client that has hung up.
type brokenPipe struct{ *httptest.ResponseRecorder }

func (brokenPipe) Write([]byte) (int, error) { return 0, syscall.EPIPE }

func (brokenPipe) EnableFullDuplex() error { return nil }

func TestAClientThatHangsUpIsNoInternalError(t *testing.T) {
	const notes = "/v1/collections/notes"
	n := startSecured(t)
	text := `"` + strings.Repeat("word ", contentPiece/5/snippetPiece+1) + `"`
	content := strings.Repeat(text+",", 2*snippetPiece) + text
	n.want(t, 201, nil, "PUT", notes+"/docs/long", `{"content":[`+content+`]}`, n.as(rootToken)...)

	for _, c := range []struct{ method, path, body string }{
		{"GET", "/docs/long", ""},
		{"GET", "/export", ""},
		{"POST", "/import", `{"id":"a","content":"one"}` + "\n"},
	} {
		t.Run(c.path, func(t *testing.T) {
			r := httptest.NewRequest(c.method, n.url+notes+c.path, strings.NewReader(c.body))
			r.Header.Set("Authorization", "Bearer "+rootToken)
			r.Header.Set("Content-Type", wire.TypeNDJSON)
			defer func() {
				if cause := recover(); cause != any(http.ErrAbortHandler) {
					t.Errorf("the response wasn't aborted: %v", cause)
				}
			}()
			n.server.router.ServeHTTP(brokenPipe{httptest.NewRecorder()}, r)
		})
	}
	if log := n.readLog(t); strings.Contains(log, "level=ERROR") {
		t.Errorf("the log has an error:\n%s", log)
	}
}
