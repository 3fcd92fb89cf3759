package embedder

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

// memory is a node that leads, with collections in memory.
type memory struct {
	mu      sync.Mutex
	applied uint64
	colls   []*memoryCollection
	read    uint64 // how many numbers WithoutVector was asked for
	// rowsRead counts the collections that were read. ChangedCollections knows nothing up to the index forgotten.
	rowsRead  int
	forgotten uint64
}

type memoryCollection struct {
	snippet.Collection
	title string // of all its documents
	// texts are by number; "" if deleted. What stands before ":" or ">" is the owner. ">" cuts it from the text.
	texts   []string
	vectors map[uint64][]byte
	// changedAt is the index of its last write.
	changedAt uint64
	deleted   bool
}

func (n *memory) Leader() contract.LeaderInfo { return contract.LeaderInfo{Self: true, Term: 1} }

func (n *memory) AppliedPosition() (index, term uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.applied, 1
}

func (n *memory) State(context.Context) (State, error) { return n, nil }

func (n *memory) Close() {}

// The node is alone, has no outdated or waiting vectors, and keeps no documents. It is polled.

func (*memory) WaitApplied(context.Context, uint64) error                          { return nil }
func (*memory) HasOtherShards() bool                                               { return false }
func (*memory) IsDefaultShard() bool                                               { return true }
func (*memory) ModelInOtherShards(context.Context, string) (string, error)         { return "", nil }
func (*memory) CheckOtherShards(context.Context, string, func(string) error) error { return nil }

func (*memory) NodeID() string                      { return "n1" }
func (*memory) Members() []contract.Member          { return nil }
func (*memory) AnsweringMembers() []contract.Member { return nil }

func (*memory) CallEmbed(context.Context, contract.Member, []byte) ([]byte, error) {
	return nil, errors.ErrUnsupported
}

func (*memory) CollectionInShards(context.Context, string) ([]*snippet.Collection, error) {
	return nil, nil
}

func (*memory) ProposeInAllShards(context.Context, *command.Mutation) (*command.Result, error) {
	return nil, errors.ErrUnsupported
}

func (*memory) ReadCollection(context.Context, string, bool, func(snippet.Reader, *snippet.Collection) error) error {
	return nil
}

func (*memory) WithWaitingVector(
	context.Context, *snippet.Collection, uint64, uint64, func(snippet.NumberedText, snippet.Vector),
) error {
	return nil
}

func (*memory) FindSnippets(
	context.Context, uint32, uint64, uint64, func(string, []byte) bool, func(*snippet.Document, *snippet.Snippet),
) error {
	return nil
}

func (n *memory) Collections(string, int) (list []snippet.Collection, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, c := range n.colls {
		if !c.deleted {
			list = append(list, *n.row(c))
		}
	}
	return list, nil
}

func (n *memory) Collection(name string) (*snippet.Collection, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, c := range n.colls {
		if c.Name == name && !c.deleted {
			return n.row(c), nil
		}
	}
	return nil, nil
}

// row returns a collection with its present counts. n.mu must be held.
func (n *memory) row(c *memoryCollection) *snippet.Collection {
	n.rowsRead++
	now := c.Collection
	now.NextSnippet = uint64(len(c.texts))
	now.Embedded = uint64(len(c.vectors))
	for _, text := range c.texts {
		if text != "" {
			now.Snippets++
		}
	}
	return &now
}

func (n *memory) ChangedCollections(since uint64) (names []string, next uint64, known bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if since <= n.forgotten {
		return nil, n.applied, false
	}
	for _, c := range n.colls {
		if c.changedAt > since {
			names = append(names, c.Name)
		}
	}
	return names, n.applied, true
}

// write counts a write to a collection, and returns the collection. n.mu must be held.
func (n *memory) write(coll int) *memoryCollection {
	n.applied++
	n.colls[coll].changedAt = n.applied
	return n.colls[coll]
}

