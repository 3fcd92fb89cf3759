package httpapi

import (
	"bytes"
	"context"
	"fmt"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/internal/query"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/testenv"
)

// atomicPoints is how many points the manual promises to change atomically.
const atomicPoints = 500

// joined joins n copies of a text, in which $i is the number of the copy.
func joined(format string, n int) string {
	parts := make([]string, n)
	for i := range parts {
		parts[i] = strings.ReplaceAll(format, "$i", fmt.Sprint(i))
	}
	return strings.Join(parts, ",")
}

// startWithChunks starts a node with the chunks of a file, and returns the JSON of their ids.
func startWithChunks(t *testing.T, dimension, textBytes int) (n *node, ids string) {
	n = startNode(t, nil)
	n.result(t, "PUT", "/collections/c", fmt.Sprintf(`{"vectors":{"size":%d,"distance":"Dot"}}`, dimension))
	chunk := fmt.Sprintf(`{"id":$i,"vector":[%s],"payload":{"file":"f","old":1,"m":{"old":1},"text":%q}}`,
		joined("1", dimension), strings.Repeat("x", textBytes))
	n.result(t, "PUT", pointsPath, `{"points":[`+joined(chunk, atomicPoints)+`]}`)
	return n, "[" + joined("$i", atomicPoints) + "]"
}

// patchAsAnotherNode changes a point without this node's lock.
func patchAsAnotherNode(t *testing.T, n *node, id int, metadata string) {
	path := "/v1/collections/c/docs/" + url.PathEscape(fmt.Sprintf("#%020d", id))
	if a := n.do(t, "PATCH", path, `{"metadata":`+metadata+`}`); a.status != 200 {
		t.Errorf("%d %s", a.status, a.body)
	}
}

// changesMany reports whether a command changes more than one point.
func changesMany(c *command.Command) bool {
	m := c.GetMutation()
	return len(c.GetBatch().GetMutations()) > 1 || m.GetDeleteDocuments() != nil || m.GetPatchDocuments() != nil
}

const (
	chunksOfFile = `"filter":{"must":{"key":"file","match":{"value":"f"}}}`
	// oldChunks counts the chunks that still have both of their keys "old".
	oldChunks = `{"filter":{"must":[{"key":"old","match":{"value":1}},{"key":"m.old","match":{"value":1}}]}}`
)

func TestQdrantChangesManyPointsAtomically(t *testing.T) {
	testenv.Long(t)
	// With their vectors, the points don't fit into one command.
	const dimension, textBytes = 1024, 1000
	n, ids := startWithChunks(t, dimension, textBytes)
	text := fmt.Sprintf(`"text":%q`, strings.Repeat("x", textBytes))
	// restore is a change that keeps the texts and the vectors.
	restore := `{"points":` + ids + `,"payload":{"file":"f","old":1,"m":{"old":1},` + text + `}}`
	for _, c := range []struct{ method, path, body string }{
		{"POST", "/payload", `{"points":` + ids + `,"payload":{"old":2}}`},
		{"POST", "/payload", `{` + chunksOfFile + `,"payload":{"old":2}}`},
		{"POST", "/payload", `{"points":` + ids + `,"payload":{"m":{"new":1}}}`},
		{"POST", "/payload", `{` + chunksOfFile + `,"payload":{"m":{"old":null}}}`},
		{"PUT", "/payload", `{` + chunksOfFile + `,"payload":{` + text + `}}`},
		{"POST", "/payload/delete", `{` + chunksOfFile + `,"keys":["old"]}`},
		{"POST", "/payload/delete", `{"points":` + ids + `,"keys":["m.old"]}`},
		{"POST", "/delete", `{` + chunksOfFile + `}`},
	} {
		n.onPropose = nil
		n.result(t, "PUT", pointsPath+"/payload", restore)
		var attempts int
		n.onPropose = func(_ context.Context, cmd *command.Command) error {
			if !changesMany(cmd) {
				return nil
			}
			n.wantResult(t, pointsPath+"/count", oldChunks, fmt.Sprintf(`{"count":%d}`, atomicPoints))
			attempts++
			if attempts <= 2 {
				patchAsAnotherNode(t, n, 200*attempts, `{"seen":true}`)
			}
			return nil
		}
		n.result(t, c.method, pointsPath+c.path, c.body)
		n.wantResult(t, pointsPath+"/count", oldChunks, `{"count":0}`)
		if c.method == "POST" && c.path != "/delete" {
			const seen = `{"filter":{"must":{"key":"seen","match":{"value":true}}}}`
			n.wantResult(t, pointsPath+"/count", seen, fmt.Sprintf(`{"count":%d}`, min(attempts, 2)))
			got := n.result(t, "POST", pointsPath, `{"ids":[7],"with_vector":true}`)
			if !strings.Contains(got, "[1,1,") {
				t.Errorf("%s has lost the vector: %.200s", c.path, got)
			}
		}
		if t.Failed() {
			t.Fatalf("after %s %s …%s", c.method, c.path, c.body[max(0, len(c.body)-60):])
		}
	}
}

