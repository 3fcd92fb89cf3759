package backups

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/fsm/backup"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/failpoint"
)

// markedFields are the places of the markers in a document, and deletionWays how the documents go.
var (
	markedFields = []string{"text", "title", "metadata", "id", "owner", "vector"}
	deletionWays = []string{"document", "owner", "collection", "replacement", "expiry"}
)

// markedDocuments is how many documents each way has: enough for all combinations of two shards.
const markedDocuments = 12

// recordedWrite is a request with an idempotency key, and its first response.
type recordedWrite struct {
	method, path string
	body         any
	first        *proctest.Answer
}

// purgeTest writes markers, deletes them, and looks for them in the files of a cluster.
type purgeTest struct {
	*proctest.Cluster
	t      *testing.T
	writes []recordedWrite
}

func startPurgeTest(t *testing.T, nodes int, args ...string) *purgeTest {
	BuildPrograms(t)
	t.Parallel()
	return &purgeTest{t: t, Cluster: proctest.Start(t, proctest.Options{
		Nodes: nodes, Args: append(args, "--tick-interval", "400ms"), Tags: []string{"failpoints"},
		NodeEnv: func(*proctest.Node) []string {
			return []string{"SNIPDB_FAILPOINTS=" + string(failpoint.WordsSnippets) + "=set(4)"}
		},
	})}
}

func (p *purgeTest) write(status int, method, path string, body any) {
	p.t.Helper()
	first := p.Nodes[0].Must(status, method, path, body, nil, wire.HeaderIdempotencyKey, fmt.Sprint("k", len(p.writes)))
	p.writes = append(p.writes, recordedWrite{method, path, body, first})
}

func collectionOf(way string) string {
	if way == "collection" {
		return "/v1/collections/" + Marker(way, "name")
	}
	return "/v1/collections/purged"
}

// markedPath returns the path of a document.
func markedPath(way string, i int) string {
	return fmt.Sprintf("%s/docs/%s-%d", collectionOf(way), Marker(way, "id"), i)
}

func markedDocument(way string, i int) wire.DocumentInput {
	vector := make(wire.Floats, 256) // the bytes of its values spell the marker
	letters := []byte(Marker(way, "vector") + strings.Repeat("A", 4))
	for j := range len(letters) / 4 {
		vector[j] = math.Float32frombits(binary.LittleEndian.Uint32(letters[4*j:]))
	}
	return wire.DocumentInput{
		Owner:    &wire.Owner{Type: "agent", ID: fmt.Sprint(Marker(way, "owner"), "-", i%4)},
		Title:    Marker(way, "title"),
		Metadata: json.RawMessage(`{"note":"` + Marker(way, "metadata") + `"}`),
		Snippets: []wire.SnippetInput{{Content: "a text about " + Marker(way, "text"), Vector: vector}},
	}
}

// fill writes the documents of all ways, and some that stay, into every kind of file.
func (p *purgeTest) fill() {
	for way, ids := range map[string]string{"collection": wire.IDsPerOwner, "kept": wire.IDsGlobal} {
		p.write(http.StatusCreated, http.MethodPut, collectionOf(way),
			map[string]any{"metric": "dot", "ids": ids, "quota": map[string]any{"documents": 1000}})
	}
	for _, way := range append(slices.Clone(deletionWays), "kept") {
		for i := range markedDocuments {
			p.write(http.StatusCreated, http.MethodPut, markedPath(way, i), markedDocument(way, i))
		}
	}
	proctest.Eventually(p.t, "the markers are in all kinds of files", func() error {
		for _, n := range p.Nodes {
			n.Must(http.StatusOK, http.MethodPost, "/v1/cluster/snapshot", nil, nil)
		}
		found := p.markers()
		for _, way := range deletionWays {
			for _, field := range markedFields {
				kinds := []string{"log", "state/.sst decoded", "snapshots/.sst decoded"}
				switch field {
				case "vector":
					kinds = []string{"log", "state/.blob", "snapshots/.blob"}
				case "text", "title":
					kinds = append(kinds, "text index")
				}
				for _, kind := range kinds {
					if !found[Marker(way, field)][kind] {
						return fmt.Errorf("%s is not in %s, only in %v",
							Marker(way, field), kind, found[Marker(way, field)])
					}
				}
			}
		}
		return nil
	})
}

