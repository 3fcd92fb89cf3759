package embedder

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/storage/snippet"
)

// textTime is how long steadyModel needs for a text, and callTime for a full batch.
const (
	textTime = 25 * time.Millisecond
	callTime = 32 * textTime
)

// steadyModel refuses a call with a text that says "bad".
func steadyModel() *fakeModel {
	return &fakeModel{fault: func(texts []string, w http.ResponseWriter) bool {
		time.Sleep(time.Duration(len(texts)) * textTime)
		bad := func(text string) bool { return strings.Contains(text, "bad") }
		return slices.ContainsFunc(texts, bad) && refuse(w, 400, "no")
	}}
}

// numbered returns n different texts. In a memory, what stands before a colon is the text's owner.
func numbered(prefix string, n int) (texts []string) {
	for i := range n {
		texts = append(texts, fmt.Sprint(prefix, " ", i))
	}
	return texts
}

// timeToEmbed waits until all texts of an owner have their vectors, or for an hour.
func (n *memory) timeToEmbed(owner string) time.Duration {
	waiting := func() bool {
		n.mu.Lock()
		defer n.mu.Unlock()
		for _, c := range n.colls {
			for number, text := range c.texts {
				if strings.HasPrefix(text, owner+":") && c.vectors[uint64(number)] == nil {
					return true
				}
			}
		}
		return false
	}
	began := time.Now()
	for waiting() && time.Since(began) < time.Hour {
		time.Sleep(max(100*time.Millisecond, time.Since(began)/20))
	}
	return time.Since(began)
}

func TestABacklogHoldsUpNoOtherOwner(t *testing.T) {
	for name, flood := range map[string]func(n *memory){
		"one upload":          func(n *memory) { n.add(0, numbered("a:", 12_000)...) },
		"ownerless documents": func(n *memory) { n.add(0, numbered("text", 3000)...) },
		"refused texts":       func(n *memory) { n.add(0, numbered("a: bad", 3000)...) },
		"many small writes": func(n *memory) {
			for _, text := range numbered("a:", 1000) {
				n.add(0, text)
				time.Sleep(time.Millisecond)
			}
		},
		"many collections": func(n *memory) {
			for coll := range 100 {
				n.add(coll, numbered("a:", 5+coll%2*50)...)
			}
		},
		"a deleted upload, and another": func(n *memory) {
			n.add(0, numbered("a:", 25_000)...)
			time.Sleep(time.Second)
			for number := range uint64(22_000) {
				n.remove(0, number)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := &memory{}
				n.add(0)
				embedding(t, n, steadyModel(), Options{})
				time.Sleep(time.Second)
				flood(n)
				for i := range 3 {
					time.Sleep(time.Second)
					n.add(0, fmt.Sprint("b: a sentence ", i))
					if took := n.timeToEmbed("b"); took > callTime+300*time.Millisecond {
						t.Fatalf("a sentence waited %v, longer than for the running call", took)
					}
				}
				n.add(0, numbered("c:", 10*32)...)
				if took := n.timeToEmbed("c"); took > 15*callTime {
					t.Errorf("10 batches took %v; with one of the two slots they take %v", took, 10*callTime)
				}
			})
		})
	}
}

// Each of the owners has so few texts that they could all take the express lane.
func TestAnImportForManyOwnersHoldsUpNoLaterSentence(t *testing.T) {
	for coll, name := range []string{"in the same collection", "in another collection"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := &memory{}
				n.add(0)
				n.add(1)
				embedding(t, n, steadyModel(), Options{})
				time.Sleep(time.Second)
				for i := range 3000 {
					n.add(0, fmt.Sprintf("user %d: a note", i))
					time.Sleep(time.Millisecond)
				}
				time.Sleep(2 * callTime)
				n.add(coll, "b: a sentence")
				// The express lane has four batches in memory, and the crowd of the import has one turn.
				if took := n.timeToEmbed("b"); took > 6*callTime {
					t.Errorf("a sentence waited %v", took)
				}
			})
		})
	}
}

