package workload

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/client"
)

// script builds a history. Each call takes a millisecond, and begins after the one before has ended.
type script struct {
	ops   []*Op
	clock int64
}

func (s *script) add(o *Op) *Op {
	s.clock += 2
	o.ID = len(s.ops)
	o.Key = "k"
	o.Call = s.clock * 1e6
	o.Return = (s.clock + 1) * 1e6
	if o.Outcome == "" {
		o.Outcome = OK
	}
	s.ops = append(s.ops, o)
	return o
}

// put adds a successful put. The first one creates the document.
func (s *script) put(token string, index uint64) *Op {
	created := true
	for _, o := range s.ops {
		if o.Kind == KindPut {
			created = false
		}
	}
	return s.add(&Op{Kind: KindPut, Token: token, Index: index, Created: created})
}

func (s *script) read(level, token string, revision, index uint64) *Op {
	return s.sees(level, index, Seen{Revision: revision, Title: token, Content: token, Rest: restOf(token)})
}

func (s *script) sees(level string, index uint64, seen Seen) *Op {
	return s.add(&Op{Kind: KindRead, Level: level, Index: index, Seen: &seen})
}

func (s *script) seesOther(index uint64, seen Seen) *Op {
	return s.add(&Op{Kind: KindReadOther, Level: client.LevelLocal, Index: index, Seen: &seen})
}

func (s *script) absent(level string, index uint64) *Op {
	return s.add(&Op{Kind: KindRead, Level: level, Index: index})
}

// threeParts adds writes that each set another part of the document.
func (s *script) threeParts() {
	s.put("t1", 10)
	s.add(&Op{Kind: KindPutSnippet, Token: "t2", Index: 11})
	s.add(&Op{Kind: KindPatch, Token: "t3", Index: 12})
}

const linear = client.LevelLinearizable

