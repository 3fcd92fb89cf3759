// Command hub stands in for Hugging Face in the test host, which has no network. It serves one model from a cache that
// `snipdb pull` has filled.
//
//	hub ADDRESS SNAPSHOT_FOLDER
package main

import (
	"log"
	"net/http"
	"os"
	"path/filepath"
)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: hub ADDRESS SNAPSHOT_FOLDER")
	}
	snapshot := os.Args[2]
	http.HandleFunc("GET /{owner}/{model}/resolve/{revision}/{file...}", func(w http.ResponseWriter, r *http.Request) {
		// In the cache, a snapshot is named by its commit, and its files are links to blobs named by their checksums.
		w.Header().Set("X-Repo-Commit", filepath.Base(snapshot))
		file := filepath.Join(snapshot, r.PathValue("file"))
		blob, err := os.Readlink(file)
		if err != nil {
			w.Header().Set("X-Error-Code", "EntryNotFound")
			http.NotFound(w, r)
			return
		}
		w.Header().Set("ETag", `"`+filepath.Base(blob)+`"`)
		http.ServeFile(w, r, file)
	})
	log.Fatal(http.ListenAndServe(os.Args[1], nil))
}