func (n *memory) WithoutVector(
	_ context.Context, coll *snippet.Collection, from, to uint64,
) (list []snippet.NumberedText, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	c := n.colls[coll.ID]
	n.read += to - from
	for number := from; number < to; number++ {
		if text := c.texts[number]; text != "" && c.vectors[number] == nil {
			document := fmt.Sprintf("d%d", number)
			found := snippet.NumberedText{Number: number, Document: document, Title: c.title, Content: text}
			if owner, _, ok := strings.Cut(text, ":"); ok {
				found.Owner = snippet.Owner{Type: "user", ID: owner}
			}
			if owner, content, ok := strings.Cut(text, ">"); ok {
				found.Owner, found.Content = snippet.Owner{Type: "user", ID: owner}, content
			}
			list = append(list, found)
		}
	}
	return list, nil
}

func (n *memory) Propose(_ context.Context, c *command.Command) (*command.Result, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	set := c.GetMutation().GetSetVectors()
	coll := n.write(int(set.GetCollectionId()))
	coll.CheckedBelow = max(coll.CheckedBelow, set.GetCheckedBelow())
	r := &command.Result{Outcome: command.Outcome_UPDATED}
	for _, v := range set.GetVectors() {
		if coll.texts[v.GetNumber()] != "" && coll.vectors[v.GetNumber()] == nil {
			coll.vectors[v.GetNumber()] = v.GetVector()
			r.Updated++
		}
	}
	return r, nil
}

// add writes texts to a collection, which it creates if necessary.
func (n *memory) add(coll int, texts ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if coll == len(n.colls) {
		c := snippet.Collection{ID: uint32(coll), Name: fmt.Sprintf("c%d", coll), Embedder: "e"}
		n.colls = append(n.colls, &memoryCollection{Collection: c, vectors: map[uint64][]byte{}})
	}
	c := n.write(coll)
	c.texts = append(c.texts, texts...)
}

func (n *memory) remove(coll int, number uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.write(coll).texts[number] = ""
}

// embedded returns how many texts of a collection have a vector.
func (n *memory) embedded(coll int) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.colls[coll].vectors)
}

// fakeModel returns a vector for each text, unless fault writes its own response and returns true. It is called
// without a network, so that synctest's clock applies.
type fakeModel struct {
	fault func(texts []string, w http.ResponseWriter) bool

	mu         sync.Mutex
	calls      []time.Time
	calledWith map[string]int // how often, by text
}

func (m *fakeModel) RoundTrip(r *http.Request) (response *http.Response, err error) {
	defer func() {
		if recover() != nil {
			err = io.ErrUnexpectedEOF // as from net/http's server
		}
	}()
	var in embeddingsRequest
	if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
		return nil, err
	}
	m.mu.Lock()
	m.calls = append(m.calls, time.Now())
	for _, text := range in.Input {
		m.calledWith[text]++
	}
	m.mu.Unlock()
	w := httptest.NewRecorder()
	if m.fault == nil || !m.fault(in.Input, w) {
		data := []map[string]any{}
		for range in.Input {
			data = append(data, map[string]any{"embedding": []int{1, 2}})
		}
		_ = json.NewEncoder(w).Encode(map[string]any{"data": data})
	}
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	return w.Result(), nil
}

func (m *fakeModel) times() []time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.calls)
}

func (m *fakeModel) count(text string) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.calledWith[text]
}

func refuse(w http.ResponseWriter, code int, message string) bool {
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(map[string]string{"error": message})
	return true
}

// embedding starts an embedder for the node, until the test ends.
func embedding(t *testing.T, n *memory, m *fakeModel, options Options) (e *Embedders, log *bytes.Buffer) {
	t.Helper()
	log, m.calledWith = &bytes.Buffer{}, map[string]int{}
	options.URL, options.Model, options.Dimensions = "http://model/v1/embeddings", "m", 2
	e = newEmbedders(n, map[string]Options{"e": options}, slog.New(slog.NewTextHandler(log, nil)), nil)
	e.models["e"].client.Transport = m
	e.start()
	t.Cleanup(e.Close)
	return e, log
}

