package shards

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage"
)

// shardRequest is a request that a test sends to different clusters.
type shardRequest struct {
	method, path string
	body         any
}

// Small thresholds hide each other: a request that finds few documents is never divided, for example. So each profile
// lowers only some of those that decide about steps. All of them lower the sizes of batches.
const (
	smallBatches = "upload.batch_documents=set(3),facts.batch_operations=set(2),batch.result_bytes=set(100)," +
		"staging.above_bytes=set(700)"
	smallSteps = smallBatches + ",step.work_ns=set(250000),qdrant.batch_points=set(12)"
)

// writeProfiles have the thresholds of the two shards, as rules of package failpoint.
var writeProfiles = []struct {
	name, thresholds string
	// sameLimits is set if every response is the same as with the real thresholds.
	sameLimits bool
}{
	{name: "small steps", thresholds: smallSteps, sameLimits: true},
	{name: "no time for a second step", thresholds: smallSteps + ",step.margin_ns=set(3600000000000)"},
	{name: "few found documents", thresholds: smallBatches + ",found.documents=set(4),qdrant.batch_points=set(5)"},
	{name: "little memory", thresholds: smallBatches + ",entry.memory_bytes=set(150000),qdrant.batch_points=set(3)"},
}

// The same requests get the same responses from two shards, at any node, as from a cluster without shards. The two
// shards have small thresholds, so they need several commands for many requests, and some of those commands fail.
//
// SHARDS_SEED chooses other requests, and SHARDS_CALLS how many writes each profile gets.
func TestTwoShardsRespondLikeOne(t *testing.T) {
	t.Parallel()
	seed, seedErr := strconv.ParseUint(cmp.Or(os.Getenv("SHARDS_SEED"), "1"), 10, 64)
	calls, callsErr := strconv.Atoi(cmp.Or(os.Getenv("SHARDS_CALLS"), "400"))
	if err := errors.Join(seedErr, callsErr); err != nil {
		t.Fatal(err)
	}
	for i, profile := range writeProfiles {
		t.Run(profile.name, func(t *testing.T) {
			t.Logf("SHARDS_SEED=%d", seed)
			random := rand.New(rand.NewPCG(seed, 2+uint64(i)))
			one := &comparedCluster{t: t, bases: proctest.URLs(proctest.Start(t, proctest.Options{Nodes: 1}).Nodes)}
			two := startComparedShards(t, profile.thresholds)
			if profile.sameLimits {
				compareResponses(t, random, one.bases[0], two.bases)
			}
			one.createTokens()
			two.createTokens()
			compareWrites(t, random, calls, one, two)
		})
	}
}

// startComparedShards starts two shards of one node each, with these rules of package failpoint.
func startComparedShards(t *testing.T, thresholds string) *comparedCluster {
	c := proctest.Start(t, proctest.Options{
		Nodes:   1,
		Tags:    []string{"failpoints"},
		NodeEnv: func(*proctest.Node) []string { return []string{"SNIPDB_FAILPOINTS=" + thresholds} },
	})
	nodes := append([]*proctest.Node{c.Nodes[0]}, c.AddShard("b", 1)...)
	for _, n := range nodes {
		proctest.Eventually(t, "the newest format level", func() error {
			status, err := n.Status()
			if err == nil && status.FormatLevel != storage.NewestLevel {
				return ErrNotYet
			}
			return err
		})
	}
	return &comparedCluster{t: t, bases: proctest.URLs(nodes), nodes: nodes}
}

// compareResponses sends random reads and writes to both clusters, and compares the whole responses.
func compareResponses(t *testing.T, random *rand.Rand, one string, two []string) {
	for _, base := range []string{one, two[1]} {
		nodetest.Request(t, http.MethodPut, base+ownedCollection, `{"ids":"per_owner"}`)
	}
	for i, wrong := 0, 0; i < 500 && wrong < 5; i++ {
		r, node := randomRequest(random), random.IntN(2)
		if i%3 == 0 {
			r = withIDsPerOwner(r, random)
		}
		want, err := sendTo(t, one, "", r)
		if err != nil {
			t.Fatal(err)
		}
		got, err := sendTo(t, two[node], "", r)
		if err != nil {
			t.Fatal(err)
		}
		if got.Status != want.Status || !reflect.DeepEqual(ComparableBody(got), ComparableBody(want)) {
			wrong++
			t.Errorf("request %d at shard %d: %s %s %v\ntwo shards: %d %.2000s\none shard:  %d %.2000s",
				i, node, r.method, r.path, r.body, got.Status, got.Body, want.Status, want.Body)
		}
	}
}