// histories are histories of one document, with the checkers that must report them.
var histories = []struct {
	name   string
	make   func(s *script)
	broken string
}{
	{"a correct history", func(s *script) {
		s.absent(linear, 1)
		s.put("a", 10)
		s.read(linear, "a", 10, 10)
		s.add(&Op{Kind: KindEmbed, Token: "m", Index: 11})
		s.sees(linear, 12, Seen{Revision: 11, Title: "a", Content: "a", Model: "m", Rest: restOf("a")})
		s.add(&Op{Kind: KindPutSnippet, Token: "b", Index: 13})
		s.sees(linear, 13, Seen{Revision: 13, Title: "a", Content: "b", Rest: restOf("a")})
		s.add(&Op{Kind: KindPatch, Token: "c", Index: 14, IfMatch: 13})
		s.sees(linear, 14, Seen{Revision: 14, Title: "c", Content: "b", Rest: restOf("a")})
		s.add(&Op{Kind: KindDelete, Index: 15})
		s.absent(linear, 15)
	}, ""},
	{"a stale linearizable read", func(s *script) {
		s.put("a", 10)
		s.put("b", 11)
		s.read(linear, "a", 10, 10)
	}, "linearizable fresh"},
	{"a stale read that is allowed", func(s *script) {
		s.put("a", 10)
		s.put("b", 11)
		s.read(client.LevelLocal, "a", 10, 10)
	}, ""},
	{"a lost write", func(s *script) {
		s.put("a", 10)
		s.put("b", 11)
		s.read(linear, "a", 10, 12)
	}, "linearizable prefix"},
	{"a document that is gone", func(s *script) {
		s.put("a", 10)
		s.absent(linear, 12)
	}, "linearizable prefix"},
	{"a deletion that comes back", func(s *script) {
		s.put("a", 10)
		s.add(&Op{Kind: KindDelete, Index: 11})
		s.read(linear, "a", 10, 12)
	}, "linearizable prefix"},
	{"a read of two states mixed", func(s *script) {
		s.put("a", 10)
		s.put("b", 11)
		s.sees(linear, 11, Seen{Revision: 11, Title: "b", Content: "a", Rest: restOf("a")})
	}, "linearizable prefix"},
	{"an embedding that outlives its text", func(s *script) {
		s.put("a", 10)
		s.add(&Op{Kind: KindEmbed, Token: "m", Index: 11})
		s.add(&Op{Kind: KindPutSnippet, Token: "b", Index: 12})
		s.sees(linear, 12, Seen{Revision: 12, Title: "a", Content: "b", Model: "m", Rest: restOf("a")})
	}, "linearizable prefix"},
	{"a damaged text", func(s *script) {
		s.put("a", 10)
		s.read(linear, "a", 10, 10).Seen.Damage = "half of it"
	}, "linearizable prefix"},
	{"two writers with one revision", func(s *script) {
		s.put("a", 10)
		s.add(&Op{Kind: KindPut, Token: "b", Index: 11, IfMatch: 10})
		s.add(&Op{Kind: KindPut, Token: "c", Index: 12, IfMatch: 10})
	}, "linearizable"},
	{"a refusal without a reason", func(s *script) {
		s.put("a", 10)
		s.add(&Op{Kind: KindPut, Token: "b", IfMatch: 10, Outcome: Refused, Code: "revision_mismatch", Current: 10})
	}, "linearizable"},
	{"not found, though it is there", func(s *script) {
		s.put("a", 10)
		s.add(&Op{Kind: KindPatch, Token: "b", Outcome: Refused, Code: "not_found"})
	}, "linearizable"},
	{"a write applied twice", func(s *script) {
		s.put("a", 10)
		s.put("b", 11)
		s.read(linear, "b", 11, 11)
		s.read(linear, "a", 12, 12)
	}, "linearizable prefix"},
	{"a failed write that was applied", func(s *script) {
		s.put("a", 10)
		s.add(&Op{Kind: KindPut, Token: "b", Outcome: Failed})
		s.read(linear, "b", 11, 11)
	}, "linearizable prefix"},
	{"an unknown write that was applied late", func(s *script) {
		s.put("a", 10)
		s.add(&Op{Kind: KindPut, Token: "b", Outcome: Unknown})
		s.read(linear, "a", 10, 10)
		s.read(linear, "b", 12, 12)
	}, ""},
	{"an unknown write that was applied, and taken back", func(s *script) {
		s.put("a", 10)
		s.add(&Op{Kind: KindPut, Token: "b", Outcome: Unknown})
		s.read(linear, "b", 12, 12)
		s.read(linear, "a", 10, 13)
	}, "linearizable"},
	{"an unknown deletion", func(s *script) {
		s.put("a", 10)
		s.add(&Op{Kind: KindDelete, Outcome: Unknown})
		s.absent(linear, 12)
	}, ""},
	{"a session that does not read its write", func(s *script) {
		s.put("a", 10)
		s.put("b", 11)
		s.read(client.LevelSession, "a", 10, 10)
	}, "session"},
	{"a session that goes back", func(s *script) {
		s.put("a", 10).Client = 2
		s.put("b", 11).Client = 2
		s.read(client.LevelLocal, "b", 11, 11).Client = 1
		s.read(client.LevelSession, "a", 10, 10).Client = 1
	}, "session"},
	{"a bounded read inside its bound", func(s *script) {
		s.put("a", 10)
		s.put("b", 11)
		s.read(client.LevelBounded, "a", 10, 10).BoundMs = 500
	}, ""},
	{"a bounded read that is too old", func(s *script) {
		s.put("a", 10)
		s.put("b", 11)
		s.clock += 500
		s.read(client.LevelBounded, "a", 10, 10).BoundMs = 400
	}, "fresh"},
	{"a state of the future", func(s *script) {
		s.put("a", 10)
		s.read(client.LevelLocal, "a", 10, 9)
	}, "prefix"},
	{"a pair that is torn", func(s *script) {
		s.add(&Op{Kind: KindPairWrite, Token: "a", Index: 10})
		s.add(&Op{Kind: KindPairWrite, Token: "b", Index: 11})
		seen := &Seen{Revision: 11, Title: "b", Content: "a", Titles: true}
		s.add(&Op{Kind: KindPairRead, Level: client.LevelLocal, Index: 11, Seen: seen})
	}, "atomic prefix"},
	{"a field that an older write set", func(s *script) {
		s.threeParts()
		s.sees(client.LevelLocal, 12, Seen{Revision: 12, Title: "t3", Content: "t2", Rest: restOf("t1")})
	}, ""},
	{"an older value of a field that the last write did not set", func(s *script) {
		s.threeParts()
		s.sees(client.LevelLocal, 12, Seen{Revision: 12, Title: "t3", Content: "t1", Rest: restOf("t1")})
	}, "prefix"},
	{"a value that nobody wrote, in a field that the last write did not set", func(s *script) {
		s.threeParts()
		s.sees(client.LevelSession, 12, Seen{Revision: 12, Title: "t3", Content: "never-written", Rest: restOf("t1")})
	}, "prefix"},
	{"an embedding that nobody set", func(s *script) {
		s.threeParts()
		s.sees(client.LevelBounded, 12, Seen{Revision: 12, Title: "t3", Content: "t2", Model: "t1", Rest: restOf("t1")})
	}, "prefix"},
	{"snippets behind the first that are gone", func(s *script) {
		s.threeParts()
		s.sees(client.LevelLocal, 12, Seen{Revision: 12, Title: "t3", Content: "t2", Rest: "x"})
	}, "prefix"},
	{"an unknown write behind the last that sets the field", func(s *script) {
		s.threeParts()
		s.add(&Op{Kind: KindPutSnippet, Token: "u", Outcome: Unknown})
		s.sees(client.LevelLocal, 13, Seen{Revision: 13, Title: "t3", Content: "u", Rest: restOf("t1")})
	}, ""},
	{"an unknown write in front of the last, which another has hidden", func(s *script) {
		s.put("t1", 10)
		s.add(&Op{Kind: KindPatch, Token: "u", Outcome: Unknown})
		s.add(&Op{Kind: KindPutSnippet, Token: "t2", Index: 12})
		s.sees(client.LevelLocal, 12, Seen{Revision: 12, Title: "u", Content: "t2", Rest: restOf("t1")})
	}, ""},
	{"half of an unknown write", func(s *script) {
		s.put("t1", 10)
		s.add(&Op{Kind: KindPut, Token: "u", Outcome: Unknown})
		s.sees(client.LevelLocal, 12, Seen{Revision: 12, Title: "u", Content: "t1", Rest: restOf("t1")})
	}, "prefix"},
	{"half of an unknown write, under another", func(s *script) {
		s.put("t1", 10)
		s.add(&Op{Kind: KindPut, Token: "u", Outcome: Unknown})
		s.add(&Op{Kind: KindPatch, Token: "t3", Index: 13})
		s.sees(client.LevelLocal, 13, Seen{Revision: 13, Title: "t3", Content: "u", Rest: restOf("t1")})
	}, "prefix"},
	{"an unknown write that was sent after what hides it", func(s *script) {
		s.put("t1", 10)
		s.add(&Op{Kind: KindPut, Token: "t2", Index: 20})
		s.add(&Op{Kind: KindPatch, Token: "u", Outcome: Unknown})
		s.sees(client.LevelLocal, 15, Seen{Revision: 15, Title: "u", Content: "t1", Rest: restOf("t1")})
	}, "prefix"},
	{"a revision that no write made", func(s *script) {
		s.put("t1", 10)
		s.add(&Op{Kind: KindPut, Token: "u", Outcome: Unknown})
		s.sees(client.LevelLocal, 15, Seen{Revision: 15, Title: "t1", Content: "t1", Rest: restOf("t1")})
	}, "prefix"},
	{"a document that was deleted with its owner", func(s *script) {
		s.put("a", 10)
		s.add(&Op{Kind: KindDeleteOwner, Index: 11, Deleted: 1})
		s.absent(linear, 11)
		s.add(&Op{Kind: KindDeleteOwner, Index: 12})
		s.put("b", 13).Created = true
		s.read(linear, "b", 13, 13)
	}, ""},
	{"a deletion by owner that comes back", func(s *script) {
		s.put("a", 10)
		s.add(&Op{Kind: KindDeleteOwner, Index: 11, Deleted: 1})
		s.read(linear, "a", 10, 12)
	}, "linearizable prefix"},
	{"a deletion by owner that finds nothing, though it is there", func(s *script) {
		s.put("a", 10)
		s.add(&Op{Kind: KindDeleteOwner, Index: 11})
	}, "linearizable"},
	{"half of a pair that is deleted", func(s *script) {
		s.add(&Op{Kind: KindPairWrite, Token: "a", Index: 10})
		s.add(&Op{Kind: KindPairDelete, Index: 11, Deleted: 1})
	}, "atomic"},
	{"a text of a pair that is not what was written", func(s *script) {
		s.add(&Op{Kind: KindPairWrite, Token: "a", Index: 10})
		s.seesOther(11, Seen{Revision: 10, Title: "a", Content: "b", Rest: restOf("a")})
	}, "prefix"},
	{"an import", func(s *script) {
		s.add(&Op{Kind: KindImport, Token: "a", Index: 10})
		s.add(&Op{Kind: KindImport, Token: "b", Index: 12, Again: true})
		s.seesOther(11, Seen{Revision: 11, Title: "b", Content: "b", Rest: restOf("b")})
		s.seesOther(12, Seen{Revision: 12, Title: "b", Content: "b", Rest: restOf("b")})
		s.seesOther(15, Seen{Revision: 15, Title: "b", Content: "b", Rest: restOf("b")})
	}, ""},
	{"a line of an import that was applied twice, though it was sent once", func(s *script) {
		s.add(&Op{Kind: KindImport, Token: "b", Index: 12})
		s.seesOther(15, Seen{Revision: 15, Title: "b", Content: "b", Rest: restOf("b")})
	}, "prefix"},
	{"a line of an import that is lost", func(s *script) {
		s.add(&Op{Kind: KindImport, Token: "b", Index: 12})
		s.add(&Op{Kind: KindReadOther, Level: client.LevelLocal, Index: 15})
	}, "prefix"},
	{"the life of a collection", func(s *script) {
		s.add(&Op{Kind: KindCollPut, Token: "3", Index: 10, Created: true})
		s.add(&Op{Kind: KindCollPut, Token: "4", Index: 11})
		s.add(&Op{Kind: KindCollRead, Level: linear, Index: 11, Seen: &Seen{Revision: 11, Title: "4"}})
		s.add(&Op{Kind: KindCollDelete, Index: 12, IfMatch: 11})
		s.add(&Op{Kind: KindCollRead, Level: linear, Index: 12})
		s.add(&Op{Kind: KindCollPut, Token: "5", Index: 13, Created: true, IfAbsent: true})
		s.add(&Op{Kind: KindCollRead, Level: linear, Index: 13, Seen: &Seen{Revision: 13, Title: "5"}})
	}, ""},
	{"a collection that comes back", func(s *script) {
		s.add(&Op{Kind: KindCollPut, Token: "3", Index: 10, Created: true})
		s.add(&Op{Kind: KindCollDelete, Index: 12})
		s.add(&Op{Kind: KindCollRead, Level: linear, Index: 13, Seen: &Seen{Revision: 10, Title: "3"}})
	}, "linearizable prefix"},
	{"a collection that keeps its old settings", func(s *script) {
		s.add(&Op{Kind: KindCollPut, Token: "3", Index: 10, Created: true})
		s.add(&Op{Kind: KindCollPut, Token: "4", Index: 11})
		s.add(&Op{Kind: KindCollRead, Level: linear, Index: 13, Seen: &Seen{Revision: 11, Title: "3"}})
	}, "linearizable prefix"},
	{"a collection that is made twice", func(s *script) {
		s.add(&Op{Kind: KindCollPut, Token: "3", Index: 10, Created: true})
		s.add(&Op{Kind: KindCollPut, Token: "4", Index: 11, Created: true})
	}, "linearizable"},
}