// Servers report a text that they can't embed with all kinds of statuses, and fail the whole call because of it. All
// other texts must get their vectors promptly, and the bad text must be retried only rarely.
func TestTextsThatAModelRefuses(t *testing.T) {
	testenv.Long(t)
	long := strings.Repeat("long ", 700)
	for _, row := range []struct {
		name  string
		bad   string
		fault func(w http.ResponseWriter) bool
		short int // longer texts are bad, too
	}{
		{"400", "bad", func(w http.ResponseWriter) bool { return refuse(w, 400, "no") }, 9999},
		{"500", "bad", func(w http.ResponseWriter) bool { return refuse(w, 500, "unsupported value: NaN") }, 9999},
		{"424", "bad", func(w http.ResponseWriter) bool { return refuse(w, 424, "inference failed") }, 9999},
		{"502", "bad", func(w http.ResponseWriter) bool { return refuse(w, 502, "") }, 9999},
		{"no connection", "bad", func(http.ResponseWriter) bool { panic(http.ErrAbortHandler) }, 9999},
		{"no JSON", "bad", func(w http.ResponseWriter) bool {
			_, _ = w.Write([]byte(`{"data":[{"embedding":[NaN,NaN]}]}`))
			return true
		}, 9999},
		{"400 for a long text", "bad", func(w http.ResponseWriter) bool { return refuse(w, 400, "too long") }, 1500},
		{"500 for a long text", "bad", func(w http.ResponseWriter) bool {
			return refuse(w, 500, "input is too large to process. increase the physical batch size")
		}, 1500},
		{"500 without a word for a long text", "bad", func(w http.ResponseWriter) bool { return refuse(w, 500, "") }, 1500},
	} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := &memory{}
				for i := range 60 {
					n.add(0, fmt.Sprintf("a text %d", i))
				}
				n.add(0, row.bad, long, row.bad+" too")
				n.add(1, "of another collection", row.bad+" here")
				m := &fakeModel{fault: func(texts []string, w http.ResponseWriter) bool {
					isBad := func(text string) bool { return strings.HasPrefix(text, row.bad) || len(text) > row.short }
					return slices.ContainsFunc(texts, isBad) && row.fault(w)
				}}
				e, log := embedding(t, n, m, Options{})
				time.Sleep(3 * time.Second)
				if a, b := n.embedded(0), n.embedded(1); a < 60 || b != 1 {
					t.Errorf("after 3 s, %d of 60 and %d of 1 good texts have a vector", a, b)
				}
				time.Sleep(time.Minute)
				if got := n.embedded(0); got != 61 {
					t.Errorf("after a minute, %d of 61 texts that the model takes have a vector", got)
				}
				p := e.Progress(&snippet.Collection{ID: 0, Embedder: "e", Snippets: 63, Embedded: 61})
				if p.Refused != 2 || !strings.Contains(p.Error, `document "d6`) || (p.Cut == 1) != (row.short < len(long)) {
					t.Errorf("the progress is %+v", p)
				}
				if lines := strings.Count(log.String(), "gets no vector"); lines != 2 { // one for each collection
					t.Errorf("the log has %d lines about it: %s", lines, log)
				}
				calls, tries := len(m.times()), m.count(row.bad)
				n.add(0, "the last text")
				time.Sleep(time.Hour)
				// Up to four revisits fall into the hour. Each takes two calls, or more if the circuit breaker trips.
				if more := m.count(row.bad) - tries; more > 12 || m.count("the last text") != 1 || n.embedded(0) != 62 {
					t.Errorf("an hour took %d more calls for the bad text; %d texts have a vector", more, n.embedded(0))
				}
				t.Logf("%d calls, %d for a text that fails, %d for a long one",
					calls, m.calledWith[row.bad], m.calledWith[long])
			})
		})
	}
}

