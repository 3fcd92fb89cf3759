package fair

// Queue has a FIFO queue for each owner, and serves these round-robin. The zero value is an empty queue. It is not safe
// for concurrent use, and its user bounds it.
type Queue[T any] struct {
	items map[Owner][]T // no slice is empty
	turns []Owner       // the keys of items; the first is served next
	size  int
}

// Len returns the number of items.
func (q *Queue[T]) Len() int { return q.size }

// Push appends an item to its owner's queue.
func (q *Queue[T]) Push(o Owner, item T) {
	if q.items == nil {
		q.items = map[Owner][]T{}
	}
	own := q.items[o]
	if len(own) == 0 {
		q.turns = append(q.turns, o)
	}
	q.items[o] = append(own, item)
	q.size++
}

// Peek returns the item that Pop would return.
func (q *Queue[T]) Peek() (item T, ok bool) {
	if q.size == 0 {
		return item, false
	}
	return q.items[q.turns[0]][0], true
}

// Pop removes the oldest item of the owner whose turn it is.
func (q *Queue[T]) Pop() (item T, ok bool) {
	if q.size == 0 {
		return item, false
	}
	o := q.turns[0]
	own := q.items[o]
	item, own[0] = own[0], item // zeroed for the garbage collector
	q.size--
	q.turns = q.turns[1:]
	if len(own) == 1 {
		delete(q.items, o)
		return item, true
	}
	q.items[o] = own[1:]
	q.turns = append(q.turns, o)
	return item, true
}

// DropFor makes room in a full queue for an item of o, by longest queue drop: it removes the newest item of the owner
// who has most. It removes nothing if o would then have more than that owner, and the new item is the one to refuse.
func (q *Queue[T]) DropFor(o Owner) (item T, ok bool) {
	longest := o
	for _, other := range q.turns {
		if len(q.items[other]) > len(q.items[longest]) {
			longest = other
		}
	}
	own := q.items[longest]
	last := len(own) - 1
	if last <= len(q.items[o]) {
		return item, false
	}
	item, own[last] = own[last], item
	q.items[longest] = own[:last]
	q.size--
	return item, true
}