func TestHistories(t *testing.T) {
	for _, h := range histories {
		t.Run(h.name, func(t *testing.T) {
			s := new(script)
			h.make(s)
			got := map[string]bool{}
			note := func(found []Violation) {
				for _, v := range found {
					got[v.Checker] = true
				}
			}
			_, found := CheckLinearizable(s.ops, 1, "")
			note(found)
			_, found = CheckPrefix("prefix", s.ops, s.ops)
			note(found)
			_, found = CheckFresh(s.ops, client.LevelLinearizable)
			note(found)
			_, found = CheckFresh(s.ops, client.LevelBounded)
			note(found)
			_, found = CheckSessions(s.ops)
			note(found)
			_, found = CheckPairs(s.ops)
			note(found)
			for name := range strings.FieldsSeq(h.broken) {
				if !got[name] {
					t.Errorf("the checker %q does not report it; these do: %v", name, got)
				}
			}
			if h.broken == "" && len(got) > 0 {
				t.Errorf("it is correct, but reported by %v", got)
			}
		})
	}
}

func TestTooManyUnknownOutcomesForPorcupine(t *testing.T) {
	s := new(script)
	for range MaxUnknowns + 1 {
		s.add(&Op{Kind: KindPut, Token: "x", Outcome: Unknown})
	}
	if _, found := CheckLinearizable(s.ops, 1, ""); len(found) != 1 {
		t.Errorf("%d unknown outcomes: %v", len(s.ops), found)
	}
}