// A server that is down, or refuses the request itself, is no reason to give a text up, and nothing is sent that has
// been deleted meanwhile.
func TestAnOutageCostsNoText(t *testing.T) {
	for name, fault := range map[string]func(w http.ResponseWriter) bool{
		"no connection": func(http.ResponseWriter) bool { panic(http.ErrAbortHandler) },
		"500":           func(w http.ResponseWriter) bool { return refuse(w, 500, "out of order") },
		"503":           func(w http.ResponseWriter) bool { return refuse(w, 503, "loading the model") },
		"401":           func(w http.ResponseWriter) bool { return refuse(w, 401, "") },
		"400":           func(w http.ResponseWriter) bool { return refuse(w, 400, "no such model") },
		"zeros": func(w http.ResponseWriter) bool {
			_, _ = io.WriteString(w, `{"data":[{"embedding":[0,0]}]}`)
			return true
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n, down := &memory{}, time.Now().Add(10*time.Minute)
				n.add(0, "deleted later", "stays")
				m := &fakeModel{fault: func(_ []string, w http.ResponseWriter) bool {
					return time.Now().Before(down) && fault(w)
				}}
				e, _ := embedding(t, n, m, Options{})
				time.Sleep(5 * time.Minute)
				synctest.Wait() // a call may be due right now
				n.remove(0, 0)
				n.add(0, "new")
				if p := e.Progress(&snippet.Collection{Embedder: "e", Snippets: 2}); p.Error == "" {
					t.Error("the progress shows no error")
				}
				sent := m.count("deleted later")
				time.Sleep(6 * time.Minute)
				if got := n.embedded(0); got != 2 || m.count("deleted later") != sent {
					t.Errorf("%d of 2 texts have a vector, and the deleted one was sent %d times more",
						got, m.count("deleted later")-sent)
				}
				if calls := len(m.times()); calls > 4*600 {
					t.Errorf("%d calls in ten minutes", calls)
				}
			})
		})
	}
}

// A server may fail now and then, and give a vector of zeros or too few vectors.
func TestPassingFailuresCostNoText(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		random := rand.New(rand.NewPCG(1, 2))
		n, m := &memory{}, &fakeModel{}
		m.fault = func(texts []string, w http.ResponseWriter) bool {
			m.mu.Lock()
			dice := random.IntN(15)
			m.mu.Unlock()
			switch dice {
			case 0:
				return refuse(w, 500, "out of order")
			case 1:
				_, _ = io.WriteString(w, `{"data":[]}`)
			case 2:
				_, _ = io.WriteString(w, `{"data":[{"embedding":[0,0]}`+strings.Repeat(`,{"embedding":[1,0]}`, len(texts)-1)+`]}`)
			default:
				return false
			}
			return true
		}
		e, _ := embedding(t, n, m, Options{Batch: 8})
		long := strings.Repeat("long ", 100)
		n.add(0)
		for i := range 1000 {
			n.add(0, fmt.Sprintf("text %d %s", i, long))
			time.Sleep(time.Duration(i%4) * 50 * time.Millisecond)
		}
		time.Sleep(time.Minute)
		p := e.Progress(&snippet.Collection{Embedder: "e"})
		if got := n.embedded(0); got != 1000 || p.Cut != 0 || p.Refused != 0 {
			t.Errorf("%d of 1000 texts have a vector; %+v", got, p)
		}
	})
}

// For minutes, a server fails two of five calls in a way that says nothing about their texts.
func TestAPassingFaultTruncatesNoText(t *testing.T) {
	for message, status := range map[string]int{
		"connection refused": 400, "context deadline exceeded": 500, "the request took too long": 500,
	} {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(1, 2))
			n, m := &memory{}, &fakeModel{}
			recovery := time.Now().Add(3 * time.Minute)
			m.fault = func(_ []string, w http.ResponseWriter) bool {
				m.mu.Lock()
				defer m.mu.Unlock()
				return time.Now().Before(recovery) && random.IntN(5) < 2 && refuse(w, status, message)
			}
			e, _ := embedding(t, n, m, Options{})
			for i := range 50 {
				n.add(0, fmt.Sprint(i, strings.Repeat(" long", 200)))
				time.Sleep(time.Second)
			}
			time.Sleep(time.Hour)
			p := e.Progress(&snippet.Collection{Embedder: "e"})
			if got := n.embedded(0); got != 50 || p.Cut != 0 || p.Refused != 0 {
				t.Errorf("%s: %d of 50 texts have a vector; %+v", message, got, p)
			}
		})
	}
}

