package fair

// Queue has a FIFO queue for each owner, and serves these round-robin. The zero value is an empty queue. It is not safe
// for concurrent use, and its user bounds it.
type Queue[T any] struct {
	flows map[Owner]*flow[T]
	turns flowList[T] // the same flows; the first is served next
	size  int
}

// flow has the items of one owner. It is never empty.
type flow[T any] struct {
	owner Owner
	items []T
	next  *flow[T]
}

// flowList is a singly linked list, in which a turn costs no allocation.
type flowList[T any] struct{ first, last *flow[T] }

func (l *flowList[T]) push(f *flow[T]) {
	if l.first == nil {
		l.first = f
	} else {
		l.last.next = f
	}
	l.last = f
}

func (l *flowList[T]) pop() *flow[T] {
	f := l.first
	l.first = f.next
	f.next = nil
	return f
}

// Len returns the number of items.
func (q *Queue[T]) Len() int { return q.size }

// Push appends an item to its owner's queue.
func (q *Queue[T]) Push(o Owner, item T) {
	f := q.flows[o]
	if f == nil {
		if q.flows == nil {
			q.flows = map[Owner]*flow[T]{}
		}
		f = &flow[T]{owner: o}
		q.flows[o] = f
		q.turns.push(f)
	}
	f.items = append(f.items, item)
	q.size++
}

// PushFront undoes a Pop: the item becomes the oldest of its owner, whose turn it is again.
func (q *Queue[T]) PushFront(o Owner, item T) {
	q.Push(o, item)
	f := q.flows[o]
	copy(f.items[1:], f.items)
	f.items[0] = item
	if q.turns.first == f {
		return
	}
	before := q.turns.first
	for before.next != f {
		before = before.next
	}
	before.next = f.next
	if q.turns.last == f {
		q.turns.last = before
	}
	f.next = q.turns.first
	q.turns.first = f
}

// Peek returns the item that Pop would return.
func (q *Queue[T]) Peek() (item T, ok bool) {
	if q.size == 0 {
		return item, false
	}
	return q.turns.first.items[0], true
}

// Pop removes the oldest item of the owner whose turn it is.
func (q *Queue[T]) Pop() (item T, ok bool) {
	if q.size == 0 {
		return item, false
	}
	f := q.turns.pop()
	item = f.items[0]
	clear(f.items[:1]) // for the garbage collector
	f.items = f.items[1:]
	q.size--
	if len(f.items) > 0 {
		q.turns.push(f) // the owner's next item waits until all other owners have had a turn
	} else {
		delete(q.flows, f.owner)
	}
	return item, true
}

// SkipStale removes the stale items that Pop would return next for the owner whose turn it is, so that they don't cost
// that owner its turn. It leaves the owner's last item.
func (q *Queue[T]) SkipStale(isStale func(item T) bool) {
	for f := q.turns.first; f != nil && len(f.items) > 1 && isStale(f.items[0]); {
		clear(f.items[:1]) // for the garbage collector
		f.items = f.items[1:]
		q.size--
	}
}

// Fill forms a batch. It offers the items in the order of Pop, and removes those that take accepts, until the queue is
// empty or take reports that the batch is full. An owner whose item is declined is passed over for the rest of the
// call, and comes first in the next one.
func (q *Queue[T]) Fill(take func(item T) (accepted, full bool)) {
	var declined flowList[T]
	for q.turns.first != nil {
		accepted, full := take(q.turns.first.items[0])
		if accepted {
			q.Pop()
		} else {
			declined.push(q.turns.pop())
		}
		if full {
			break
		}
	}
	if declined.first == nil {
		return
	}
	// Put the declined owners in front of the others, so that a large item isn't starved by small ones.
	if q.turns.first != nil {
		declined.last.next = q.turns.first
		declined.last = q.turns.last
	}
	q.turns = declined
}

// DropFor makes room in a full queue for an item of o, by longest queue drop: it removes the newest item of the owner
// who has most. It removes nothing if o would then have more than that owner, and the new item is the one to refuse.
func (q *Queue[T]) DropFor(o Owner) (item T, ok bool) {
	most := 1 // the length of o's queue with the new item, which another queue must exceed
	if own := q.flows[o]; own != nil {
		most += len(own.items)
	}
	var longest *flow[T]
	for f := q.turns.first; f != nil; f = f.next {
		if len(f.items) > most {
			longest = f
			most = len(f.items)
		}
	}
	if longest == nil {
		return item, false
	}
	// The flow has at least two items, so it doesn't become empty.
	item = longest.items[most-1]
	clear(longest.items[most-1:]) // for the garbage collector
	longest.items = longest.items[:most-1]
	q.size--
	return item, true
}