func TestPictureOfAViolation(t *testing.T) {
	s := new(script)
	dir := t.TempDir()
	s.put("a", 10)
	s.absent(linear, 11)
	_, _ = CheckLinearizable(s.ops, 1, dir)
	if _, err := os.Stat(filepath.Join(dir, "linearizable-k.html")); err != nil {
		t.Error(err)
	}
}

func TestCheckCreates(t *testing.T) {
	ops := []*Op{
		{Kind: KindCreate, Token: "acked", Outcome: OK},
		{Kind: KindCreate, Token: "unknown", Outcome: Unknown},
		{Kind: KindCreate, Token: "failed", Outcome: Failed},
	}
	for _, c := range []struct {
		name  string
		there map[string]int // how often each document exists
		want  int
	}{
		{"the unknown write was applied", map[string]int{"acked": 1, "unknown": 1}, 0},
		{"the unknown write was not applied", map[string]int{"acked": 1}, 0},
		{"a lost write", map[string]int{}, 1},
		{"a write applied twice", map[string]int{"acked": 2}, 1},
		{"an unknown write applied twice", map[string]int{"acked": 1, "unknown": 2}, 1},
		{"a failed write that was applied", map[string]int{"acked": 1, "failed": 1}, 1},
		{"a document that nobody wrote", map[string]int{"acked": 1, "who": 1}, 1},
	} {
		if _, found := CheckCreates(ops, "n1", seenTimes(c.there)); len(found) != c.want {
			t.Errorf("%s: %v; want %d", c.name, found, c.want)
		}
	}
}