// For an hour, a server fails only on long texts, and doesn't blame their length.
func TestABusyServerTruncatesNoText(t *testing.T) {
	for name, fault := range map[string]func(w http.ResponseWriter) bool{
		"memory": func(w http.ResponseWriter) bool { return refuse(w, 500, "CUDA out of memory") },
		"tokens": func(w http.ResponseWriter) bool { return refuse(w, 400, "no memory is free for 512 tokens") },
		"pending": func(w http.ResponseWriter) bool {
			return refuse(w, 400, "the maximum of pending requests has been exceeded")
		},
		"503": func(w http.ResponseWriter) bool { return refuse(w, 503, "") },
		"504": func(w http.ResponseWriter) bool { return refuse(w, 504, "") },
		"timeout": func(http.ResponseWriter) bool {
			time.Sleep(31 * time.Second)
			return false
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			n, recovery := &memory{}, time.Now().Add(time.Hour)
			n.add(0, strings.Repeat("long ", 700))
			e, _ := embedding(t, n, &fakeModel{fault: func(texts []string, w http.ResponseWriter) bool {
				return time.Now().Before(recovery) && len(texts[0]) > 1000 && fault(w)
			}}, Options{})
			time.Sleep(3 * time.Hour)
			if p := e.Progress(&snippet.Collection{Embedder: "e"}); n.embedded(0) != 1 || p.Cut != 0 || p.Refused != 0 {
				t.Errorf("%s: %d vectors; %+v", name, n.embedded(0), p)
			}
		})
	}
}

func TestATextIsTruncatedAtOnceOnlyIfTheServerSaysWhy(t *testing.T) {
	for message, atOnce := range map[string]bool{
		"the input length exceeds the context length": true,
		"`inputs` must have less than 512 tokens":     true,
		"input is larger than the max context size":   true,
		"Too many input tokens":                       true,
		"the prompt exceeds the model's limit":        true,
		"exceeded the maximum of 1000 characters":     true,
		"invalid request":                             false,
		"concurrency limit exceeded":                  false,
	} {
		synctest.Test(t, func(t *testing.T) {
			n := &memory{}
			n.add(0, strings.Repeat("long ", 700))
			embedding(t, n, &fakeModel{fault: func(texts []string, w http.ResponseWriter) bool {
				return len(texts[0]) > 1000 && refuse(w, 400, message)
			}}, Options{})
			time.Sleep(3 * time.Second)
			early := n.embedded(0)
			time.Sleep(40 * time.Second)
			if (early == 1) != atOnce || n.embedded(0) != 1 {
				t.Errorf("%s: %d vectors at once, and %d later", message, early, n.embedded(0))
			}
		})
	}
}

// A model that times out on a whole batch gets smaller batches. Texts on which it always times out occupy only one
// slot at a time, which leaves the other slot to other collections.
func TestSlowTexts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &memory{}
		for i := range 64 {
			n.add(0, fmt.Sprintf("text %d", i))
		}
		n.add(0, "endless 1", "endless 2", "endless 3", "endless 4")
		m := &fakeModel{fault: func(texts []string, _ http.ResponseWriter) bool {
			endless := func(text string) bool { return strings.HasPrefix(text, "endless") }
			if len(texts) > 4 || slices.ContainsFunc(texts, endless) {
				time.Sleep(31 * time.Second) // past the timeout
			}
			return false
		}}
		_, _ = embedding(t, n, m, Options{})
		time.Sleep(2 * time.Minute) // all texts have been sent once
		for i := range 100 {
			n.add(1, "of another collection")
			start := time.Now()
			for n.embedded(1) == i && time.Since(start) < time.Hour {
				time.Sleep(100 * time.Millisecond)
			}
			if took := time.Since(start); took > time.Second {
				t.Errorf("text %d of the other collection waited for %v", i, took)
			}
			time.Sleep(5 * time.Second)
		}
		time.Sleep(time.Hour)
		if got := n.embedded(0); got != 64 {
			t.Errorf("%d of 64 texts have a vector", got)
		}
	})
}

