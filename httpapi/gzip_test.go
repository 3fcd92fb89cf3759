package httpapi

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/internal/transport"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func gzipped(tb testing.TB, text string) string {
	tb.Helper()
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	if _, err := io.WriteString(w, text); err != nil {
		tb.Fatal(err)
	}
	if err := w.Close(); err != nil {
		tb.Fatal(err)
	}
	return out.String()
}

func TestGzipBodies(t *testing.T) {
	leader, follower := startPair(t, nil)
	const doc, text = "/v1/collections/c/docs/d", `{"title":"packed"}`
	for _, n := range []*node{leader, follower} {
		key := "k-" + n.url
		first := n.do(t, "PUT", doc, gzipped(t, text), "Content-Encoding", "gzip", wire.HeaderIdempotencyKey, key)
		if first.status/100 != 2 || !bytes.Contains(first.body, []byte(`"title":"packed"`)) {
			t.Fatalf("%d %s", first.status, first.body)
		}
		// Without compression it is still the same request.
		again := n.want(t, first.status, nil, "PUT", doc, text, wire.HeaderIdempotencyKey, key)
		if again.header.Get(wire.HeaderReplayed) != "true" {
			t.Errorf("not replayed: %s", again.body)
		}
		large := gzipped(t, `{"title":"`+strings.Repeat("x", transport.MaxFileBytes)+`"}`)
		for name, tc := range map[string]struct {
			coding, body string
			status       int
			code         wire.Code
		}{
			"too large":      {"gzip", large, 413, wire.CodeBodyTooLarge},
			"not compressed": {"gzip", text, 400, wire.CodeInvalidJSON},
			"truncated":      {"gzip", gzipped(t, text)[:20], 400, wire.CodeInvalidJSON},
			"another coding": {"br", text, 415, wire.CodeUnsupportedType},
		} {
			a := n.do(t, "PUT", doc, tc.body, "Content-Encoding", tc.coding)
			if p := a.problem(t); a.status != tc.status || p.Code != tc.code || p.Outcome != "not_applied" {
				t.Errorf("%s: %d %+v", name, a.status, p)
			}
			if accept := a.header.Get("Accept-Encoding"); tc.status == 415 && accept != "gzip" {
				t.Errorf("%s: Accept-Encoding %q", name, accept)
			}
		}
	}
}

func TestGzipImports(t *testing.T) {
	leader, follower := startPair(t, nil)
	send := func(n *node, body string) wire.ImportResult {
		t.Helper()
		a := n.want(t, 200, nil, "POST", "/v1/collections/c/import?results=errors", body,
			"Content-Type", wire.TypeNDJSON, "Content-Encoding", "gzip")
		results := parseLines(t, a.body)
		return results[len(results)-1]
	}
	for _, n := range []*node{leader, follower} {
		if last := send(n, gzipped(t, importBody(500))); last.Applied != 500 || last.Code != "" {
			t.Errorf("%+v", last)
		}
		// A gzip bomb is stopped by the maximum length of a line.
		last := send(n, gzipped(t, strings.Repeat(" ", 3*maxImportLine)))
		if last.Code != string(wire.CodeBodyTooLarge) {
			t.Errorf("%+v", last)
		}
	}
	if last := send(leader, "{}\n"); last.Code != string(wire.CodeInvalidJSON) ||
		!strings.Contains(last.Detail, "decompressed") {
		t.Errorf("%+v", last)
	}
}