// Filling a batch empties many entries of the crowd. None of them may cost it a turn.
func TestACrowdGetsAFullBatchInEachTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const crowd, chats = 20 * 32, 20
		n := &memory{}
		for coll := range 1 + chats {
			n.add(coll)
		}
		embedding(t, n, steadyModel(), Options{})
		time.Sleep(time.Second)
		for i := range crowd {
			n.add(0, fmt.Sprintf("user %d: a note", i))
		}
		// The chats in the other collections always have a text waiting. The crowd needs 20 rounds of about 5 s.
		for turn := range 520 {
			for chat := range chats {
				n.add(1+chat, fmt.Sprintf("chat %d: turn %d", chat, turn))
			}
			time.Sleep(250 * time.Millisecond)
		}
		if got := n.embedded(0); got != crowd {
			t.Errorf("%d of %d texts have a vector", got, crowd)
		}
	})
}

// hasVector reports whether a text of the first collection has its vector.
func (n *memory) hasVector(text string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.colls[0].vectors[uint64(slices.Index(n.colls[0].texts, text))] != nil
}

func TestASentenceOvertakesItsOwnersUpload(t *testing.T) {
	for name, test := range map[string]struct {
		upload func(n *memory)
		within time.Duration
	}{
		"one upload": {func(n *memory) {
			n.add(0, numbered("a:", 3000)...)
			time.Sleep(time.Second)
		}, ahead*callTime + 300*time.Millisecond},
		// In these cases, the express lane is closed, and the sentence joins the next batch of the upload.
		"small writes until just before": {func(n *memory) {
			for _, text := range numbered("a:", 3000) {
				n.add(0, text)
				time.Sleep(5 * time.Millisecond)
			}
		}, 6 * callTime},
		"an upload with retries": {func(n *memory) {
			n.add(0, slices.Concat(numbered("a: bad", 1), numbered("a:", 3000))...)
			time.Sleep(callTime + 100*time.Millisecond)
		}, 6 * callTime},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := &memory{}
				n.add(0)
				embedding(t, n, steadyModel(), Options{})
				time.Sleep(time.Second)
				test.upload(n)
				n.add(0, "a: a sentence")
				time.Sleep(test.within)
				if !n.hasVector("a: a sentence") || n.embedded(0) > 2000 {
					t.Errorf("the sentence has a vector: %v, among %d texts", n.hasVector("a: a sentence"), n.embedded(0))
				}
			})
		})
	}
}

// One poll may find both, for example the first poll of a new leader.
func TestASentenceIsToldFromTheLongDocumentBeforeIt(t *testing.T) {
	var texts []snippet.NumberedText
	for number := range uint64(100) {
		texts = append(texts, snippet.NumberedText{Number: number, Document: "book"})
	}
	texts = append(texts, snippet.NumberedText{Number: 100, Document: "fact"})
	var q backlog
	q.addNew(&scanCursor{coll: &snippet.Collection{}}, texts, 32)
	if w, ok := q.express.turns.Pop(); !ok || !slices.Equal(w.newer, []span{{100, 101}}) {
		t.Errorf("the express lane has %+v", w)
	}
}

func TestAChatStarvesNeitherItsOwnersUploadNorAnothers(t *testing.T) {
	const batches = 10
	// By the pause between turns, the calls after which the other owner must be done. With half of all calls, it needs
	// 20. A flood that is too fast for the model also gets the slot whenever no batch of the other owner is in memory.
	for pause, calls := range map[time.Duration]time.Duration{time.Second: 22, 10 * time.Millisecond: 26} {
		synctest.Test(t, func(t *testing.T) {
			n := &memory{}
			n.add(0, slices.Concat(numbered("a:", batches*32), numbered("b:", batches*32))...)
			embedding(t, n, steadyModel(), Options{Concurrency: 1})
			turns := 0
			chat := func(duration time.Duration) {
				for range duration / pause {
					time.Sleep(pause)
					turns++
					n.add(0, fmt.Sprint("a: turn ", turns))
				}
			}
			lastText := fmt.Sprint(" ", batches*32-1)
			chat(calls * callTime)
			if !n.hasVector("b:" + lastText) {
				t.Errorf("a turn every %v: the other owner has lost its share", pause)
			}
			chat(2 * batches * callTime)
			if !n.hasVector("a:" + lastText) {
				t.Errorf("a turn every %v: the owner's upload hasn't finished", pause)
			}
		})
	}
}

