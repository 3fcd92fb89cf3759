package embedder

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/storage/snippet"
)

func slowModel() *fakeModel {
	return &fakeModel{fault: func([]string, http.ResponseWriter) bool {
		time.Sleep(100 * time.Millisecond)
		return false
	}}
}

// askAs searches for a text; with a user, as one that this user has just stored.
func askAs(t *testing.T, e *Embedders, user, text string) {
	t.Helper()
	ctx := t.Context()
	if user != "" {
		ctx = contract.WithStoredText(ctx, contract.StoredText{OwnerType: "user", OwnerID: user})
	}
	if _, err := e.Query(ctx, &snippet.Collection{Name: "c0", Embedder: "e"}, text); err != nil {
		t.Fatal(err)
	}
}

func TestAStoredTextAndItsSearchShareOneCall(t *testing.T) {
	// The search comes before the batch, while that runs, and after it.
	for _, delay := range []time.Duration{0, 50 * time.Millisecond, time.Second} {
		synctest.Test(t, func(t *testing.T) {
			const fact = "ana: I am allergic to nuts."
			n, m := &memory{}, slowModel()
			e, _ := embedding(t, n, m, Options{})
			n.add(0, fact)
			time.Sleep(delay)
			askAs(t, e, "ana", fact)
			time.Sleep(time.Second)
			if n.embedded(0) != 1 || m.count(fact) != 1 {
				t.Errorf("after %v: %d vectors from %d calls", delay, n.embedded(0), m.count(fact))
			}
			// Nobody else's search may be faster for what Ana has stored.
			askAs(t, e, "ben", fact)
			askAs(t, e, "", fact)
			if m.count(fact) != 3 {
				t.Errorf("after %v: two searches of others took %d calls", delay, m.count(fact)-1)
			}
		})
	}
}

func TestEqualTextsAreEmbeddedOnceUntilTheCacheIsVoid(t *testing.T) {
	for name, void := range map[string]func(*Embedders, *memory){
		"a purge":  func(e *Embedders, _ *memory) { e.ClearCaches() },
		"a minute": func(*Embedders, *memory) { time.Sleep(reuseTime) },
		"a reembed": func(_ *Embedders, n *memory) {
			n.mu.Lock()
			defer n.mu.Unlock()
			n.write(0).Revision++
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			n, m := &memory{}, slowModel()
			e, _ := embedding(t, n, m, Options{})
			n.add(0, slices.Repeat([]string{"terms", "rules"}, 200)...)
			time.Sleep(time.Second)
			void(e, n)
			n.add(0, "terms")
			time.Sleep(time.Second)
			if n.embedded(0) != 401 || m.count("rules") != 1 || m.count("terms") != 2 {
				t.Errorf("with %s: %d vectors from %v", name, n.embedded(0), m.calledWith)
			}
		})
	}
}

// Whatever calls overlap or fail, each input gets its own vector, and a search gets none that others have stored.
func TestTheCacheNeverMixesVectorsUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var cache storedCache
		var calls sync.WaitGroup
		for seed := range uint64(8) {
			calls.Go(func() {
				random := rand.New(rand.NewPCG(seed, 1))
				for range 200 {
					checkRandomCall(t, &cache, random)
				}
			})
		}
		calls.Wait()
	})
}

func checkRandomCall(t *testing.T, cache *storedCache, random *rand.Rand) {
	owner := fair.Owner(fmt.Sprint("user/", random.IntN(3)))
	c := &snippet.Collection{Revision: random.Uint64N(2)}
	isSearch := random.IntN(3) == 0
	call := cachedCall{remote: random.IntN(3) == 0}
	number := uint64(notWaiting)
	if !isSearch {
		number = random.Uint64N(100)
		call.nextSnippet = number + 1 + random.Uint64N(100)
	}
	for range 1 + random.IntN(4) {
		input := fmt.Sprint(random.IntN(60))
		call.inputs = append(call.inputs, cachedInput{text: input, key: keyOf(c, owner, input), number: number})
	}
	fails := random.IntN(5) == 0
	call.embed = func(inputs []string) (made []snippet.Vector, err error) {
		time.Sleep(time.Duration(random.IntN(2000)) * time.Millisecond)
		if fails {
			return nil, errors.New("down")
		}
		for _, input := range inputs {
			made = append(made, fmt.Appendf(nil, "%s %d %s", input, c.Revision, owner))
		}
		return made, nil
	}
	vectors, _, err := cache.vectors(context.Background(), call)
	if err != nil && !fails || err == nil && len(vectors) != len(call.inputs) {
		t.Errorf("%d vectors for %v: %v", len(vectors), call.inputs, err)
	}
	for i, v := range vectors {
		var input, madeFor string
		var revision uint64
		_, _ = fmt.Sscan(string(v), &input, &revision, &madeFor)
		if input != call.inputs[i].text || revision != c.Revision || isSearch && madeFor != string(owner) {
			t.Errorf("%+v got %q", call, v)
		}
	}
}

// Ben's write comes while Ana's text is being embedded, and afterwards. It must take as long as for any other text.
func TestAWriteIsNoFasterForWhatAnotherOwnerHasStored(t *testing.T) {
	for _, delay := range []time.Duration{70 * time.Millisecond, time.Second} {
		synctest.Test(t, func(t *testing.T) {
			const secret = "I am allergic to nuts."
			n, m := &memory{}, slowModel()
			embedding(t, n, m, Options{})
			n.add(0, "ana>"+secret)
			time.Sleep(delay)
			n.add(0, "ben>"+secret)
			time.Sleep(time.Second)
			if n.embedded(0) != 2 || m.count(secret) != 2 {
				t.Errorf("after %v: %d vectors from %d calls", delay, n.embedded(0), m.count(secret))
			}
		})
	}
}

func TestAnImportForManyOwnersEmbedsATextOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, m := &memory{}, slowModel()
		embedding(t, n, m, Options{})
		var texts []string
		for i := range 1000 {
			texts = append(texts, fmt.Sprintf("user%d>rule %d", i/10, i%10))
		}
		n.add(0, texts...)
		time.Sleep(time.Second)
		if n.embedded(0) != 1000 || m.count("rule 0") != 1 || m.count("rule 9") != 1 {
			t.Errorf("%d vectors from %v", n.embedded(0), m.calledWith)
		}
	})
}

func TestSearchesForAStoredTextShareOneCallDespiteAPrefix(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, m := &memory{}, slowModel()
		e, _ := embedding(t, n, m, Options{QueryPrefix: "query "})
		askAs(t, e, "ana", "tea")
		askAs(t, e, "ana", "tea")
		if calls := m.count("query tea"); calls != 1 {
			t.Errorf("two searches took %d calls", calls)
		}
	})
}
