package workload

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
)

// CheckCreates checks the documents whose ids the server chose: a write that was
// applied twice made two. there has the documents of a node, by title.
func CheckCreates(ops []*Op, node string, there map[string][]*Seen) (checked int, found Violations) {
	const checker = "exactly_once"
	known := map[string]bool{}
	for _, o := range ops {
		if o.Kind != KindCreate {
			continue
		}
		checked++
		known[o.Token] = true
		n := len(there[o.Token])
		switch {
		case n > 1:
			found.Add(checker, o.Token, "#%d (%s) was applied %d times on %s", o.ID, o.Outcome, n, node)
		case n == 0 && o.Outcome == OK:
			found.Add(checker, o.Token, "#%d was acknowledged at index %d and is not on %s", o.ID, o.Index, node)
		case n == 1 && o.Outcome != OK && o.Outcome != Unknown:
			found.Add(checker, o.Token, "#%d was answered %s (%s), and is on %s", o.ID, o.Outcome, o.Code, node)
		}
		for _, seen := range there[o.Token] {
			if problem := created(o, seen); problem != "" {
				found.Add("durability", o.Token, "#%d on %s: %s", o.ID, node, problem)
			}
		}
	}
	for title := range there {
		if !known[title] {
			found.Add(checker, title, "nobody wrote it, and it is on %s", node)
		}
	}
	return checked, found
}

// created returns what is wrong with a document that was created and never
// changed.
func created(o *Op, seen *Seen) string {
	want := Seen{Revision: seen.Revision, Title: o.Token, Content: o.Token, Rest: restOf(o.Token)}
	if o.Outcome == OK && o.Index > 0 {
		want.Revision = o.Index
	}
	switch {
	case seen.Damage != "":
		return seen.Damage
	case !reflect.DeepEqual(*seen, want):
		return fmt.Sprintf("it is %+v, and was created as %+v", *seen, want)
	}
	return ""
}

// CheckLimits checks reads of the limits. Each shows what was set last up to its
// index, or something newer, because limits are always read as of now.
func CheckLimits(ops, reads []*Op) (checked int, found Violations) {
	sets := map[string]*Op{}
	acked := []uint64{}
	for _, o := range ops {
		if o.Kind != KindLimits || o.Outcome != OK && o.Outcome != Unknown {
			continue
		}
		sets[o.Token] = o
		if o.Outcome == OK {
			acked = append(acked, o.Index)
		}
	}
	slices.Sort(acked)
	for _, r := range reads {
		if r.Kind != KindLimitsRead || r.Outcome != OK {
			continue
		}
		checked++
		last := uint64(0)
		if i, exact := slices.BinarySearch(acked, r.Index); exact {
			last = r.Index
		} else if i > 0 {
			last = acked[i-1]
		}
		if problem := limitsShow(r, last, sets); problem != "" {
			found.Add("limits", "", "read #%d (%s, at %s, index %d): %s", r.ID, r.Level, r.Node, r.Index, problem)
		}
	}
	return checked, found
}

// limitsShow returns what is wrong with a read of the limits; last is the index
// at which they were last set, 0 for never.
func limitsShow(r *Op, last uint64, sets map[string]*Op) string {
	if r.Seen == nil {
		if last > 0 {
			return fmt.Sprintf("there are none, and they were set at %d", last)
		}
		return ""
	}
	o := sets[r.Seen.Title]
	switch {
	case r.Seen.Damage != "":
		return r.Seen.Damage
	case o == nil || o.Call >= r.Return:
		return fmt.Sprintf("they are %s, which nobody has set", r.Seen.Title)
	case o.Outcome == OK && o.Index < last:
		return fmt.Sprintf("they are %s of %d, and were set at %d again", r.Seen.Title, o.Index, last)
	}
	return ""
}

// CheckQueues checks that each read of a queue shows what the calls up to its
// index made of it: an append or a removal that was applied twice, late, or not
// at all, shows. A queue has one client, which waits for each call, so only the
// last one can have an unknown outcome. name is the name of the checker.
func CheckQueues(name string, ops, reads []*Op) (checked int, found Violations) {
	calls := map[string][]*Op{}
	for _, o := range ops {
		if (o.Kind == KindAppend || o.Kind == KindPop) && (o.Outcome == OK || o.Outcome == Unknown) {
			calls[o.Key] = append(calls[o.Key], o)
		}
	}
	byQueue := map[string][]*Op{}
	for _, r := range reads {
		if r.Kind == KindQueueRead && r.Outcome == OK {
			byQueue[r.Key] = append(byQueue[r.Key], r)
		}
	}
	for key, mine := range byQueue {
		checked += len(mine)
		slices.SortStableFunc(mine, func(a, b *Op) int { return cmp.Compare(a.Index, b.Index) })
		found = append(found, followQueue(name, key, calls[key], mine)...)
	}
	return checked, found
}

// followQueue replays the calls of a queue and compares the reads, by index.
func followQueue(name, key string, calls, reads []*Op) (found Violations) {
	var open []*Op
	acked := slices.DeleteFunc(slices.Clone(calls), func(o *Op) bool {
		if o.Outcome == Unknown {
			open = append(open, o)
		}
		return o.Outcome == Unknown
	})
	slices.SortStableFunc(acked, func(a, b *Op) int { return cmp.Compare(a.Index, b.Index) })
	var content []string
	at := 0
	revision := uint64(0)
	for _, r := range reads {
		for ; at < len(acked) && acked[at].Index <= r.Index; at++ {
			content, _ = applyQueue(acked[at], content)
			revision = acked[at].Index
		}
		late := content
		ok := true
		for _, o := range open {
			if late, ok = applyQueue(o, late); !ok {
				break
			}
		}
		openApplied := len(open) > 0 && r.Seen != nil && r.Seen.Damage == "" && slices.Equal(r.Seen.Parts, late)
		if problem := queueShows(r, content, revision); problem != "" && !openApplied {
			found.Add(name, key, "read #%d (%s, at %s, index %d): %s", r.ID, r.Level, r.Node, r.Index, problem)
		}
	}
	return found
}

// queueShows returns what is wrong with a read of a queue.
func queueShows(r *Op, content []string, revision uint64) string {
	switch {
	case r.Seen == nil && revision == 0:
		return ""
	case r.Seen == nil:
		return fmt.Sprintf("it is absent, and was written at %d", revision)
	case r.Seen.Damage != "":
		return r.Seen.Damage
	case r.Seen.Revision != revision || !slices.Equal(r.Seen.Parts, content):
		return fmt.Sprintf("it is %v (revision %d), and should be %v (%d)", r.Seen.Parts, r.Seen.Revision, content, revision)
	}
	return ""
}

func applyQueue(o *Op, q []string) ([]string, bool) {
	if o.Kind == KindAppend {
		return append(slices.Clone(q), o.Token), true
	}
	if len(q) == 0 {
		return nil, false
	}
	return q[1:], true
}
