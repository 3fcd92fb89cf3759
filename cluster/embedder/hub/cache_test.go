package hub

import (
	"errors"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestWithoutANetworkAFileIsAbsentOnlyIfTheCacheSaysSo(t *testing.T) {
	const (
		tree       = "trees/" + commit + ".json"
		attributes = "snapshots/" + commit + "/.gitattributes"
		without    = `{"format_version": 1, "files": {"config.json": {"size": 22}}}`
		with       = `{"format_version": 1, "files": {"config.json": {"size": 22}, "modules.json": {"size": 9}}}`
	)
	hangsUp := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		panic(http.ErrAbortHandler)
	}))
	defer hangsUp.Close()
	for _, test := range []struct {
		name   string
		files  map[string]string
		absent bool
	}{
		{"single files", nil, false},
		{"a recorded 404", map[string]string{".no_exist/" + commit + "/modules.json": ""}, true},
		{"a listing without the file", map[string]string{tree: without}, true},
		{"a listing with the file", map[string]string{tree: with, attributes: ""}, false},
		{"a listing in another format", map[string]string{tree: strings.Replace(without, "1", "2", 1)}, false},
		{"a whole repository", map[string]string{attributes: ""}, true},
		{"an interrupted download", map[string]string{attributes: "", "blobs/a.incomplete": ""}, false},
	} {
		h := startHub(t)
		h.want(t, "config.json", config)
		for path, content := range test.files {
			if err := replaceFile(h.open(t, model).cached(path), content); err != nil {
				t.Fatal(err)
			}
		}
		h.options.Endpoint = hangsUp.URL
		for _, h.options.Offline = range []bool{false, true} {
			h.want(t, "config.json", config)
			if _, err := h.read(t, model, "modules.json"); err == nil || errors.Is(err, fs.ErrNotExist) != test.absent {
				t.Errorf("%s, offline %v: %v", test.name, h.options.Offline, err)
			}
		}
	}
}

func TestAnEarlierCommitIsFoundAndPinned(t *testing.T) {
	h := startHub(t)
	h.want(t, weights, weightsContent)
	moved := strings.Repeat("b", 40)
	for path, content := range map[string]string{"refs/main": moved, "snapshots/" + moved + "/" + weights: "new"} {
		if err := replaceFile(h.open(t, model).cached(path), content); err != nil {
			t.Fatal(err)
		}
	}
	s := h.open(t, model)
	if got := s.FindCommits(weights, func(File) bool { return true }); len(got) != 2 || got[0] != moved {
		t.Errorf("got %q, want two commits, and that of the branch first", got)
	}
	s.Pin(s.FindCommits(weights, func(f File) bool { return f.Size == int64(len(weightsContent)) })[0])
	if _, err := s.File(t.Context(), "config.json"); err != nil || s.Commit() != commit {
		t.Errorf("the commit is %s: %v", s.Commit(), err)
	}
	named := h.open(t, model+"@"+moved)
	if named.Pin(commit); named.Commit() != moved {
		t.Error("a pin overrides the commit in the model's name")
	}
}

func TestTheSuggestedPullNamesAPinnedCommit(t *testing.T) {
	h := startHub(t)
	h.want(t, "config.json", config)
	h.options.Offline = true
	lost := strings.Repeat("b", 40)
	for _, test := range []struct{ given, pin, want string }{
		{model, "", model}, {model, lost, model + "@" + lost}, {model + "@v2", lost, model + "@" + lost},
	} {
		s := h.open(t, test.given)
		s.Pin(test.pin)
		_, err := s.File(t.Context(), weights)
		if err == nil || !strings.Contains(err.Error(), "`snipdb pull "+test.want+"`") {
			t.Errorf("%+v: %v", test, err)
		}
	}
}