// seenTimes returns documents with these titles, each so many times.
func seenTimes(times map[string]int) map[string][]*Seen {
	there := map[string][]*Seen{}
	for title, n := range times {
		for range n {
			there[title] = append(there[title], &Seen{Title: title, Content: title, Rest: restOf(title)})
		}
	}
	return there
}

func TestQueueThatNobodyWrote(t *testing.T) {
	s := newNodeState("n1")
	s.queues["q"] = &Seen{}
	if _, found := s.queueReads(nil); len(found) != 1 {
		t.Error(found)
	}
}

func TestCompareStates(t *testing.T) {
	state := func(node, text string) *NodeState {
		s := newNodeState(node)
		s.Facts["document c/d"] = text
		s.Facts["collection c"] = "1"
		return s
	}
	if found := CompareStates([]*NodeState{state("n1", "x"), state("n2", "x")}); len(found) != 0 {
		t.Error(found)
	}
	if found := CompareStates([]*NodeState{state("n1", "x"), state("n2", "y")}); len(found) != 1 {
		t.Error(found)
	}
	missing := state("n2", "x")
	delete(missing.Facts, "document c/d")
	if found := CompareStates([]*NodeState{state("n1", "x"), missing}); len(found) != 1 {
		t.Error(found)
	}
	if found := CompareStates(nil); len(found) != 1 {
		t.Error(found)
	}
}

func TestDamagedText(t *testing.T) {
	text := textOf("t1-2")
	if token, damage := tokenOf(text); token != "t1-2" || damage != "" {
		t.Errorf("%s %s", token, damage)
	}
	for _, bad := range []string{text[:len(text)-1], text + "x", strings.Replace(text, " ", "  ", 1)} {
		if _, damage := tokenOf(bad); damage == "" {
			t.Errorf("%.40q is not reported as damaged", bad)
		}
	}
}

func TestCheckAnswers(t *testing.T) {
	for _, c := range []struct {
		op    Op
		right bool
	}{
		{Op{Kind: KindPut, Status: 413, Code: "body_too_large"}, false},
		{Op{Kind: KindPut, Status: 503, Code: "no_leader"}, true},
		{Op{Kind: KindPut, Status: 404, Code: "not_found"}, false},
		{Op{Kind: KindPatch, Status: 404, Code: "not_found"}, true},
		{Op{Kind: KindRead, Status: 404, Code: "not_found"}, true},
		{Op{Kind: KindRead, Status: 400, Code: "invalid_parameter"}, false},
		{Op{Kind: KindPut, Status: 412, Code: "revision_mismatch"}, false},
		{Op{Kind: KindPut, Status: 412, Code: "revision_mismatch", IfMatch: 7}, true},
		{Op{Kind: KindCollPut, Status: 412, Code: "already_exists"}, false},
		{Op{Kind: KindCollPut, Status: 412, Code: "already_exists", IfAbsent: true}, true},
		{Op{Kind: KindPut, Status: 409, Code: "write_conflict"}, true},
		{Op{Kind: KindImport, Status: 422, Code: "invalid_field"}, false},
		{Op{Kind: KindPatch, Status: 429, Code: "rate_limited"}, false},
		{Op{Kind: KindAppend, Status: 404, Code: "not_found"}, false},
	} {
		if found := CheckAnswers([]*Op{&c.op}); (len(found) == 0) != c.right {
			t.Errorf("%+v: %v", c.op, found)
		}
	}
}