// Large answers are compressed for clients that accept gzip. The test sets Accept-Encoding, so net/http
// doesn't decompress them.
func TestGzipAnswers(t *testing.T) {
	n := startNode(t, nil)
	const small, large, streamed = "/v1/collections/c/docs/small", "/v1/collections/c/docs/large", "/v1/collections/c/docs/streamed"
	text := strconv.Quote(strings.Repeat("some text ", transport.GzipFrom/10))
	n.want(t, 201, nil, "PUT", small, `{"snippets":[{"content":"x","vector":[1,2]}]}`)
	n.want(t, 201, nil, "PUT", large, `{"content":`+text+`}`)
	var numbers strings.Builder
	for i := range transport.GzipFrom / 16 {
		fmt.Fprint(&numbers, i, " ")
	}
	n.want(t, 201, nil, "PUT", streamed, `{"content":[`+strings.Repeat(strconv.Quote(numbers.String())+",", 20)+`"x"]}`)
	for _, tc := range []struct {
		path, accept string
		packed       bool
	}{
		{small, "gzip", false},
		{large, "gzip", true},
		{streamed, "deflate, gzip;q=0.5", true},
		{"/openapi.json", "gzip", true},
		{large + "?with_embeddings=base64", "gzip", false},
		{large, "gzip;q=0", false},
		{streamed, "identity", false},
	} {
		plain := n.want(t, 200, nil, "GET", tc.path, "", "Accept-Encoding", "identity")
		a := n.want(t, 200, nil, "GET", tc.path, "", "Accept-Encoding", tc.accept)
		body := a.body
		if tc.packed {
			r, err := gzip.NewReader(bytes.NewReader(a.body))
			if err != nil {
				t.Fatalf("%s: %v", tc.path, err)
			}
			if body, err = io.ReadAll(r); err != nil {
				t.Fatalf("%s: %v", tc.path, err)
			}
		}
		if packed := a.header.Get("Content-Encoding") == "gzip"; packed != tc.packed || !bytes.Equal(body, plain.body) ||
			a.header.Get("Vary") != "Accept-Encoding" {
			t.Errorf("%s for %q: %d bytes of %d, header %v", tc.path, tc.accept, len(a.body), len(plain.body), a.header)
		}
		head := n.want(t, 200, nil, "HEAD", tc.path, "", "Accept-Encoding", tc.accept)
		for _, name := range []string{"Content-Encoding", "Content-Length", "ETag", "Vary"} {
			if head.header.Get(name) != a.header.Get(name) {
				t.Errorf("HEAD %s: %s is %q, GET has %q", tc.path, name, head.header.Get(name), a.header.Get(name))
			}
		}
		tag := a.header.Get("ETag")
		if tag == "" {
			continue
		}
		// The compressed answer has another ETag, which also works in conditions.
		if (tag != plain.header.Get("ETag")) != tc.packed {
			t.Errorf("%s: ETag %s, and %s of the plain answer", tc.path, tag, plain.header.Get("ETag"))
		}
		path, _, _ := strings.Cut(tc.path, "?")
		if a := n.want(t, http.StatusNotModified, nil, "GET", path, "", "If-None-Match", tag); a.header.Get("ETag") != tag {
			t.Errorf("%s: 304 has ETag %s, the answer has %s", path, a.header.Get("ETag"), tag)
		}
		n.want(t, 200, nil, "PATCH", path, `{"title":"t"}`, "If-Match", tag)
		n.want(t, 412, nil, "PATCH", path, `{"title":"t"}`, "If-Match", tag)
	}
}

// A proxy that compresses answers makes their tags weak. They are as good as any in a condition.
func TestWeakTags(t *testing.T) {
	n := startNode(t, nil)
	const path = "/v1/collections/c/docs/d"
	tag := n.want(t, 201, nil, "PUT", path, `{"content":"x"}`).header.Get("ETag")
	for _, known := range []string{"W/" + tag, `"1",W/` + tag, "W/" + transport.PackedTag(tag)} {
		n.want(t, 304, nil, "GET", path, "", "If-None-Match", known)
	}
	n.want(t, 200, nil, "GET", path, "", "If-None-Match", `W/"1", "x"`)
	n.want(t, 200, nil, "PATCH", path, `{"title":"t"}`, "If-Match", "W/"+tag)
	n.want(t, 412, nil, "PATCH", path, `{"title":"t"}`, "If-Match", "W/"+tag)
	tag = n.want(t, 200, nil, "GET", path, "").header.Get("ETag")
	n.want(t, 204, nil, "DELETE", path, "", "If-Match", tag+", W/"+tag)
}
