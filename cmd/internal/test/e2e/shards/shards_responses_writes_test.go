package shards

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// This file checks that a request which takes several commands keeps the promises of one. It makes each call as a
// client does, on a cluster that needs one command and on one that needs several, and compares their exports.

// The promises, by the names under which a failure reports them.
const (
	// promiseNotApplied is that not_applied means that nothing has changed.
	promiseNotApplied = "not_applied"
	// promiseDone is that a 2xx without "more" means that all is done.
	promiseDone = "done"
	// promiseReplay is that a replay changes nothing, and says nothing untrue.
	promiseReplay = "replay"
	// promiseResponse is that both clusters give the same response.
	promiseResponse = "response"
)

// comparedCluster is one side of the comparison.
type comparedCluster struct {
	t     *testing.T
	bases []string
	// nodes are the processes at bases, whose failpoints can be armed. They are nil if the cluster has no failpoints.
	nodes  []*proctest.Node
	tokens map[wire.Owner]string

	episode *episode
	// call is the current call, for the messages.
	call *writeCall
	// documents are the lines of the last export.
	documents []string
	// requests counts the requests, which take turns at the nodes.
	requests int
}

// keyedRequest is a request that has got a 2xx, and so may be replayed.
type keyedRequest struct {
	call     *writeCall
	key      string
	response object
	// truth is the response of a cluster that has applied the whole call in one command.
	truth object
}

// callResult is what a client knows after a call.
type callResult struct {
	*proctest.Answer // of the last request
	// response is the last body. Its count is the sum of all requests' counts.
	response object
	// retried is set if a request has been repeated after a failure.
	retried  bool
	answered []keyedRequest
}

// done reports whether the client may take the call for completely done.
func (r *callResult) done() bool {
	failedDocuments, _ := r.response["failed"].(float64)
	return r.Status/100 == 2 && failedDocuments == 0
}

// compareWrites makes at least that many calls on both clusters.
func compareWrites(t *testing.T, random *rand.Rand, calls int, one, two *comparedCluster) {
	var retried, replayed, compared int
	for number, made := 0, 0; made < calls; number++ {
		e := newEpisode(random, number)
		one.begin(e)
		two.begin(e)
		var answered []keyedRequest
		for _, call := range e.calls() {
			made++
			got := compareWrite(call, fmt.Sprint("call", made), one, two)
			answered = append(answered, got.answered...)
			if got.retried {
				retried++
			}
			compared += len(two.documents)
			// The choice doesn't depend on len(answered), so that a seed makes the same calls with any responses.
			if pick := random.Float64(); pick < 0.25 && len(answered) > 0 {
				two.replay(answered[int(4*pick*float64(len(answered)))])
				replayed++
			}
		}
		one.mustSend(http.MethodDelete, e.path(), nil)
		two.mustSend(http.MethodDelete, e.path(), nil)
	}
	if retried == 0 || replayed == 0 || compared == 0 {
		t.Errorf("the test has checked too little: %d retries, %d replays and %d documents", retried, replayed, compared)
	}
}

// compareWrite makes one call on both clusters, and returns its result on two.
func compareWrite(call *writeCall, key string, one, two *comparedCluster) *callResult {
	if call.quotaRoom > 0 {
		return compareNearQuota(call, key, one, two)
	}
	before := two.documents
	got := two.make(call, key)
	// Only two may lack the memory for a batch. No deletion may be refused for that, because it can be divided.
	tooLarge := got.Status == http.StatusRequestEntityTooLarge && call.method != http.MethodDelete
	if tooLarge && slices.Equal(before, two.documents) {
		return got
	}
	want := one.make(call, key)
	two.wantDocuments(promiseDone, one.documents)
	switch {
	case strings.HasSuffix(call.path, "/import"): // its lines have revisions
	case got.retried && want.done():
		two.wantNothingUntrue(got.Status, got.response, want.response)
	case got.Status != want.Status || !reflect.DeepEqual(got.response, want.response):
		two.violated(promiseResponse, "%d %v\nwant %d %v", got.Status, got.response, want.Status, want.response)
	}
	for i := range got.answered {
		got.answered[i].truth = want.response
	}
	return got
}

