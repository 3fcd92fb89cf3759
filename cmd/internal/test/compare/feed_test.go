package compare

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

const (
	feedConsumers = 1000
	feedWrites    = 200
	idleTime      = 10 * time.Second
)

// BenchmarkWaitingConsumers is `make bench-feed`. A thousand consumers, each of another owner, wait at a follower. It
// reports the CPU time of all idle nodes without and with them, and the time from the response to a write until its
// consumer has the change. With two shards, half of the owners are in the other shard.
func BenchmarkWaitingConsumers(b *testing.B) {
	if os.Getenv("SNIPDB_COMPARE_FEED") == "" {
		b.Skip("make bench-feed runs it")
	}
	for _, shards := range []int{1, 2} {
		b.Run(fmt.Sprint("shards=", shards), func(b *testing.B) { measureFeed(b, shards) })
	}
}

func measureFeed(b *testing.B, shards int) {
	c := proctest.Start(b, proctest.Options{})
	leader, follower := c.Leader(), c.Followers()[0]
	if shards > 1 {
		c.AddShard("b", 3)
	}
	proctest.Eventually(b, "the collection exists", func() error { // once the cluster has raised its format level
		a, err := leader.Do(b.Context(), http.MethodPut, "/v1/collections/feed", wire.CollectionInput{})
		if err == nil {
			a, err = follower.Do(b.Context(), http.MethodGet, "/v1/collections/feed/changes", nil)
		}
		if err == nil && a.Status != http.StatusOK {
			err = fmt.Errorf("status %d: %s", a.Status, a.Body)
		}
		return err
	})
	var pids []int
	for _, n := range c.Nodes {
		pids = append(pids, n.Pid())
	}
	idleCPU := func() float64 {
		before := proctest.CPUTime(b, pids...)
		time.Sleep(idleTime)
		return float64((proctest.CPUTime(b, pids...) - before).Milliseconds()) / idleTime.Seconds()
	}
	b.ReportMetric(idleCPU(), "idle-cpu-ms/s")

	ctx, stop := context.WithCancel(b.Context())
	var started, running sync.WaitGroup
	defer running.Wait()
	defer stop()
	arrived := make(chan time.Time, feedWrites)
	for owner := range feedConsumers {
		started.Add(1)
		running.Go(func() {
			url := fmt.Sprint(follower.URL, "/v1/collections/feed/changes?owner_type=agent&owner_id=", owner)
			if err := consume(ctx, url, sync.OnceFunc(started.Done), arrived); ctx.Err() == nil {
				b.Error(err)
			}
		})
		started.Wait()
	}
	time.Sleep(time.Second) // for the last one to begin its wait
	b.ReportMetric(idleCPU(), "waiting-cpu-ms/s")

	var delays []time.Duration
	for i := range feedWrites {
		in := map[string]any{"owner": wire.Owner{Type: "agent", ID: fmt.Sprint(i)}, "content": "a change"}
		leader.Must(http.StatusCreated, http.MethodPut, fmt.Sprint("/v1/collections/feed/docs/d", i), in, nil)
		written := time.Now()
		select {
		case at := <-arrived:
			delays = append(delays, at.Sub(written))
		case <-time.After(proctest.Timeout):
			b.Fatalf("consumer %d doesn't get its change", i)
		}
	}
	slices.Sort(delays)
	b.ReportMetric(delays[len(delays)/2].Seconds()*1000, "p50-ms")
	b.ReportMetric(delays[len(delays)*99/100].Seconds()*1000, "p99-ms")
	b.ReportMetric(0, "ns/op") // hides it
}

// consume follows a feed until ctx ends or a request fails, and reports when each change arrives. It calls started
// after the first response.
func consume(ctx context.Context, url string, started func(), arrived chan<- time.Time) error {
	defer started()
	client := &http.Client{Transport: &http.Transport{}}
	defer client.CloseIdleConnections()
	for query := ""; ; started() {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, url+query, nil)
		if err != nil {
			return err
		}
		response, err := client.Do(request)
		if err != nil {
			return err
		}
		var page wire.ChangeList
		err = json.NewDecoder(response.Body).Decode(&page)
		if _ = response.Body.Close(); err != nil || response.StatusCode != http.StatusOK {
			return fmt.Errorf("status %d, %v", response.StatusCode, err)
		}
		for range page.Changes {
			arrived <- time.Now()
		}
		query = "&max_wait=1m&cursor=" + page.Cursor
	}
}