// Providers count refused calls, too. So trying again often would use up the limit.
func TestRateLimits(t *testing.T) {
	const headers = "Retry-After: 7|Retry-After-Ms: 7000|X-Ratelimit-Reset-Requests: 20ms, X-Ratelimit-Reset-Tokens: 7s|" +
		"X-Ratelimit-Reset-Requests: 7"
	for header := range strings.SplitSeq(headers, "|") {
		t.Run(header, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := &memory{}
				var first time.Time
				m := &fakeModel{fault: func(_ []string, w http.ResponseWriter) bool {
					if first.IsZero() {
						first = time.Now()
					}
					for one := range strings.SplitSeq(header, ", ") {
						name, value, _ := strings.Cut(one, ": ")
						w.Header().Set(name, value)
					}
					return time.Since(first) < 7*time.Second && refuse(w, 429, "slow down")
				}}
				n.add(0, "a text")
				embedding(t, n, m, Options{})
				time.Sleep(8 * time.Second)
				if calls := m.times(); len(calls) != 2 || n.embedded(0) != 1 {
					t.Errorf("%d calls, %d vectors", len(calls), n.embedded(0))
				}
			})
		})
	}
	t.Run("none", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			n, m := &memory{}, &fakeModel{}
			m.fault = func(_ []string, w http.ResponseWriter) bool {
				calls := m.times()
				inMinute := func(at time.Time) bool { return time.Since(at) < time.Minute }
				return len(calls)-slices.IndexFunc(calls, inMinute) > 5 && refuse(w, 429, "5 calls a minute")
			}
			for i := range 1000 {
				n.add(0, fmt.Sprintf("text %d", i))
			}
			embedding(t, n, m, Options{Concurrency: 16})
			time.Sleep(time.Hour)
			t.Logf("%d calls", len(m.times()))
			if got := n.embedded(0); got != 1000 {
				t.Errorf("%d of 1000 texts have a vector", got)
			}
		})
	})
}

// Azure OpenAI asks for a pause of a day when a limit per minute is exceeded.
func TestNoServerStopsAnEmbedderForOverAMinute(t *testing.T) {
	headers := []string{
		"Retry-After: 86400", "Retry-After: 24h", "Retry-After: Fri, 31 Dec 2100 23:59:59 GMT",
		"Retry-After-Ms: 86400000", "X-Ratelimit-Reset-Tokens: 24h",
	}
	for _, code := range []int{http.StatusTooManyRequests, http.StatusServiceUnavailable} {
		for _, header := range headers {
			synctest.Test(t, func(t *testing.T) {
				recovers := time.Now().Add(time.Second)
				m := &fakeModel{fault: func(_ []string, w http.ResponseWriter) bool {
					name, value, _ := strings.Cut(header, ": ")
					w.Header().Set(name, value)
					return time.Now().Before(recovers) && refuse(w, code, "come back tomorrow")
				}}
				n := &memory{}
				n.add(0, "a text")
				e, _ := embedding(t, n, m, Options{})
				c := &snippet.Collection{Embedder: "e"}
				reranker := NewRemoteReranker(RerankerOptions{URL: "http://model/rerank"})
				reranker.endpoint.client.Transport = m
				_, queryErr := e.Query(t.Context(), c, "a query")
				_, rerankErr := reranker.Score(t.Context(), "a query", []string{"a text"})
				if queryErr == nil || rerankErr == nil {
					t.Fatalf("the first calls get %v and %v", queryErr, rerankErr)
				}
				var failure health
				failure.record(time.Now(), queryErr)

				time.Sleep(time.Minute + time.Second)
				_, queryErr = e.Query(t.Context(), c, "a query")
				rerankErr = reranker.breaker.openError()
				probes := failure.beginProbing()
				if n.embedded(0) != 1 || queryErr != nil || rerankErr != nil || !probes {
					t.Errorf("a minute after %d with %s: %d vectors, query: %v, reranker: %v, probes: %v",
						code, header, n.embedded(0), queryErr, rerankErr, probes)
				}
			})
		}
	}
}

// Such a batch gets status 429 however long it waits.
func TestABatchAboveTheTokensPerMinuteIsHalved(t *testing.T) {
	for message, within := range map[string]time.Duration{
		"Request too large for m on tokens per min (TPM): Limit 40000, Requested 56000.": 5 * time.Second,
		"Rate limit reached": 20 * time.Minute,
	} {
		synctest.Test(t, func(t *testing.T) {
			n := &memory{}
			for i := range 64 {
				n.add(0, fmt.Sprintf("text %d", i))
			}
			embedding(t, n, &fakeModel{fault: func(texts []string, w http.ResponseWriter) bool {
				return len(texts) > 10 && refuse(w, 429, message)
			}}, Options{})
			time.Sleep(within)
			if got := n.embedded(0); got != 64 {
				t.Errorf("%q: %d of 64 texts have a vector", message, got)
			}
		})
	}
}