// delete deletes the documents of all ways. The leader hasn't necessarily removed the expired ones.
func (p *purgeTest) delete() {
	for i := range markedDocuments {
		p.write(http.StatusNoContent, http.MethodDelete, markedPath("document", i), nil)
		p.write(http.StatusNotFound, http.MethodPatch, markedPath("document", i), map[string]any{"title": "late"})
		p.write(http.StatusOK, http.MethodPut, markedPath("replacement", i), map[string]any{"content": "new"})
	}
	for i := range 4 {
		p.write(http.StatusOK, http.MethodDelete,
			collectionOf("owner")+"/docs?owner_type=agent&owner_id="+markedDocument("owner", i).Owner.ID, nil)
	}
	p.write(http.StatusNoContent, http.MethodDelete, collectionOf("collection"), nil)
	for i := range markedDocuments {
		p.write(http.StatusOK, http.MethodPatch, markedPath("expiry", i),
			map[string]any{"expires_at": time.Now().UTC()})
	}
}

func (p *purgeTest) markers() map[string]map[string]bool {
	all := map[string]map[string]bool{}
	for _, n := range p.Nodes {
		for word, kinds := range MarkersIn(p.t, n.Dir) {
			if all[word] == nil {
				all[word] = map[string]bool{}
			}
			for kind := range kinds {
				all[word][kind] = true
			}
		}
	}
	return all
}

// purge runs snipctl purge while a client writes, and checks that only the markers of existing documents are left.
func (p *purgeTest) purge() (result wire.Purge) {
	p.t.Helper()
	ctx, stop := context.WithCancel(p.t.Context())
	var writer sync.WaitGroup
	var written []string
	writer.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			path := fmt.Sprintf("%s/docs/meanwhile-%d", collectionOf("kept"), i)
			body := wire.DocumentInput{Owner: &wire.Owner{Type: "agent", ID: fmt.Sprint(i)}}
			if a, err := p.Nodes[0].Do(ctx, http.MethodPut, path, body); err == nil && a.Status < 300 {
				written = append(written, path)
			}
		}
	})
	code, out := Snipctl(p.t, p.Nodes[:1], "purge", "-o", "json")
	stop()
	writer.Wait()
	if err := json.Unmarshal([]byte(out), &result); code != 0 || err != nil || len(result.Nodes) != len(p.Nodes) {
		p.t.Fatalf("exit code %d, %v:\n%s", code, err, out)
	}
	found := p.markers()
	for word, kinds := range found {
		stays := word == Marker("replacement", "id") || word == Marker("replacement", "owner")
		if !stays && !strings.HasPrefix(word, "zqkept") {
			p.t.Errorf("after the purge, %s is in %v", word, kinds)
		}
	}
	if kinds := found[Marker("kept", "text")]; !kinds["state/.sst decoded"] || !kinds["text index"] {
		p.t.Errorf("the search of the files finds a text that exists only in %v", kinds)
	}
	if len(written) == 0 {
		p.t.Error("no write succeeded during the purge")
	}
	for _, path := range written[max(0, len(written)-50):] {
		p.Nodes[0].Must(http.StatusOK, http.MethodGet, path, nil, nil)
	}
	return result
}