// createTokens creates an administrator's token, and one for each of the comparedOwners.
func (c *comparedCluster) createTokens() {
	create := func(base, with string, token map[string]any) string {
		response, err := sendTo(c.t, base, with, shardRequest{http.MethodPost, "/v1/tokens", token})
		var made wire.Token
		if err != nil || response.Status != http.StatusCreated || response.JSON(&made) != nil {
			c.t.Fatalf("%v, %+v", err, response)
		}
		return made.Token
	}
	admin := create(c.bases[len(c.bases)-1], "", map[string]any{"role": "admin"})
	// As soon as a token is created at one node, all nodes accept it and require a token.
	for i := range 20 {
		r := shardRequest{http.MethodPut, fmt.Sprintf("%s/t%d", Docs, i), map[string]any{"content": "x"}}
		for token, want := range map[string]int{admin: http.StatusCreated, "": http.StatusUnauthorized} {
			if response, err := sendTo(c.t, c.bases[i%len(c.bases)], token, r); err != nil || response.Status != want {
				c.t.Fatalf("%v, %+v, want status %d", err, response, want)
			}
		}
	}
	c.tokens = map[wire.Owner]string{{}: admin}
	for _, owner := range comparedOwners {
		c.tokens[owner] = create(c.bases[0], admin, map[string]any{"role": "write", "owner": owner})
	}
}

// startShard starts a node in this process, and returns its address.
func startShard(t *testing.T, log io.Writer, id string, args ...string) (base string) {
	t.Helper()
	config, _, err := nodetest.LoadConfig(t, "", nil, append([]string{"--node-id", id, "--data-dir", t.TempDir(),
		"--http-addr", "127.0.0.1:0", "--raft-addr", "127.0.0.1:0", "--profile", "small", "--log-level", "info"}, args...)...)
	if err != nil {
		t.Fatal(err)
	}
	base, stop := nodetest.Start(t, config, log)
	t.Cleanup(func() {
		if err := stop(); err != nil {
			t.Error(err)
		}
	})
	return base
}

