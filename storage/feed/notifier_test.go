package feed

import "testing"

// A consumer reads the feed and then subscribes, so an event may come before or after the subscription.
func TestASubscriberIsWokenByEarlierAndLaterEvents(t *testing.T) {
	const after, mine, other = 10, firstChangeTopic, firstChangeTopic + 1
	fromAnotherNode := func(event func(*Notifier)) func(*Notifier) {
		return func(n *Notifier) {
			remote := new(Notifier)
			event(remote)
			n.Merge(remote.Since(after))
		}
	}
	for _, row := range []struct {
		name  string
		topic Topic
		event func(*Notifier)
		woken bool
	}{
		{"a new event", mine, func(n *Notifier) { n.Record(after+1, other, mine) }, true},
		{"a new event, then an old one", mine, func(n *Notifier) { n.Record(after+1, mine); n.Record(1, mine) }, true},
		{"an event that it has read", mine, func(n *Notifier) { n.Record(after, mine) }, false},
		{"another topic", mine, func(n *Notifier) { n.Record(after+1, other) }, false},
		{"any topic", Anything, func(n *Notifier) { n.Record(after+1, other) }, true},
		{"an entry without events", Anything, func(n *Notifier) { n.Record(after + 1) }, false},
		{"a new snapshot", mine, func(n *Notifier) { n.Skip(after + 1) }, true},
		{"a snapshot that it has read", mine, func(n *Notifier) { n.Skip(after) }, false},
		{"another node's event", mine, fromAnotherNode(func(n *Notifier) { n.Record(after+1, mine) }), true},
		{"another node's snapshot", mine, fromAnotherNode(func(n *Notifier) { n.Skip(after + 1) }), true},
	} {
		for _, when := range []string{"before", "after"} {
			n, wake := new(Notifier), make(chan struct{}, 1)
			if when == "before" {
				row.event(n)
			}
			cancel := n.Subscribe(after, wake, SlotsLeave, row.topic)
			if when == "after" {
				row.event(n)
			}
			cancel()
			if woken := len(wake) > 0; woken != row.woken {
				t.Errorf("%s %s the subscription: woken is %v, want %v", row.name, when, woken, row.woken)
			}
		}
	}
}

func TestACancelledSubscriberIsForgotten(t *testing.T) {
	n, gone, stays := new(Notifier), make(chan struct{}, 1), make(chan struct{}, 1)
	cancel := n.Subscribe(0, stays, SlotsLeave)
	n.Subscribe(0, gone, SlotsLeave, Anything)()
	n.Record(1, SlotsLeave)
	n.Record(2, SlotsLeave) // must not block on the full channel
	if len(gone) != 0 || len(stays) != 1 || !n.Watched() {
		t.Errorf("the cancelled subscriber has %d wake-ups, the other %d; Watched is %v", len(gone), len(stays),
			n.Watched())
	}
	if cancel(); n.Watched() {
		t.Error("subscribers are left after all have cancelled")
	}
}

// Otherwise each batch of vectors might wake all consumers of another collection.
func TestVectorsShareNoTopicWithDeletions(t *testing.T) {
	if topic := Embedded("notes"); topic < firstChangeTopic {
		t.Errorf("the topic is %d", topic)
	}
}
