package activity

import (
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// testRecorder runs on the clock of synctest, which starts at a full minute.
type testRecorder struct {
	*Recorder
	logMu sync.Mutex // guards log, which the recorder's timer writes to
	log   strings.Builder
}

func (r *testRecorder) Write(line []byte) (int, error) {
	r.logMu.Lock()
	defer r.logMu.Unlock()
	return r.log.Write(line)
}

func withRecorder(t *testing.T, test func(t *testing.T, r *testRecorder)) {
	synctest.Test(t, func(t *testing.T) {
		r := &testRecorder{}
		log := slog.New(slog.NewTextHandler(r, nil))
		r.Recorder = New(Options{Audit: log, Log: log, Slow: time.Second, Now: time.Now})
		defer r.Close()
		test(t, r)
	})
}

func user(id any) snippet.Owner { return snippet.Owner{Type: "user", ID: fmt.Sprint(id)} }

func (r *testRecorder) begin(id string) *Request {
	return &Request{Recorder: r.Recorder, ID: id, Token: "t", Collection: "c", Start: time.Now()}
}

func (r *testRecorder) serve(owner snippet.Owner, took time.Duration) {
	request := r.begin("r")
	request.Start = request.Start.Add(-took)
	request.For(owner)
	request.End(200, took, 1)
}

func (r *testRecorder) want(t *testing.T, times int, text string) {
	t.Helper()
	synctest.Wait()
	r.logMu.Lock()
	defer r.logMu.Unlock()
	if got := strings.Count(r.log.String(), text); got != times {
		t.Errorf("%q is logged %d times, want %d:\n%.2000s", text, got, times, r.log.String())
	}
}

func TestDeletionsAreSummedForEachMinute(t *testing.T) {
	withRecorder(t, func(t *testing.T, r *testRecorder) {
		deletion := func(index uint64, c Counts) Change {
			return Change{Action: "delete", Owner: user("a"), Counts: c, Index: index}
		}
		time.Sleep(10 * time.Second)
		first := r.begin("first")
		time.Sleep(time.Second)
		r.begin("second").Summed(deletion(8, Counts{Applied: 2}))
		first.Summed(deletion(7, Counts{Applied: 1}))
		r.begin("third").Summed(deletion(0, Counts{Unknown: 4}))
		r.want(t, 0, "\n")
		time.Sleep(49 * time.Second)
		r.want(t, 1, "request_id=first who=t owner=user/a collection=c began=2000-01-01T00:00:10.000Z "+
			"action=delete index=7 count=3 unknown=4\n")

		r.begin("next").Summed(deletion(9, Counts{Applied: 1}))
		r.Close()
		r.want(t, 1, "index=9 count=1\n")
		r.begin("late").Summed(deletion(10, Counts{Applied: 1}))
		r.want(t, 3, "\n")
	})
}

func TestManyOwnersLoseNoDeletion(t *testing.T) {
	withRecorder(t, func(t *testing.T, r *testRecorder) {
		const owners = 3*maxSums + 5
		for i := range owners {
			r.begin("r").Summed(Change{Owner: user(i), Applied: 1})
		}
		r.want(t, 3*maxSums, "count=1\n")
		time.Sleep(time.Minute)
		r.want(t, owners, "count=1\n")
	})
}

func TestSlowLinesAreLimitedFairly(t *testing.T) {
	withRecorder(t, func(t *testing.T, r *testRecorder) {
		r.serve(user("quick"), time.Second)
		for range 500 {
			r.serve(user("loud"), 2*time.Second)
		}
		for i := range 500 {
			r.serve(user(i), 2*time.Second)
		}
		r.want(t, 0, "user/quick")
		r.want(t, maxSlowLinesEach, "user/loud")
		r.want(t, maxSlowLines, "running_ms=2000")
		time.Sleep(time.Minute)
		r.want(t, 1, fmt.Sprintf("count=%d\n", 1000-maxSlowLines))
		r.serve(user("loud"), 2*time.Second)
		r.want(t, maxSlowLinesEach+1, "user/loud")
	})
}

func TestABusyOwnerIsFoundAmongMany(t *testing.T) {
	withRecorder(t, func(t *testing.T, r *testRecorder) {
		for i := range maxSources {
			// The durations differ, because prune would drop all sources of equal weight at once.
			r.serve(user(fmt.Sprint("early", i)), 500*time.Millisecond+time.Duration(i))
		}
		// Between two prunings, this owner's short requests add up to less than any one of the early requests.
		for i := range 20 * maxSources {
			r.serve(user(i), time.Millisecond)
			if i%4 == 0 {
				r.serve(user("busy"), time.Millisecond)
			}
		}
		items := r.Busiest().Items
		if len(r.busy.current.sources) > maxSources || len(items) > maxReported || items[0].Owner != "user/busy" {
			t.Errorf("%d sources, %d items, the first is %+v", len(r.busy.current.sources), len(items), items[0])
		}
		time.Sleep(2*windowLength - time.Second)
		if got := r.Busiest().Items[0]; got != items[0] {
			t.Errorf("in the next window: %+v", got)
		}
		time.Sleep(time.Second)
		if got := r.Busiest(); len(got.Items) > 0 || time.Since(got.Since.Time) != windowLength {
			t.Errorf("after two windows: %+v", got)
		}
	})
}

func TestOnlyTokensInUseNearTheirExpiryAreReported(t *testing.T) {
	withRecorder(t, func(t *testing.T, r *testRecorder) {
		token := func(id string, left time.Duration) *command.Token {
			return &command.Token{Id: id, ExpiresMs: time.Now().Add(left).UnixMilli()}
		}
		tokens := []*command.Token{
			token("unused", time.Hour), {Id: "endless"}, token("far", 30*24*time.Hour),
			token("soon", 48*time.Hour), token("expired", -time.Hour), token("revoked", time.Hour),
		}
		for _, token := range tokens[1:] {
			r.TokenUsed(token, time.Now())
		}
		var got []string
		for _, o := range r.ExpiringTokens(tokens[:5]) {
			got = append(got, o.Subject+": "+o.Error)
		}
		want := "expired: its requests are refused, because it expired at 1999-12-31T23:00:00Z\n" +
			"soon: it is in use, and expires at 2000-01-03T00:00:00Z"
		if strings.Join(got, "\n") != want {
			t.Errorf("%q", got)
		}
		time.Sleep(inUse + time.Second)
		if got := r.ExpiringTokens(tokens); len(got) > 0 {
			t.Errorf("a day after their last use: %v", got)
		}

		tokens = nil
		for i := range maxUsedTokens + 50 {
			tokens = append(tokens, token(fmt.Sprint(i), time.Hour))
			r.TokenUsed(tokens[i], time.Now())
		}
		if got := r.ExpiringTokens(tokens); len(got) != maxReportedTokens+1 || len(r.tokens.lastUsed) > maxUsedTokens {
			t.Errorf("%d tokens are known, and %d reported", len(r.tokens.lastUsed), len(got))
		}
	})
}
