// Package console is the web page that a node shows to browsers. The page uses the API like any other client.
package console

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"fmt"
	"mime"
	"net/http"
	"path"
	"strings"
	"time"
)

//go:embed index.html icon.svg *.css *.js
var files embed.FS

// types has the content types of the files. The system's MIME tables may be wrong, and browsers refuse to run a script
// with the wrong type.
var types = map[string]string{
	".css":  "text/css; charset=utf-8",
	".html": "text/html; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
	".svg":  "image/svg+xml",
}

// prefix is the path of all files but the page.
const prefix = "/console/"

// policy is the Content-Security-Policy. The page may load from and connect to its own node only, and may not run
// inline scripts or eval.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

// Serve handles requests for the console. For any other request it writes nothing and returns false.
func Serve(w http.ResponseWriter, r *http.Request) bool {
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		return false
	}
	name, ok := strings.CutPrefix(r.URL.Path, prefix)
	if r.URL.Path == "/" {
		name = "index.html"
		ok = acceptsHTML(r)
	}
	if !ok {
		return false
	}
	content, err := files.ReadFile(name)
	if err != nil {
		return false
	}
	h := w.Header()
	h.Set("Content-Type", types[path.Ext(name)])
	h.Set("Content-Security-Policy", policy)
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Vary", "Accept")
	// After an upgrade, all files must be of the new release.
	h.Set("Cache-Control", "no-cache")
	h.Set("ETag", fmt.Sprintf("%+q", fmt.Sprintf("%x", sha256.Sum256(content))[:16]))
	http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(content))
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