// checkRepeatedWrites gives the deleted ids to other owners, and repeats all writes. None may be applied again.
func (p *purgeTest) checkRepeatedWrites() {
	n := p.Nodes[len(p.Nodes)-1]
	for i := range markedDocuments {
		body := wire.DocumentInput{Owner: &wire.Owner{Type: "heir", ID: fmt.Sprint(i)}}
		n.Must(http.StatusCreated, http.MethodPut, markedPath("document", i), body, nil)
	}
	for i, w := range p.writes {
		again := n.Must(w.first.Status, w.method, w.path, w.body, nil, wire.HeaderIdempotencyKey, fmt.Sprint("k", i))
		if again.Header.Get(wire.HeaderReplayed) != "true" || again.Header.Get("ETag") != w.first.Header.Get("ETag") ||
			w.method != http.MethodPatch && !strings.Contains(w.path, "replacement") &&
				string(again.Body) != string(w.first.Body) {
			p.t.Errorf("%s %s is repeated as %v %s, was %s", w.method, w.path, again.Header, again.Body, w.first.Body)
		}
	}
	for i := range markedDocuments {
		var d wire.Document
		n.Must(http.StatusOK, http.MethodGet, markedPath("document", i), nil, &d)
		if d.Title != "" || d.Owner.Type != "heir" {
			p.t.Errorf("the new document is %+v", d)
		}
		n.Must(http.StatusOK, http.MethodGet, markedPath("kept", i), nil, nil)
		for _, way := range []string{"owner", "collection", "expiry"} {
			n.Must(http.StatusNotFound, http.MethodGet, markedPath(way, i), nil, nil)
		}
	}
	if code, out := Snipctl(p.t, p.Nodes, "check", "consistency", "--deep"); code != 0 {
		p.t.Errorf("exit code %d:\n%s", code, out)
	}
}

// The deletion of a fact is interrupted, so its shard's leader erases the former version while the purge waits. The
// other shard, which has finished waiting, records that erasure, and is slow to clear the record.
func TestAPurgeWaitsForTheRecordOfAnErasedVersion(t *testing.T) {
	p := startPurgeTest(t, 1)
	first, second := p.Nodes[0], p.AddShard("b", 1)[0]
	const path, purgePath = "/v1/collections/c", "/v1/cluster/purge"
	marker := Marker("former", "id")
	former, current := marker, "current"
	for command.Slot("c", former) >= 128 { // the second shard gets the lower half of the slots
		former += "-"
	}
	for command.Slot("c", current) < 128 {
		current += "-"
	}
	first.Must(http.StatusOK, http.MethodPost, path+"/remember", wire.RememberInput{ID: former, Text: "Faro"}, nil)
	first.Must(http.StatusOK, http.MethodPost, path+"/remember",
		wire.RememberInput{ID: current, Text: "Lyon", Replaces: []string{former}}, nil)
	var purge wire.Purge
	awaitPurge := func(what string, isReached func() bool) {
		proctest.Eventually(t, what, func() error {
			purge = wire.Purge{}
			first.Must(http.StatusOK, http.MethodGet, purgePath, nil, &purge)
			if !isReached() {
				return fmt.Errorf("the purge is %+v", purge)
			}
			return nil
		})
	}
	isOK := func() bool { return purge.Status == wire.PurgeOK }
	// After this purge, no leader has anything left to settle.
	first.Must(http.StatusAccepted, http.MethodPost, purgePath, wire.PurgeInput{}, nil)
	awaitPurge("the first purge ends", isOK)

	first.Arm(string(failpoint.RequestCommandBefore) + "=error@2+") // every write after the deletion itself
	second.Arm(string(failpoint.FactsSettled) + "=sleep(5000)")
	if a, err := first.Do(t.Context(), http.MethodDelete, path+"/docs/"+current, nil); err != nil || a.Status < 500 {
		t.Fatalf("the deletion wasn't interrupted: %+v, %v", a, err)
	}
	first.Must(http.StatusAccepted, http.MethodPost, purgePath, wire.PurgeInput{}, nil)
	awaitPurge("only the first shard waits for the former version", func() bool {
		busy := slices.DeleteFunc(purge.Nodes, func(n wire.PurgeNode) bool { return n.Step == "" })
		return len(busy) == 1 && busy[0].ID == first.ID && strings.Contains(busy[0].Step, "former versions")
	})
	first.Arm("")
	awaitPurge("the second purge ends", isOK)
	second.WaitLog("failpoint " + string(failpoint.FactsSettled))
	if kinds := p.markers()[marker]; len(kinds) > 0 {
		t.Errorf("after the purge, the id of the former version is in %v", kinds)
	}
}

