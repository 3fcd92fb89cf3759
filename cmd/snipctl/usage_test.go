package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestUsageErrorMessages(t *testing.T) {
	for line, want := range map[string]string{
		"doc get notes":                    "ID is missing: snipctl doc get COLLECTION ID",
		"doc get":                          "COLLECTION and ID are missing",
		"doc append notes a b":             `unexpected argument "b": snipctl doc append COLLECTION ID`,
		"status now":                       `unexpected argument "now"`,
		"stauts":                           `there is no command "snipctl stauts"; did you mean status?`,
		"doc gett notes a":                 `there is no command "snipctl doc gett"; did you mean get?`,
		"status --endpoint http://a:1":     `"snipctl status" has no flag --endpoint; did you mean --endpoints?`,
		"doc get notes a --consistenci x":  "did you mean --consistency?",
		"status --frobnicate":              "has no flag --frobnicate\n",
		"limits set --token t1=10":         "the limit of a token is set with --for-token",
		"limits set --collection notes=1x": "must be a number",
	} {
		got := snipctl(t, "", "", strings.Fields(line)...)
		if got.code != exitUsage || !strings.Contains(got.errOut, want) {
			t.Errorf("snipctl %s: code %d, %q; want %q", line, got.code, got.errOut, want)
		}
	}
}

// cluster answers as a node with two collections, three members and two limits.
func cluster(t *testing.T) string {
	t.Helper()
	limits := wire.Limits{RateLimits: []wire.RateLimit{
		{Scope: "collection", Name: "notes", WritesPerSecond: 5, Burst: 5}, {Scope: "token", Name: "t1", WritesPerSecond: 7, Burst: 7},
	}}
	return fakeNode(t, "n1", func(_ http.ResponseWriter, r *http.Request) any {
		switch r.URL.Path {
		case "/v1/cluster/status":
			return sampleStatus()
		case "/v1/cluster/members":
			return wire.MemberList{Items: []wire.Member{{ID: "n1", Leader: true}, {ID: "n2"}}}
		case "/v1/collections":
			return wire.CollectionList{Items: []wire.Collection{{Name: "notes"}, {Name: "news"}}}
		}
		if r.Method == http.MethodPut {
			limits = wire.Limits{}
			_ = json.NewDecoder(r.Body).Decode(&limits)
		}
		return limits
	})
}

func TestShellCompletion(t *testing.T) {
	url := cluster(t)
	for line, want := range map[string]string{
		"members remove ":    "n1 n2 n3",
		"members rm n2":      "n2",
		"transfer-leader ":   "n1 n2 n3",
		"doc get no":         "notes",
		"collection rm ":     "notes news",
		"import ":            "notes news",
		"search ":            "notes news",
		"collection create ": "",
		"doc get notes ":     "",
	} {
		words := strings.Split(line, " ")
		got := snipctl(t, "", "", append([]string{"__completeNoDesc", "--endpoints", url}, words...)...)
		found, _, _ := strings.Cut(got.out, ":")
		if found = strings.Join(strings.Fields(found), " "); found != want {
			t.Errorf("%q completes to %q, want %q (%s)", line, found, want, got.errOut)
		}
	}
}

func TestLimitsSetKeepsOtherLimits(t *testing.T) {
	url := cluster(t)
	for _, c := range []struct{ args, want string }{
		{"--collection news=3:9", "collection notes 5 5 token t1 7 7 collection news 3 9"},
		{"--collection notes=8", "token t1 7 7 collection news 3 9 collection notes 8 8"},
		{"--collection news=none --for-token t1=none", "collection notes 8 8"},
		{"--none", ""},
	} {
		got := snipctl(t, url, "", append([]string{"limits", "set"}, strings.Fields(c.args)...)...)
		_, rows, _ := strings.Cut(got.out, "\n")
		if rows = strings.Join(strings.Fields(rows), " "); got.code != exitOK || rows != c.want {
			t.Errorf("limits set %s: %d, %q, want %q; %s", c.args, got.code, rows, c.want, got.errOut)
		}
	}
}

func TestStatusWithoutLeader(t *testing.T) {
	status := sampleStatus()
	status.Leader = ""
	url, _ := server(t, http.StatusOK, status)
	got := snipctl(t, url, "", "status")
	if got.code != exitUnavailable || !strings.Contains(got.out, "leader -") ||
		!strings.Contains(got.errOut, "there is no leader") {
		t.Errorf("got %+v", got)
	}
}

// A node that accepts connections but never answers doesn't delay the list.
func TestMembersListWithAHangingNode(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("waits for seconds")
	}
	quit := make(chan struct{})
	hanging := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-quit }))
	t.Cleanup(hanging.Close)
	t.Cleanup(func() { close(quit) })
	good := cluster(t)
	for range 4 { // the client begins at a random node
		begin := time.Now()
		got := snipctl(t, hanging.URL+","+good, "", "members", "ls")
		if took := time.Since(begin); got.code != exitOK || !strings.Contains(got.out, "n2") || took > 20*time.Second {
			t.Fatalf("after %s: %+v", took, got)
		}
	}
}
