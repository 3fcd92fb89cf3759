package cluster

import (
	"math/rand/v2"
	"runtime"
	"testing"
	"weak"

	"github.com/hashicorp/raft"
)

func TestTheLogCacheEqualsItsLogAndIsBoundedInBytes(t *testing.T) {
	log := raft.NewInmemStore()
	cache := &logCache{LogStore: log}
	random := rand.New(rand.NewPCG(1, 1))
	data := make([]byte, 2<<20)
	last := uint64(100)
	for term := range uint64(1000) {
		switch random.IntN(50) {
		case 0: // a new leader overwrites the end
			if err := cache.DeleteRange(last-2, last); err != nil {
				t.Fatal(err)
			}
			last -= 3
		case 1: // a snapshot leaves a gap
			last += 5
		}
		last++
		if err := cache.StoreLog(&raft.Log{Index: last, Term: term, Data: data[:random.IntN(len(data))]}); err != nil {
			t.Fatal(err)
		}
		held := 0
		for index := last - logCacheEntries; index < last+5; index++ {
			var got, want raft.Log
			if cache.GetLog(index, &got) != log.GetLog(index, &want) || got.Term != want.Term {
				t.Fatalf("entry %d has the term %d, want %d", index, got.Term, want.Term)
			}
			if cache.find(index) != nil {
				held += len(got.Data)
			}
		}
		if held > logCacheBytes || cache.find(last) == nil {
			t.Fatalf("%d bytes are cached, or the newest entry isn't", held)
		}
	}
}

func TestTheLogCacheDoesNotKeepAnEntrysResults(t *testing.T) {
	cache := &logCache{LogStore: discardingLog{}}
	future := &struct { // as in hashicorp/raft
		log      raft.Log
		response *[1 << 20]byte
	}{raft.Log{Index: 1}, new([1 << 20]byte)}
	response := weak.Make(future.response)
	if err := cache.StoreLog(&future.log); err != nil {
		t.Fatal(err)
	}
	runtime.GC()
	if response.Value() != nil || cache.find(1) == nil {
		t.Error("the cache keeps the response alive, or lacks the entry")
	}
}

type discardingLog struct{ raft.LogStore }

func (discardingLog) StoreLogs([]*raft.Log) error { return nil }