func TestAPurgeLeavesNoDeletedData(t *testing.T) {
	// The schedule would not archive the log by itself before the purge erases it.
	store, config := filepath.Join(t.TempDir(), "store"), filepath.Join(t.TempDir(), "config.yaml")
	if err := os.WriteFile(config, []byte("backup: {to: 'file://"+store+"', log_every: 1h}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	p := startPurgeTest(t, 3, "--config", config)
	learner := p.AddNode("n4", "--learner")
	learner.Start()
	learner.WaitReady()
	p.fill()
	p.abandonChunks(p.Followers()[0])
	taken := BackupTask(t, p.Nodes, store, "create").Backups[0]

	learner.Stop()
	p.delete()
	code, out := Snipctl(t, p.Nodes[:1], "purge")
	if code == 0 || !strings.Contains(out, "node n4: it doesn't respond") {
		t.Errorf("without a node, the exit code is %d:\n%s", code, out)
	}
	learner.Start() // it has missed the deletions
	learner.WaitReady()
	result := p.purge()
	if s := result.Stores; len(s) != 1 || len(s[0].Logs) != 1 ||
		!slices.ContainsFunc(s[0].Backups, func(b wire.Backup) bool { return b.ID == taken.ID }) {
		t.Errorf("the purge names the stores %+v", s)
	}
	archive, err := backup.Open(t.Context(), "file://"+store, 0, time.Now)
	if err != nil {
		t.Fatal(err)
	}
	parts, err := archive.Log(t.Context(), taken.ClusterID)
	chain, gap := backup.After(parts, 0)
	if err != nil || gap != 0 || len(chain) == 0 {
		t.Fatalf("the archived log is %+v: %v", parts, err)
	}
	for _, n := range p.Nodes {
		if self, err := n.Self(); err != nil || self.FirstLogIndex > chain[len(chain)-1].Last+1 {
			t.Errorf("the log of %s begins at %d, after the archive %+v: %v", n.ID, self.FirstLogIndex, chain, err)
		}
	}

	// A node that needs erased entries gets a snapshot, which has nothing deleted either.
	learner.Stop()
	learner.Wipe()
	learner.Start()
	learner.WaitReady()
	found := MarkersIn(t, learner.Dir)
	if found[Marker("kept", "text")] == nil || found[Marker("owner", "text")] != nil {
		t.Errorf("a new node has %v", found)
	}
	p.checkRepeatedWrites()
}

// With two shards, ids and owners are also in the id index and in stored redirects. A node dies in the middle
// of the purge, and the purge ends all the same when the node is back.
func TestAPurgeLeavesNoDeletedDataInAnyShard(t *testing.T) {
	p := startPurgeTest(t, 1)
	crashing := p.AddShard("b", 1)[0]
	p.fill()
	p.abandonChunks(p.Nodes[0])
	p.delete()
	crashing.Arm(string(failpoint.PurgeManifest) + "=kill")
	var restart sync.WaitGroup
	defer restart.Wait()
	restart.Go(func() {
		if err := proctest.Until(proctest.Timeout, func() error {
			if crashing.Running() {
				return fmt.Errorf("%s has not crashed", crashing.ID)
			}
			return nil
		}); err != nil {
			t.Error(err)
			return
		}
		crashing.Arm("")
		crashing.Start()
	})
	p.purge()
	p.checkRepeatedWrites()
}