// compareNearQuota makes a call with a quota that is nearly full. The quota may refuse the one command of one cluster
// and only a later step of the other, so the clusters agree only once the call is repeated without the quota.
func compareNearQuota(call *writeCall, key string, one, two *comparedCluster) *callResult {
	var usage wire.UsageList
	if err := one.mustSend(http.MethodGet, one.episode.path()+"/usage", nil).JSON(&usage); err != nil {
		one.t.Fatal(err)
	}
	var fullest int
	for _, owner := range usage.Items {
		fullest = max(fullest, int(owner.Bytes))
	}
	two.mustSend(http.MethodPut, two.episode.path(), object{"quota": object{"bytes": fullest + call.quotaRoom}})
	got := two.make(call, key)
	two.mustSend(http.MethodPut, two.episode.path(), object{"quota": object{}})
	again := *call
	again.fault = ""
	one.make(&again, key)
	if !got.done() {
		two.make(&again, key+" again")
	}
	two.call = call
	two.wantDocuments(promiseDone, one.documents)
	return &callResult{retried: got.retried}
}

// begin creates the collection of an episode.
func (c *comparedCluster) begin(e *episode) {
	c.episode = e
	c.documents = nil
	c.mustSend(http.MethodPut, e.path(), e.settings())
}

// make makes a call: it sends a further request while the response says "more".
func (c *comparedCluster) make(call *writeCall, key string) *callResult {
	c.call = call
	result := &callResult{}
	var count float64
	for part := range 200 {
		requestKey := ""
		if call.keyed {
			requestKey = strings.ReplaceAll(fmt.Sprint(key, ".", part), " ", "-")
		}
		answer, retried := c.request(call, requestKey)
		result.Answer = answer
		result.response = responseOf(answer)
		result.retried = result.retried || retried
		if answer.Status/100 != 2 {
			return result
		}
		if call.keyed {
			result.answered = append(result.answered, keyedRequest{call: call, key: requestKey, response: responseOf(answer)})
		}
		if call.counted == "" {
			return result
		}
		count += result.response[call.counted].(float64)
		if result.response["more"] == false {
			result.response[call.counted] = count
			return result
		}
	}
	c.violated(promiseDone, `the response always says "more"`)
	return nil
}

// request repeats a request with the same key until its response is final. The first attempt has the call's fault.
func (c *comparedCluster) request(call *writeCall, key string) (_ *proctest.Answer, retried bool) {
	// unchanged are the documents that the client may expect after not_applied.
	unchanged := c.documents
	for attempt := 0; ; attempt++ {
		hasFault := attempt == 0 && call.fault != "" && c.nodes != nil
		answer := c.attempt(call, key, hasFault)
		c.export()
		if saysNotApplied(call, answer) && !slices.Equal(unchanged, c.documents) {
			c.violated(promiseNotApplied, "attempt %d got %d %s\n%s",
				attempt, answer.Status, answer.Body, difference(c.documents, unchanged))
		}
		if answer.Status < 500 {
			return answer, attempt > 0
		}
		if attempt == 10 {
			c.violated(promiseResponse, "the request always fails: %d %s", answer.Status, answer.Body)
		}
		// After an outage, only the client knows that an attempt may have changed documents, and it reports the outcome
		// unknown. Without an outage, the final response must speak for all attempts.
		if hasFault {
			unchanged = c.documents
		}
	}
}

// attempt sends one attempt of a request to the next node.
func (c *comparedCluster) attempt(call *writeCall, key string, hasFault bool) *proctest.Answer {
	c.requests++
	at := c.requests % len(c.bases)
	if hasFault {
		c.nodes[at].Arm(call.fault)
		defer c.nodes[at].Arm("")
	}
	var header []string
	if key != "" {
		header = append(header, wire.HeaderIdempotencyKey, key)
	}
	if _, isLines := call.body.([]byte); isLines {
		header = append(header, "Content-Type", wire.TypeNDJSON)
	}
	answer, err := sendTo(c.t, c.bases[at], c.tokens[call.as], call.shardRequest, header...)
	if err != nil {
		c.t.Fatalf("%v: %v", call, err)
	}
	return answer
}

// saysNotApplied reports whether a response tells the client that nothing has changed.
func saysNotApplied(call *writeCall, a *proctest.Answer) bool {
	if a.Status/100 == 2 {
		return false
	}
	if !call.isQdrant() {
		return a.Problem().Outcome == contract.OutcomeNotApplied
	}
	// Qdrant's errors have no outcome. As in Qdrant, a missing point is reported after the others have been changed.
	mayHaveChanged := a.Status == http.StatusGatewayTimeout || a.Status == http.StatusNotFound
	return !mayHaveChanged && !bytes.Contains(a.Body, []byte("only a part of the points is written"))
}

// replay sends a request again, after any number of later writes.
func (c *comparedCluster) replay(r keyedRequest) {
	c.call = r.call
	before := c.documents
	answer := c.attempt(r.call, r.key, false)
	c.export()
	if !slices.Equal(before, c.documents) {
		c.violated(promiseReplay, "the replay has changed documents\n%s", difference(c.documents, before))
	}
	got := responseOf(answer)
	if r.call.counted != "" && !reflect.DeepEqual(got, r.response) {
		c.violated(promiseReplay, "the replay says %v, and the first response said %v", got, r.response)
	}
	c.wantNothingUntrue(answer.Status, got, r.truth)
}