// Each of these takes one command, whatever else is written.
func TestQdrantWritesOfOneCommand(t *testing.T) {
	testenv.Long(t)
	for _, c := range []struct {
		textBytes          int
		method, path, body string
	}{
		{1500, "PUT", "", manyPoints(atomicPoints, 1500)},
		{1500, "PUT", "/vectors", `{"points":[` + joined(`{"id":$i,"vector":[2,2]}`, atomicPoints) + `]}`},
		{1500, "POST", "/delete", `{"points":[` + joined("$i", atomicPoints) + `]}`},
		// The results of a batch would be larger than a log entry.
		{5000, "POST", "/payload", `{` + chunksOfFile + `,"payload":{"old":2}}`},
		{5000, "POST", "/delete", `{` + chunksOfFile + `}`},
	} {
		n, _ := startWithChunks(t, 2, c.textBytes)
		var commands int
		n.onPropose = func(_ context.Context, cmd *command.Command) error {
			if !changesMany(cmd) {
				return nil
			}
			commands++
			if commands == 1 && !strings.Contains(c.body, "filter") {
				patchAsAnotherNode(t, n, 7, `{"seen":true}`)
			}
			return nil
		}
		n.result(t, c.method, pointsPath+c.path, c.body)
		if commands != 1 {
			t.Errorf("%s %s took %d commands", c.method, c.path, commands)
		}
		if c.path != "/vectors" {
			n.wantResult(t, pointsPath+"/count", oldChunks, `{"count":0}`)
		}
	}
}

func TestQdrantChangeOfManyPointsLosesOnceToTheNodesOtherWrites(t *testing.T) {
	n, _ := startWithChunks(t, 2, 1)
	var attempts atomic.Int64
	n.onPropose = func(_ context.Context, cmd *command.Command) error {
		if changesMany(cmd) && attempts.Add(1) == 1 {
			patchAsAnotherNode(t, n, 0, `{"seen":true}`)
		}
		return nil
	}
	var writers sync.WaitGroup
	var stop atomic.Bool
	defer writers.Wait()
	defer stop.Store(true)
	for id := range 3 {
		writers.Go(func() {
			for !stop.Load() {
				body := fmt.Sprintf(`{"points":[%d],"payload":{"seen":true}}`, id)
				if a := n.do(t, "POST", pointsPath+"/payload", body); a.status != 200 {
					t.Errorf("%d %s", a.status, a.body)
				}
			}
		})
	}
	n.result(t, "POST", pointsPath+"/payload", `{`+chunksOfFile+`,"payload":{"old":2}}`)
	if attempts.Load() != 2 {
		t.Errorf("the change took %d attempts", attempts.Load())
	}
}

func TestQdrantChangeThatKeepsLosingChangesNothing(t *testing.T) {
	n := startNode(t, nil)
	n.result(t, "PUT", "/collections/c", plane)
	n.result(t, "PUT", pointsPath, manyPoints(3, 1))
	n.onPropose = func(_ context.Context, cmd *command.Command) error {
		if changesMany(cmd) {
			patchAsAnotherNode(t, n, 1, `{"seen":true}`)
		}
		return nil
	}
	// The status is 409, unless a slow machine reaches the deadline within one attempt.
	a := n.do(t, "POST", pointsPath+"/delete", `{"filter":{}}`, wire.HeaderTimeout, "1s")
	if a.status != 504 && !bytes.Contains(a.body, []byte("none was changed")) {
		t.Errorf("%d %s", a.status, a.body)
	}
	n.wantResult(t, pointsPath+"/count", `{}`, `{"count":3}`)
}