// A new leader finds the same after an election or a restart, and when a collection is embedded again.
func TestABacklogFromBeforeTheTermIsShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &memory{}
		n.add(0, slices.Concat(numbered("a:", 3000), numbered("b:", 20), numbered("a: later", 25_000))...)
		embedding(t, n, steadyModel(), Options{})
		if took := n.timeToEmbed("b"); took > 4*callTime {
			t.Errorf("20 texts in the middle of another owner's took %v", took)
		}
	})
}

func TestSharingCostsNoThroughput(t *testing.T) {
	const texts = 3200
	for _, owners := range []int{1, 7, texts} {
		synctest.Test(t, func(t *testing.T) {
			n, m := &memory{}, steadyModel()
			for i := range texts {
				n.add(0, fmt.Sprintf("owner %d: text %d", i%owners, i))
			}
			embedding(t, n, m, Options{})
			time.Sleep(texts*textTime/2 + 2*callTime)
			if got, calls := n.embedded(0), len(m.times()); got != texts || calls > texts/32+3 {
				t.Errorf("%d owners: %d of %d texts have a vector, after %d calls", owners, got, texts, calls)
			}
			m.mu.Lock()
			defer m.mu.Unlock()
			for text, times := range m.calledWith {
				if times != 1 {
					t.Fatalf("%d owners: %q was sent %d times", owners, text, times)
				}
			}
		})
	}
}

func TestAStreamOfSentencesDoesNotStarveAnUpload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &memory{}
		n.add(0, numbered("a:", 5*32)...)
		embedding(t, n, steadyModel(), Options{Concurrency: 1})
		for i := range 1500 { // more than twice as many as the model can embed
			n.add(0, fmt.Sprintf("owner %d: a sentence", i))
			time.Sleep(10 * time.Millisecond)
		}
		if took := n.timeToEmbed("a"); took > 0 {
			t.Errorf("the upload took %v longer than the stream", took)
		}
	})
}

func TestTheScanEndsWhenAllTextsAreFound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &memory{}
		n.add(0, numbered("a:", 30_000)...)
		for number := range uint64(28_000) {
			n.colls[0].vectors[number] = []byte{1}
		}
		embedding(t, n, steadyModel(), Options{})
		n.timeToEmbed("a")
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.read > 2*2000+scanBatch {
			t.Errorf("%d texts were read to embed 2,000", n.read)
		}
	})
}

// The texts of two owners alternate, so that each needs a span.
func TestTheBacklogIsBounded(t *testing.T) {
	m := newModel("e", Options{Dimensions: 8}.WithDefaults(), newMetrics(nil))
	work := termOf(m)
	const texts = 1 << 40
	cursors := work.withWork(collectionOf(texts), nil)
	for more := true; more; {
		var err error
		if more, err = work.scan(t.Context(), unembedded{owners: []string{"a", "b"}}, cursors); err != nil {
			t.Fatal(err)
		}
	}
	q := work.backlogs["e"]
	if q.bytes() < maxBacklogBytes/2 || q.bytes() > maxBacklogBytes/2+scanBatch*spanBytes {
		t.Errorf("the backlog has %d bytes", q.bytes())
	}
	cursors = work.withWork(collectionOf(texts+1), nil)
	if _, err := work.scan(t.Context(), unembedded{owners: []string{"c"}}, cursors); err != nil {
		t.Fatal(err)
	}
	if q.express.turns.Len() != 1 {
		t.Error("old texts leave no room for a new one")
	}
}