// wantNothingUntrue checks the response to a repeated request. It may count and list too little, but nothing more.
func (c *comparedCluster) wantNothingUntrue(status int, got, truth object) {
	untrue := status/100 != 2
	for _, name := range []string{"id", "ids", "documents", "failed", "stale"} {
		untrue = untrue || !reflect.DeepEqual(got[name], truth[name])
	}
	for _, name := range []string{"deleted", "updated", "former_versions"} {
		count, _ := got[name].(float64)
		most, _ := truth[name].(float64)
		untrue = untrue || count > most
	}
	for _, name := range []string{"forgotten", "kept"} {
		listed, _ := got[name].([]any)
		all, _ := truth[name].([]any)
		untrue = untrue || slices.ContainsFunc(listed, func(id any) bool { return !slices.Contains(all, id) })
	}
	if untrue {
		c.violated(promiseReplay, "%d %v\nthe truth is %v", status, got, truth)
	}
}

// mustSend sends a request as the administrator, and expects a 2xx.
func (c *comparedCluster) mustSend(method, path string, body any) *proctest.Answer {
	answer, err := sendTo(c.t, c.bases[0], c.tokens[wire.Owner{}], shardRequest{method, path, body})
	if err != nil {
		c.t.Fatalf("%s %s: %v", method, path, err)
	}
	if answer.Status/100 != 2 {
		c.t.Fatalf("%s %s: %d %s", method, path, answer.Status, answer.Body)
	}
	return answer
}

// fileSum matches a part of _import that only one document of a file needs. After a retry, that may be another one.
var fileSum = regexp.MustCompile(`"sum":"[\w-]+",`)

// export reads the documents of the episode's collection.
func (c *comparedCluster) export() {
	c.documents = nil
	answer := c.mustSend(http.MethodGet, c.episode.path()+"/export?consistency=linearizable", nil)
	for line := range strings.Lines(string(answer.Body)) {
		if strings.HasPrefix(line, `{"id":`) {
			c.documents = append(c.documents, fileSum.ReplaceAllString(line, ""))
		}
	}
}

// wantDocuments compares the last export with another cluster's.
func (c *comparedCluster) wantDocuments(promise string, other []string) {
	if diff := difference(portableLines(c.documents), portableLines(other)); diff != "" {
		c.violated(promise, "the documents differ\n%s", diff)
	}
}

// violated ends the test, because later calls would only find the same difference again.
func (c *comparedCluster) violated(promise, format string, args ...any) {
	c.t.Fatalf("violation %s: %s\nthe call: %v", promise, fmt.Sprintf(format, args...), c.call)
}

// difference returns the lines that only one of two exports has, or "".
func difference(got, want []string) string {
	var diff strings.Builder
	for _, line := range got {
		if !slices.Contains(want, line) {
			diff.WriteString("+ " + line)
		}
	}
	for _, line := range want {
		if !slices.Contains(got, line) {
			diff.WriteString("- " + line)
		}
	}
	if diff.Len() == 0 && len(got) != len(want) {
		return "an export has a line twice"
	}
	return diff.String()
}

var (
	revisionField = regexp.MustCompile(`"revision":\d+`)
	// timeValue matches a time as text, and in milliseconds.
	timeValue = regexp.MustCompile(`\d{4}-\d\d-\d\dT[\d:.]+Z|\b\d{13}\b`)
)

// portable removes from JSON what each cluster chooses for itself. It rounds times to whole days from now, so that
// lifetimes are still compared.
func portable(text string) string {
	text = revisionField.ReplaceAllString(text, `"revision":0`)
	return timeValue.ReplaceAllStringFunc(text, func(value string) string {
		at, _ := time.Parse(time.RFC3339, value)
		if ms, err := strconv.ParseInt(value, 10, 64); err == nil {
			at = time.UnixMilli(ms)
		}
		return strconv.Itoa(int(math.Round(time.Until(at).Hours() / 24)))
	})
}

func portableLines(lines []string) (out []string) {
	for _, line := range lines {
		out = append(out, portable(line))
	}
	return out
}

// responseOf returns the portable part of a response. Similar facts are left out, because their order depends on times.
func responseOf(a *proctest.Answer) object {
	body := ComparableBody(&proctest.Answer{Body: []byte(portable(string(a.Body)))})
	response, _ := Without(body, "time", "operation_id", "similar").(object)
	return response
}
