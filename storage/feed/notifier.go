package feed

import (
	"sync"

	"github.com/cespare/xxhash/v2"

	"github.com/snipdb/snipdb/storage/snippet"
)

// Topic is a hash bucket of events on which consumers wait. A collision only makes a consumer read once in vain. Nodes
// send topics to each other, so the functions that compute them can't change.
type Topic uint16

const (
	// SlotsLeave is the event that slots begin to move out of the shard.
	SlotsLeave Topic = 0
	// The topics below firstChangeTopic concern many consumers each, so they share no bucket with frequent events.
	firstChangeTopic = 1 << 10
	topicCount       = 1 << 14
	// Anything is the topic of every event. It can only be subscribed to.
	Anything Topic = topicCount
)

// Changed returns the topic of the changes of an owner's documents. For the zero owner, it is the topic of all changes
// in the collection.
func Changed(collection string, owner snippet.Owner) Topic {
	var buf [128]byte
	key := snippet.AppendOwner(append(append(buf[:0], collection...), 0), owner)
	return firstChangeTopic + Topic(xxhash.Sum64(key)%(topicCount-firstChangeTopic))
}

// Deleted returns the topic of the deletion of a collection.
func Deleted(collection string) Topic {
	return 1 + Topic(xxhash.Sum64String(collection)%(firstChangeTopic-1))
}

// Embedded returns the topic of an embedder's vectors for a collection. They are no changes of its feed.
func Embedded(collection string) Topic { return Changed(collection+"\x00vectors", snippet.Owner{}) }

// Topics returns all topics that concern the consumer of a feed.
func Topics(collection string, owner snippet.Owner) []Topic {
	return []Topic{Changed(collection, owner), Deleted(collection), SlotsLeave}
}

// Notifier knows, for each topic, a log index after which the topic has had no event in one shard, and wakes the
// subscribers when it gets one. Its size doesn't depend on the number of events. It is safe for concurrent use.
type Notifier struct {
	mu sync.Mutex // guards what follows
	// floor is the index up to which nothing is known, so any topic may have had an event.
	floor uint64
	// last has the index of each topic's last event.
	last        [topicCount + 1]uint64
	subscribers map[Topic]map[*subscriber]struct{}
}

type subscriber struct {
	after uint64
	wake  chan<- struct{}
}

func (s *subscriber) notify(index uint64) {
	if index > s.after {
		select {
		case s.wake <- struct{}{}:
		default: // it has been woken already
		}
	}
}

// Record notes events of a log index, or of an earlier one.
func (n *Notifier) Record(index uint64, topics ...Topic) {
	if len(topics) == 0 {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, t := range topics {
		if t < topicCount { // Merge passes on topics from other nodes
			n.recordLocked(index, t)
		}
	}
	n.recordLocked(index, Anything)
}

func (n *Notifier) recordLocked(index uint64, t Topic) {
	if n.last[t] >= index {
		return
	}
	n.last[t] = index
	for s := range n.subscribers[t] {
		s.notify(index)
	}
}

// Skip notes that any topic may have had events up to a log index, for example because the state comes from a snapshot.
func (n *Notifier) Skip(index uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if index <= n.floor {
		return
	}
	n.floor = index
	for _, all := range n.subscribers {
		for s := range all {
			s.notify(index)
		}
	}
}

// Last returns a log index after which a topic has had no event.
func (n *Notifier) Last(t Topic) uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return max(n.floor, n.last[t])
}

// Subscribe sends to wake, without blocking, when one of the topics has an event after a log index, or has had one
// already. wake needs a buffer. The caller must call cancel.
func (n *Notifier) Subscribe(after uint64, wake chan<- struct{}, topics ...Topic) (cancel func()) {
	s := &subscriber{after: after, wake: wake}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.subscribers == nil {
		n.subscribers = map[Topic]map[*subscriber]struct{}{}
	}
	for _, t := range topics {
		if n.subscribers[t] == nil {
			n.subscribers[t] = map[*subscriber]struct{}{}
		}
		n.subscribers[t][s] = struct{}{}
		s.notify(max(n.floor, n.last[t]))
	}
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		for _, t := range topics {
			delete(n.subscribers[t], s)
			if len(n.subscribers[t]) == 0 { // Watched counts the topics in the map
				delete(n.subscribers, t)
			}
		}
	}
}

// Watched reports whether there are subscribers.
func (n *Notifier) Watched() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.subscribers) > 0
}

// Events is what a Notifier knows about the time after some log index. It keeps a copy on another node up to date.
type Events struct {
	Floor uint64           `json:"floor,omitempty"`
	Last  map[Topic]uint64 `json:"last,omitempty"`
}

// Since returns the events after a log index.
func (n *Notifier) Since(index uint64) Events {
	n.mu.Lock()
	defer n.mu.Unlock()
	e := Events{Floor: n.floor, Last: map[Topic]uint64{}}
	for t, last := range n.last[:topicCount] {
		if last > index {
			e.Last[Topic(t)] = last
		}
	}
	return e
}

// Merge records the events of another Notifier.
func (n *Notifier) Merge(e Events) {
	n.Skip(e.Floor)
	for t, last := range e.Last {
		n.Record(last, t)
	}
}
