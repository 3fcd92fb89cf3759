// Package console is the web page that a node shows to browsers. The page uses the API like any other client.
//
// One response carries the whole console, with its files as data URLs. If the browser fetched them one by one, a load
// balancer would mix the modules of two releases during an upgrade.
package console

import (
	"crypto/rand"
	"embed"
	"encoding/base64"
	"fmt"
	"io"
	"io/fs"
	"mime"
	"net/http"
	"strings"
	"sync"
)

//go:embed index.html icon.svg *.css *.js
var files embed.FS

// Embedded returns the console of this release.
var Embedded = sync.OnceValue(func() Page { return NewPage(files) })

// policy is the Content-Security-Policy. Only the scripts and styles with the response's nonce may run, with the
// modules that they import, and they may connect to their own node only.
const policy = "default-src 'none'; script-src 'nonce-%[1]s'; style-src 'nonce-%[1]s'; img-src data:; " +
	"connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; " +
	"require-trusted-types-for 'script'; trusted-types 'none'"

// Page is the console's HTML, split at the places for the nonce.
type Page []string

// NewPage puts the console's files into its index.html. It panics if a file is missing.
func NewPage(files fs.FS) Page {
	read := func(name string) string {
		content, err := fs.ReadFile(files, name)
		if err != nil {
			panic(err)
		}
		return string(content)
	}
	modules, _ := fs.Glob(files, "*.js") // only a malformed pattern fails
	var imports []string
	for _, name := range modules {
		// A data URL has no relative paths, so the modules find each other by their names in the import map.
		source := strings.ReplaceAll(read(name), ` from "./`, ` from "`) + "//# sourceURL=" + name
		imports = append(imports, fmt.Sprintf("%q: %q", name, dataURL("text/javascript", source)))
	}
	html := strings.NewReplacer(
		"{{icon}}", dataURL("image/svg+xml", read("icon.svg")),
		"{{style}}", dataURL("text/css", read("style.css")),
		"{{modules}}", strings.Join(imports, ",\n"),
	).Replace(read("index.html"))
	return strings.Split(html, "{{nonce}}")
}

func dataURL(mediaType, content string) string {
	return "data:" + mediaType + ";base64," + base64.StdEncoding.EncodeToString([]byte(content))
}

// Serve answers a browser's request for the console. For any other request it writes nothing and returns false.
func (p Page) Serve(w http.ResponseWriter, r *http.Request) bool {
	isRead := r.Method == http.MethodGet || r.Method == http.MethodHead
	if !isRead || r.URL.Path != "/" || !acceptsHTML(r) {
		return false
	}
	nonce := rand.Text()
	h := w.Header()
	h.Set("Content-Type", "text/html; charset=utf-8")
	h.Set("Content-Security-Policy", fmt.Sprintf(policy, nonce))
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Vary", "Accept")
	h.Set("Cache-Control", "no-store")
	w.WriteHeader(http.StatusOK)
	// The parts aren't joined, so that a slow reader holds no copy of the page. A write fails only if it has left.
	for i, part := range p {
		if i > 0 {
			_, _ = io.WriteString(w, nonce)
		}
		_, _ = io.WriteString(w, part)
	}
	return true
}

// acceptsHTML reports whether the request is a browser's. Programs that accept anything get the API's response.
func acceptsHTML(r *http.Request) bool {
	for _, accepted := range r.Header.Values("Accept") {
		for kind := range strings.SplitSeq(accepted, ",") {
			kind, params, err := mime.ParseMediaType(kind)
			if err == nil && kind == "text/html" && params["q"] != "0" {
				return true
			}
		}
	}
	return false
}