// sendTo sends a request. A body of bytes is sent as it is, and any other as JSON. header has names and values in turn.
func sendTo(t *testing.T, base, token string, r shardRequest, header ...string) (*proctest.Answer, error) {
	t.Helper()
	body, isBytes := r.body.([]byte)
	if !isBytes && r.body != nil {
		encoded, err := json.Marshal(r.body)
		if err != nil {
			return nil, err
		}
		body = encoded
	}
	request, err := http.NewRequestWithContext(t.Context(), r.method, base+r.path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", wire.TypeJSON)
	request.Header.Set(wire.HeaderTimeout, "30s")
	if token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	for pair := range slices.Chunk(header, 2) {
		request.Header.Set(pair[0], pair[1])
	}
	raw, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer raw.Body.Close()
	content, err := io.ReadAll(raw.Body)
	return &proctest.Answer{Status: raw.StatusCode, Header: raw.Header, Body: content}, err
}

func randomRequest(random *rand.Rand) shardRequest {
	id, owner := random.IntN(30), random.IntN(4)
	path := fmt.Sprintf("%s/d%d", Docs, id)
	text := fmt.Sprintf("text number%d of word%d", random.IntN(50), random.IntN(5))
	mine := fmt.Sprintf("owner_type=agent&owner_id=a%d", owner)
	doc := map[string]any{"content": text, "metadata": map[string]any{"n": random.IntN(3)}}
	if owner > 0 {
		doc["owner"] = wire.Owner{Type: "agent", ID: fmt.Sprint("a", owner)}
	}
	const collection = "/v1/collections/e2e"
	switch random.IntN(17) {
	default:
		return shardRequest{http.MethodPut, path, doc}
	case 0:
		return shardRequest{http.MethodPatch, path, map[string]any{"title": text}}
	case 1:
		return shardRequest{http.MethodDelete, path, nil}
	case 2, 3:
		return shardRequest{http.MethodGet, path, nil}
	case 4:
		return shardRequest{http.MethodGet, Docs + "?limit=1000&with_snippets=true", nil}
	case 5:
		return shardRequest{http.MethodGet, Docs + "?limit=1000&" + mine, nil}
	case 6:
		return shardRequest{http.MethodGet, Docs + "?id=d1&id=d2&id=d3&id=d4", nil}
	case 7:
		return shardRequest{http.MethodGet, collection + "/count?group_by=n", nil}
	case 8:
		return shardRequest{http.MethodPost, collection + "/search", map[string]any{"text": text, "limit": 20}}
	case 9:
		return shardRequest{http.MethodPost, collection + "/search", map[string]any{
			"text": text, "owners": []wire.Owner{{Type: "agent", ID: "a1"}},
		}}
	case 10:
		return shardRequest{http.MethodDelete, Docs + "?metadata.n=2&" + mine, nil}
	case 11:
		return shardRequest{http.MethodPost, collection + "/batch", map[string]any{"operations": []any{
			map[string]any{"op": "put_doc", "id": fmt.Sprint("d", id), "doc": doc},
			map[string]any{"op": "delete_doc", "id": fmt.Sprint("d", (id+1)%30), "missing_ok": true},
		}}}
	case 13:
		return shardRequest{http.MethodPost, collection + "/batch", map[string]any{"operations": []any{
			map[string]any{"op": "delete_doc", "id": fmt.Sprint("d", id), "missing_ok": true},
			map[string]any{"op": "put_doc", "id": fmt.Sprint("d", id), "doc": doc},
			map[string]any{"op": "delete_owner", "owner": wire.Owner{Type: "agent", ID: fmt.Sprint("a", random.IntN(12))}},
		}}}
	case 12:
		return shardRequest{http.MethodGet, collection, nil}
	}
}

const ownedCollection = "/v1/collections/owned"

// withIDsPerOwner turns a request into one for a collection with ids per owner.
func withIDsPerOwner(r shardRequest, random *rand.Rand) shardRequest {
	r.path = strings.Replace(r.path, "/v1/collections/e2e", ownedCollection, 1)
	owner := fmt.Sprintf("owner_type=agent&owner_id=a%d", 1+random.IntN(3))
	switch {
	case strings.Contains(r.path, "/docs/"):
		r.path = fmt.Sprintf("%s/docs/d%d", ownedCollection, 1+random.IntN(4)) // so that owners share ids
		if r.method != http.MethodPut && random.IntN(4) > 0 {
			r.path += "?" + owner
		}
	case strings.Contains(r.path, "?id=") && random.IntN(2) == 0:
		r.method, r.path = []string{http.MethodGet, http.MethodDelete}[random.IntN(2)], r.path+"&"+owner
	case strings.HasSuffix(r.path, "/search") && random.IntN(2) == 0:
		r.body.(map[string]any)["ids"] = []string{"d1", "d2"}
	}
	return r
}

// The leaders of both shards stop while clients write at the other nodes. No acknowledged write is lost.
func TestALeaderOfAShardStops(t *testing.T) {
	BuildPrograms(t)
	var urls []string
	for range 6 {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		urls = append(urls, "http://"+l.Addr().String())
		_ = l.Close()
	}
	log := &LockedBuffer{}
	stops := map[string]func(){}
	for i, url := range urls {
		shard, join := "default", urls[:3]
		if i >= 3 {
			shard, join = "b", urls
		}
		config, _, err := nodetest.LoadConfig(t, "", nil, "--node-id", fmt.Sprint("n", i), "--data-dir", t.TempDir(),
			"--shard", shard, "--http-addr", strings.TrimPrefix(url, "http://"), "--raft-addr", "127.0.0.1:0",
			"--profile", "small", "--bootstrap-expect", "3", "--join", strings.Join(join, ","),
			"--heartbeat-timeout", proctest.Heartbeat.String(), "--election-timeout", proctest.Election.String())
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(context.Background())
		ended := make(chan error, 1)
		go func() { ended <- nodetest.Run(ctx, config, log) }()
		stops[url] = sync.OnceFunc(func() {
			cancel()
			if err := <-ended; err != nil {
				t.Errorf("%s: %v", url, err)
			}
		})
		t.Cleanup(stops[url])
	}
	leaders := make([]string, 2)
	proctest.Eventually(t, "both shards are there", func() error {
		log.Mu.Lock()
		entered := strings.Contains(log.String(), "all documents have moved")
		log.Mu.Unlock()
		for i, url := range urls {
			response, err := sendTo(t, url, "", shardRequest{http.MethodGet, "/readyz", nil})
			if err != nil || response.Status != http.StatusOK || !entered {
				return errors.Join(ErrNotYet, err)
			}
			var ready wire.Ready
			if err := response.JSON(&ready); err == nil && ready.Role == "leader" {
				leaders[i/3] = url
			}
		}
		if slices.Contains(leaders, "") {
			return ErrNotYet
		}
		return nil
	})
	left := slices.DeleteFunc(slices.Clone(urls), func(url string) bool { return slices.Contains(leaders, url) })
	const count = 300
	var written atomic.Int64
	path := func(i int) string { return fmt.Sprintf("%s/k%d", Docs, i) }
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		_ = proctest.Until(proctest.Timeout, func() error {
			if written.Load() < count/10 {
				return ErrNotYet
			}
			return nil
		})
		stops[leaders[0]]()
		stops[leaders[1]]()
	}()
	proctest.InParallel(t, 8, count, func(i int) error {
		body := map[string]any{"content": "x", "owner": wire.Owner{Type: "agent", ID: fmt.Sprint("a", i%20)}}
		return proctest.Until(proctest.Timeout, func() error {
			response, err := sendTo(t, left[i%len(left)], "", shardRequest{http.MethodPut, path(i), body})
			if err == nil && response.Status/100 != 2 {
				err = fmt.Errorf("%s: status %d: %.300s", path(i), response.Status, response.Body)
			}
			if err == nil {
				written.Add(1)
			}
			return err
		})
	})
	<-stopped
	proctest.InParallel(t, 8, count, func(i int) error {
		r := shardRequest{http.MethodGet, path(i) + "?consistency=linearizable", nil}
		response, err := sendTo(t, left[(i+1)%len(left)], "", r)
		if err == nil && response.Status != http.StatusOK {
			err = fmt.Errorf("%s: status %d: %.300s", path(i), response.Status, response.Body)
		}
		return err
	})
}