func TestCheckLimits(t *testing.T) {
	sets := []*Op{
		{Kind: KindLimits, Token: "1", Outcome: OK, Index: 10, Call: 1},
		{Kind: KindLimits, Token: "2", Outcome: OK, Index: 20, Call: 2},
		{Kind: KindLimits, Token: "3", Outcome: Unknown, Call: 3},
		{Kind: KindLimits, Token: "4", Outcome: Failed, Call: 4},
	}
	for _, c := range []struct {
		token string
		index uint64
		right bool
	}{
		{"", 9, true}, {"1", 9, true}, {"1", 15, true}, {"2", 15, true}, {"3", 25, true}, {"2", 25, true},
		{"", 10, false}, {"1", 20, false}, {"4", 25, false}, {"5", 25, false},
	} {
		read := &Op{Kind: KindLimitsRead, Outcome: OK, Index: c.index, Call: 5, Return: 6}
		if c.token != "" {
			read.Seen = &Seen{Title: c.token}
		}
		if n, found := CheckLimits(sets, []*Op{read}); n != 1 || (len(found) == 0) != c.right {
			t.Errorf("%q at %d: %v", c.token, c.index, found)
		}
	}
	other := limitOf(3)
	other.RateLimits[0].Burst++
	if seeLimits(&other).Damage == "" {
		t.Error("a mix of two limits is not reported")
	}
}

func TestCheckQueues(t *testing.T) {
	ops := []*Op{
		{Kind: KindAppend, Token: "a", Outcome: OK, Index: 10},
		{Kind: KindAppend, Token: "b", Outcome: OK, Index: 11},
		{Kind: KindPop, Outcome: OK, Index: 12},
		{Kind: KindAppend, Token: "c", Outcome: OK, Index: 12},
		{Kind: KindAppend, Token: "d", Outcome: Unknown},
	}
	for _, c := range []struct {
		content  string // "" is absent
		rev, at  uint64
		accepted bool
	}{
		{"", 0, 9, true}, {"a", 10, 10, true}, {"a b", 11, 11, true}, {"b c", 12, 15, true}, {"b c d", 14, 15, true},
		{"", 0, 10, false}, {"a", 10, 11, false}, {"b", 12, 12, false},
		{"b c c", 12, 12, false}, {"a b", 11, 12, false}, {"b c", 13, 15, false},
	} {
		read := &Op{Kind: KindQueueRead, Outcome: OK, Index: c.at}
		if c.content != "" {
			read.Seen = &Seen{Revision: c.rev, Parts: strings.Fields(c.content)}
		}
		if n, found := CheckQueues("prefix", ops, []*Op{read}); n != 1 || (len(found) == 0) != c.accepted {
			t.Errorf("%q at %d: %v", c.content, c.at, found)
		}
	}
	damaged := &Op{Kind: KindQueueRead, Outcome: OK, Index: 15}
	damaged.Seen = &Seen{Revision: 14, Parts: []string{"b", "c", "d"}, Damage: "another title"}
	if _, found := CheckQueues("prefix", ops, []*Op{damaged}); len(found) != 1 {
		t.Errorf("damaged by the call of unknown outcome: %v", found)
	}
}

func TestCheckUnknown(t *testing.T) {
	for unknown, want := range map[int]int{60: 0, 200: 1} {
		var ops []*Op
		for i := range 1000 {
			o := &Op{Kind: KindPut, Outcome: OK}
			if i < unknown {
				o.Outcome = Unknown
			}
			ops = append(ops, o)
		}
		if found := CheckUnknown(ops); len(found) != want {
			t.Errorf("%d of %d unknown: %v", unknown, len(ops), found)
		}
	}
}