func TestQdrantLimitsOfAFilter(t *testing.T) {
	testenv.Long(t)
	const maxConditions = 100_000
	n := startNode(t, nil)
	n.result(t, "PUT", "/collections/c", plane)
	n.result(t, "PUT", pointsPath, manyPoints(3, 1))
	const condition = `{"key":"i","match":{"value":$i}}`
	most := joined(condition, maxConditions)
	before := n.dump()
	for words, filter := range map[string]string{
		"at most 100000 conditions": `{"should":[` + most + `,{"has_id":[1]}]}`,
		"should[20000].kye":         `{"should":[` + joined(condition, 20_000) + `,{"kye":"i"}]}`,
		"bytes in text":             `{"must_not":{"key":"i","match":{"text":"` + strings.Repeat("a ", 1<<20) + `a"}}}`,
	} {
		n.wantRefusal(t, 400, words, "POST", pointsPath+"/delete", `{"filter":`+filter+`}`)
	}
	if !bytes.Equal(before, n.dump()) {
		t.Error("a refused request has changed something")
	}
	n.result(t, "POST", pointsPath+"/delete", `{"filter":{"should":[`+most+`]}}`)
	n.wantResult(t, pointsPath+"/count", `{}`, `{"count":0}`)
}

// If the upsert comes first, no point is left. If the deletion does, all are.
func TestQdrantDeletionByIDsLeavesNoPartOfAnUpsert(t *testing.T) {
	n := startNode(t, nil)
	n.result(t, "PUT", "/collections/c", plane)
	n.result(t, "PUT", pointsPath, manyPoints(2, 1))
	n.onPropose = between(func(*command.Command) error {
		if a := n.do(t, "PUT", pointsPath, manyPoints(4, 2)); a.status != 200 {
			t.Errorf("%d %s", a.status, a.body)
		}
		return nil
	})
	n.result(t, "POST", pointsPath+"/delete", `{"points":[`+joined("$i", 4)+`]}`)
	n.wantResult(t, pointsPath+"/count", `{}`, `{"count":0}`)
}

func TestQdrantChangeOfLargePayloadsStaysWholeIfAllAreOvertaken(t *testing.T) {
	testenv.Long(t)
	n, ids := startWithChunks(t, 2, 5000)
	var commands int
	n.onPropose = func(_ context.Context, cmd *command.Command) error {
		if !changesMany(cmd) {
			return nil
		}
		commands++
		if commands > 1 {
			n.wantResult(t, pointsPath+"/count", oldChunks, fmt.Sprintf(`{"count":%d}`, atomicPoints))
			return nil
		}
		// Another node changes the same points first.
		other := proto.CloneOf(cmd)
		other.Idempotency = nil
		other.GetMutation().GetPatchDocuments().MetadataPatch = []byte(`{"seen":true}`)
		_, err := n.apply(other)
		return err
	}
	n.result(t, "POST", pointsPath+"/payload", `{"points":`+ids+`,"payload":{"old":2}}`)
	n.wantResult(t, pointsPath+"/count", oldChunks, `{"count":0}`)
}

func TestQdrantSlowDeletionOfLargePayloadsIsNoConflict(t *testing.T) {
	n, _ := startWithChunks(t, 2, 5000)
	var once sync.Once
	n.onView = func(ctx context.Context, _ contract.Consistency) error {
		once.Do(func() { contract.Pause(ctx, time.Until(query.HalfTime(ctx))) }) // stands for a long scan
		return nil
	}
	// The status is 200, unless a slow machine reaches the deadline.
	if a := n.do(t, "POST", pointsPath+"/delete?timeout=1", `{`+chunksOfFile+`}`); a.status != 200 && a.status < 500 {
		t.Errorf("%d %s", a.status, a.body)
	}
}

func TestQdrantDeletionCountsAsOneWrite(t *testing.T) {
	n := startNode(t, nil)
	n.result(t, "PUT", "/collections/c", plane)
	n.result(t, "PUT", pointsPath, manyPoints(10, 1))
	const limit = `{"rate_limits":[{"scope":"collection","name":"c","writes_per_second":0.001,"burst":2}]}`
	n.want(t, 200, nil, "PUT", "/v1/cluster/limits", limit)
	n.result(t, "POST", pointsPath+"/delete", `{"filter":{}}`)
	n.result(t, "PUT", pointsPath, manyPoints(1, 1))
	n.wantRefusal(t, 429, "the writes of collection", "PUT", pointsPath, manyPoints(1, 1))
}
