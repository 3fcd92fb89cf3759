package nodes

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// putNote writes a document once, without an idempotency key, and returns an error unless that succeeds.
func putNote(ctx context.Context, n *proctest.Node, id string) error {
	answer, err := n.Do(ctx, http.MethodPut, "/v1/collections/notes/docs/"+id, map[string]string{"content": "A note."})
	if err == nil && answer.Status >= http.StatusMultipleChoices {
		return fmt.Errorf("%s responds with %d %s", n.ID, answer.Status, answer.Body)
	}
	return err
}

// The writers use the followers of the shard that loses its leader, and a node of another shard. None of them retries.
func TestAPlannedStopOfALeaderRefusesNoWrite(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{Args: []string{"--election-timeout", "10s"}})
	c.AddShard("b", 1)
	for range 2 {
		leader := c.LeaderOf(c.Nodes[:3])
		if err := putNote(t.Context(), leader, "first"); err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(t.Context())
		var writers, begun sync.WaitGroup
		for _, n := range c.Others(leader) {
			begun.Add(1)
			writers.Go(func() {
				begin := sync.OnceFunc(begun.Done)
				defer begin()
				for i := 0; ctx.Err() == nil; i++ {
					if err := putNote(t.Context(), n, fmt.Sprint(n.ID, "-", i%20)); err != nil {
						t.Error(err)
						return
					}
					begin()
				}
			})
		}
		begun.Wait()
		leader.Stop()
		stop()
		writers.Wait()
		leader.Start()
		c.WaitReady()
	}
}

// The upload never ends, so it uses up the time for requests.
func TestALeaderHandsOverAfterASlowRequest(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{Args: []string{"--heartbeat-timeout", "5s", "--election-timeout", "5s"}})
	leader := c.Leader()
	upload, err := net.Dial("tcp", leader.HTTPAddr)
	if err != nil {
		t.Fatal(err)
	}
	defer upload.Close()
	_, err = fmt.Fprintf(upload, "PUT /v1/collections/c/docs/d HTTP/1.1\r\nHost: %s\r\nX-Snipdb-Timeout: 60s\r\n"+
		"Content-Type: application/json\r\nContent-Length: 100\r\nExpect: 100-continue\r\n\r\n", leader.HTTPAddr)
	if err == nil {
		_, err = upload.Read(make([]byte, 1)) // the node has begun to read the body
	}
	if err != nil {
		t.Fatal(err)
	}
	leader.Signal(syscall.SIGTERM)
	_ = leader.Wait() // the exit code says that a request was cut off
	if !strings.Contains(leader.Log(), "requests are cut off") {
		t.Fatal("the request hasn't lasted until the deadline")
	}
	next := c.LeaderOf(c.Others(leader))
	if strings.Contains(leader.Log(), "not handed over") || strings.Contains(next.Log(), EarlyElection) {
		t.Error("the others needed an election")
	}
}

// With the tests' timeouts, a voter takes longer to store its vote than an RPC may take, and the whole election takes
// longer than the election timeout.
func TestALeaderIsElectedOnSlowDisks(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	syncs := proctest.NewSyncs(t)
	c := proctest.Start(t, proctest.Options{NodeArgs: func(n *proctest.Node) []string {
		n.Syncs = syncs
		return nil
	}})
	leader := c.Leader()
	syncs.Delay(proctest.Heartbeat * 6 / 10)
	defer syncs.Delay(0)
	leader.Kill()
	follower := c.Others(leader)[0]
	proctest.Eventually(t, "a write succeeds", func() error { return putNote(t.Context(), follower, "d") })
}

// An ordinary write removes its document if that has expired by the write's timestamp, and so does the leader's check.
func TestOneWrongClockDeletesNoDocument(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{Tags: []string{"failpoints"}})
	leader, follower := c.Leader(), c.Followers()[0]
	put := func(id string, lifetime time.Duration) {
		body := map[string]any{"content": "A note.", "expires_at": wire.Time{Time: time.Now().Add(lifetime)}}
		follower.Must(http.StatusCreated, http.MethodPut, "/v1/collections/notes/docs/"+id, body, nil)
	}
	put("untouched", 24*time.Hour)
	put("patched", 24*time.Hour)
	leader.Arm(fmt.Sprintf("clock.offset_ms=set(%d)", (40 * 24 * time.Hour).Milliseconds()))
	proctest.Eventually(t, "the leader corrects its clock", func() error {
		if status, err := leader.Self(); err != nil || status.ClockCorrectionMs == 0 {
			return fmt.Errorf("no correction: %v", err)
		}
		return nil
	})
	follower.Must(http.StatusOK, http.MethodPatch, "/v1/collections/notes/docs/patched", map[string]any{"title": "A"}, nil)

	// The leader still deletes what has really expired. Once it has, it has also looked at the others.
	put("brief", 2*time.Second)
	proctest.Eventually(t, "two documents are left", func() error {
		var notes wire.Collection
		follower.Must(http.StatusOK, http.MethodGet, "/v1/collections/notes?consistency=linearizable", nil, &notes)
		if notes.Documents != 2 {
			return fmt.Errorf("%d documents", notes.Documents)
		}
		return nil
	})
	// A purge deletes what has expired, too.
	leader.Must(http.StatusAccepted, http.MethodPost, "/v1/cluster/purge", wire.PurgeInput{}, nil)
	proctest.Eventually(t, "the purge is done", func() error {
		var purge wire.Purge
		leader.Must(http.StatusOK, http.MethodGet, "/v1/cluster/purge", nil, &purge)
		if purge.Status != wire.PurgeOK {
			return fmt.Errorf("%+v", purge)
		}
		return nil
	})
	follower.Must(http.StatusOK, http.MethodGet, "/v1/collections/notes/docs/untouched", nil, nil)
	follower.Must(http.StatusOK, http.MethodGet, "/v1/collections/notes/docs/patched", nil, nil)
}
