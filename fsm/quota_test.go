package fsm

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

const (
	overQuota    = command.Outcome_QUOTA_EXCEEDED
	usagePending = command.Outcome_USAGE_PENDING
)

func putQuota(documents, bytes uint64) *command.Mutation {
	return putColl(&command.PutCollection{Quota: &command.Quota{Documents: documents, Bytes: bytes}})
}

// expect applies a command and fails the test unless it has the outcome.
func (m *machine) expect(want command.Outcome, c *command.Command) *command.Result {
	m.tb.Helper()
	r := m.one(c)
	if r.GetOutcome() != want {
		m.tb.Fatalf("%s, want %s", show(r), want)
	}
	return r
}

// usages are what the owners of all collections store, by the collection's name and the owner's id.
type usages map[[2]string]snippet.Usage

// usages computes the usage from the texts and vectors, as a user would, and fails the test if View.Usage differs.
func (m *machine) usages() usages {
	m.tb.Helper()
	v := m.view()
	defer v.Close()
	colls, err := v.Collections("", 0)
	must(m.tb, err)
	computed, read := usages{}, usages{}
	for _, c := range colls {
		page, err := v.Documents(m.tb.Context(), c.ID, snippet.ListQuery{Order: snippet.ByID, Limit: snippet.MaxPage})
		must(m.tb, err)
		for _, d := range page.Documents {
			if d.Owner.IsZero() {
				continue
			}
			u := computed[[2]string{c.Name, d.Owner.ID}]
			u.Owner, u.Documents = d.Owner, u.Documents+1
			u.Bytes += uint64(len(d.ID) + len(d.Title) + len(d.Metadata))
			snippets, err := v.Snippets(m.tb.Context(), c.ID, &d, 0, 0, true)
			must(m.tb, err)
			for _, s := range snippets {
				if u.Bytes += uint64(len(s.Content)); !s.ByEmbedder {
					u.Bytes += uint64(len(s.Vector))
				}
			}
			computed[[2]string{c.Name, d.Owner.ID}] = u
		}
		for q, more := (snippet.UsageQuery{Limit: 1}), true; more; {
			page, err := v.Usage(m.tb.Context(), &c, q)
			must(m.tb, err)
			for _, u := range page.Owners {
				read[[2]string{c.Name, u.Owner.ID}], q.After = u, u.Owner
			}
			more = page.More
		}
	}
	if !maps.Equal(computed, read) {
		m.tb.Fatalf("the usage is %v, the documents have %v", read, computed)
	}
	return computed
}

func (m *machine) usageOf(owner string) snippet.Usage { return m.usages()[[2]string{"c", owner}] }

func TestEveryWriteThatGrowsIsRefusedAtTheQuota(t *testing.T) {
	m := newMachine(t)
	m.must(putQuota(0, 10), putColl(&command.PutCollection{Embedder: new("e")}))
	revision := m.must(ownedDoc("d", "o1", text("123456789"))).GetDocument().GetRevision()
	for _, tt := range []struct {
		name      string
		m         *command.Mutation
		requested uint64
	}{
		{"a new document", ownedDoc("e", "o1"), 1},
		{"a replacement", putDoc("d", text("123456789"), text("ab")), 2},
		{"a title", patchDoc("d", "abc", ""), 3},
		{"metadata", patchDoc("d", "", `{"a":1}`), 7},
		{"metadata by filter", patchFound(`{"a":1}`, &command.FoundDocument{Id: "d", Revision: revision}), 7},
		{"an append", appendSnips("d", embedded("a", 2)), 9},
		{"a snippet", putSnip("d", 0, text("1234567890")), 1},
		{"a snippet's patch", patchSnip(&command.PatchSnippet{Id: "d", Content: new("12345678901")}), 2},
		{"embeddings", embed("d", 2, 0), 8},
	} {
		want := &command.QuotaViolation{Resource: "bytes", Limit: 10, Used: 10, Requested: tt.requested}
		if r := m.one(mutation(tt.m)); r.GetOutcome() != overQuota || !proto.Equal(r.GetQuota(), want) {
			t.Errorf("%s: %s", tt.name, show(r))
		}
	}
	if r := m.must(setVectors(1, 2, 0)); r.GetUpdated() != 1 || m.usageOf("o1").Bytes != 10 {
		t.Errorf("an embedder's vector: %s, %v", show(r), m.usageOf("o1"))
	}
	m.must(ownedDoc("e", "o2", text("another")), putDoc("nobody's", text("is not limited")))
	m.verified()
}

func TestAnOwnerBeyondItsQuotaCanShrink(t *testing.T) {
	m := newMachine(t)
	for _, id := range []string{"a", "b", "c", "d"} {
		m.must(ownedDoc(id, "o1", text("xx"), text("yy")))
	}
	m.must(putQuota(1, 0))
	m.must(appendSnips("a", text("bytes are not limited")))
	m.must(putQuota(1, 1))
	m.must(putDoc("a", text("less")), putDoc("a", text("same")), deleteSnip("b", 0), deleteDoc("b"))
	// Only the net change of a batch counts.
	m.expect(doneOutcome, batchOf(ownedDoc("e", "o1", text("1234")), deleteDoc("c")))
	m.expect(doneOutcome, batchOf(deleteDoc("e"), ownedDoc("f", "o1")))
	r := m.expect(overQuota, batchOf(deleteDoc("d"), ownedDoc("g", "o1"), ownedDoc("h", "o1"), deleteSnip("a", 0)))
	want := &command.QuotaViolation{Resource: "documents", Limit: 1, Used: 3, Requested: 1}
	if r.GetFailedOperation() != 2 || !proto.Equal(r.GetQuota(), want) {
		t.Error(show(r))
	}
	const usageRow = `qagent\x00o1`
	before := m.dump()
	if m.must(deleteOwner("o1")); !strings.Contains(before, usageRow) || strings.Contains(m.dump(), usageRow) {
		t.Errorf("the usage row must go with the last document:\n%s", m.dump())
	}
	m.must(putQuota(0, 0), ownedDoc("a", "o1", text("no quota")), ownedDoc("b", "o1"))
}

func TestCommandsOfOneEntryShareTheQuota(t *testing.T) {
	m := newMachine(t)
	m.must(putQuota(2, 0))
	rs := m.apply(mutation(ownedDoc("a", "o1")), mutation(ownedDoc("b", "o1")),
		keyed("k", "r", mutation(ownedDoc("c", "o1"))))
	if rs[1].GetOutcome() != command.Outcome_CREATED || rs[2].GetOutcome() != overQuota {
		t.Fatalf("%s, %s", show(rs[1]), show(rs[2]))
	}
	m.must(deleteDoc("a"))
	if r := m.expect(overQuota, keyed("k", "r", mutation(ownedDoc("c", "o1")))); r.GetQuota().GetUsed() != 2 {
		t.Errorf("the replay: %s", show(r))
	}
}

func TestALargeOwnerIsCountedInSeveralEntries(t *testing.T) {
	testCountingOfALargeOwner(t, newMachine(t))
}

func TestALargeOwnerFromAnOldLogIsCounted(t *testing.T) {
	testCountingOfALargeOwner(t, newMachineAt(t, firstLevel))
}

// testCountingOfALargeOwner writes documents at the machine's level, and sets a quota at the newest.
func testCountingOfALargeOwner(t *testing.T, m *machine) {
	m.f.rules.maxCounted = 4
	for i := range 9 {
		m.must(ownedDoc(fmt.Sprint("d", i), "o1", text("x")))
	}
	m.one(setLevel(storage.NewestLevel))
	m.expect(command.Outcome_LIMIT_EXCEEDED, batchOf(putQuota(9, 0), ownedDoc("new", "o1")))
	m.must(putQuota(9, 0))
	write := func() *command.Command { return keyed("k", "r", mutation(ownedDoc("new", "o1"))) }
	for range 2 {
		m.expect(usagePending, write())
	}
	m.must(deleteDoc("d0"), deleteDoc("d8"), appendSnips("d1", text("counted")), appendSnips("d7", text("not yet")))
	m.verified()
	for range 2 {
		m.expect(usagePending, write())
	}
	m.expect(command.Outcome_CREATED, write())
	m.must(ownedDoc("last", "o1"))
	m.expect(overQuota, mutation(ownedDoc("beyond", "o1")))

	// What a batch adds itself may be more than an entry counts.
	var first []*command.Mutation
	for i := range 8 {
		first = append(first, ownedDoc(fmt.Sprint("e", i), fmt.Sprint("new", i%2), text("x"), text("y")))
	}
	m.expect(doneOutcome, batchOf(first...))
	m.usages()
	m.verified()
}

func TestAPreparedPartReservesItsShareOfTheQuota(t *testing.T) {
	m := newShard(t)
	m.must(putQuota(3, 0), ownedDoc("a", "o1"))
	m.expect(overQuota, prepare("t0", ownedDoc("b", "o1"), ownedDoc("c", "o1"), ownedDoc("d", "o1")))
	m.expect(doneOutcome, prepare("t1", ownedDoc("b", "o1")))
	m.expect(doneOutcome, prepare("t2", ownedDoc("c", "o1")))
	m.restart()
	m.expect(writeConflict, mutation(ownedDoc("d", "o1")))
	m.expect(writeConflict, commitTxn("t3", m.index, &command.TxnOperation{Mutation: in("c", ownedDoc("d", "o1"))}))
	m.one(finish("t1", true))
	m.must(ownedDoc("d", "o1"))
	m.one(finish("t2", false))
	r := m.expect(overQuota, commitTxn("t4", m.index,
		&command.TxnOperation{Result: &command.Result{Outcome: command.Outcome_DELETED}},
		&command.TxnOperation{Result: &command.Result{Outcome: command.Outcome_DELETED}, SameOperation: true},
		&command.TxnOperation{Mutation: in("c", ownedDoc("e", "o1"))}))
	if r.GetFailedOperation() != 1 || r.GetQuota().GetUsed() != 3 {
		t.Error(show(r))
	}
	// The client of a prepared deletion may have been told that it is applied.
	m.expect(doneOutcome, prepare("t5", deleteDoc("a")))
	m.expect(writeConflict, mutation(ownedDoc("e", "o1")))
	m.expect(overQuota, batchOf(ownedDoc("e", "o1"), ownedDoc("f", "o1")))
	m.one(finish("t5", false))
	m.must(ownedDoc("e", "o1"))
	m.verified()
}

func TestMovesIgnoreTheQuotaAndCarryTheUsage(t *testing.T) {
	s := newShards(t, func(int) int { return 0 })
	from, to := s.machines[0], s.machines[1]
	for _, m := range s.machines {
		m.must(putColl(&command.PutCollection{Dimension: proto.Uint32(2)}))
	}
	for _, id := range []string{"a", "b", "c"} {
		from.must(ownedDoc(id, "o1", embedded("x", 2), text(strings.Repeat("staged ", 20))))
	}
	want := from.usageOf("o1")
	for _, m := range s.machines {
		m.must(putQuota(1, 1))
	}
	from.expect(overQuota, mutation(ownedDoc("d", "o1")))
	s.moveAll(1)
	r := to.expect(overQuota, mutation(appendSnips("a", text("x"))))
	if r.GetQuota().GetUsed() != want.Bytes || to.usageOf("o1") != want || len(from.usages()) != 0 {
		t.Errorf("%s, want %v", show(r), want)
	}
	s.moveAll(0)
	if from.usageOf("o1") != want || len(to.usages()) != 0 {
		t.Errorf("after the move back: %v", from.usages())
	}
	from.verified()
	to.verified()
}

func TestAnOwnerCreatesALimitedNumberOfCollections(t *testing.T) {
	testLimitOfCollections(t, newMachine(t))
}

// Below the level, an owner creates a collection only by writing to it, and the collection is never counted.
func TestAnOwnersCollectionsFromAnOldLogAreNotCounted(t *testing.T) {
	m := newMachineAt(t, command.QuotaLevel-1)
	m.expect(command.Outcome_OUT_OF_SCOPE, scoped("o1", in("old", putColl(&command.PutCollection{}))))
	m.expect(created, scoped("o1", in("old", putDoc("d"))))
	m.one(setLevel(command.QuotaLevel))
	testLimitOfCollections(t, m)
}

func testLimitOfCollections(t *testing.T, m *machine) {
	m.f.rules.maxOwnerColls = 2
	outOfScope, limit, created := command.Outcome_OUT_OF_SCOPE, command.Outcome_LIMIT_EXCEEDED, command.Outcome_CREATED
	empty := func(name string) *command.Mutation { return in(name, putColl(&command.PutCollection{})) }
	m.must(in("old", ownedDoc("d", "o1"))) // not counted, because an admin or an old log has created it
	m.expect(outOfScope, scoped("o1", in("a", putQuota(1, 0))))
	m.expect(created, scoped("o1", empty("a")))
	m.expect(outOfScope, scoped("o1", empty("a")))
	m.expect(created, scoped("o1", in("b", putDoc("d"))))
	m.expect(limit, scoped("o1", empty("c")))
	m.expect(limit, scoped("o1", in("c", putDoc("d"))))
	m.expect(created, scoped("o2", empty("d")))
	m.must(in("old", deleteColl()), in("d", deleteColl()))
	m.expect(limit, scoped("o1", empty("c")))
	m.must(in("a", deleteColl()))
	m.expect(created, scoped("o1", empty("c")))
	m.must(in("b", deleteColl()), in("c", deleteColl()))
	if strings.Contains(m.dump(), creatorPrefix) {
		t.Errorf("a row of a creator is left:\n%s", m.dump())
	}
}

func setDefaultQuota(documents, bytes uint64) *command.Command {
	set := &command.SetLimits{KeepRateLimits: true, DefaultQuota: &command.Quota{Documents: documents, Bytes: bytes}}
	return proposed(&command.Command{Op: &command.Command_SetLimits{SetLimits: set}})
}

func TestTheCollectionsOfOwnersGetTheDefaultQuota(t *testing.T) {
	m := newMachine(t)
	rate := &command.RateLimit{Scope: "token", Name: "*", WritesPerSecond: 1, Burst: 1}
	m.one(setLimits(rate))
	m.one(scoped("o1", in("earlier", putDoc("d"))))
	m.one(setDefaultQuota(1, 10))
	if len(m.f.Limits()) != 1 {
		t.Errorf("the default quota has changed the rate limits to %v", m.f.Limits())
	}
	m.one(setLimits()) // as a client that knows only rate limits
	m.restart()
	m.expect(overQuota, scoped("o1", in("refused", putDoc("d", text("more than ten bytes")))))
	m.one(scoped("o1", in("by-write", putDoc("d"))))
	m.one(scoped("o1", in("by-put", putColl(&command.PutCollection{}))))
	m.one(scoped("o1", in("lifted", putQuota(0, 0))))
	m.must(in("admins", ownedDoc("d", "o1")))
	m.expect(overQuota, scoped("o1", in("by-write", putDoc("e"))))
	m.expect(command.Outcome_OUT_OF_SCOPE, scoped("o1", in("by-write", putQuota(0, 0))))
	m.one(setDefaultQuota(0, 0))
	m.one(scoped("o1", in("later", putDoc("d"))))
	set := snippet.Quota{Documents: 1, Bytes: 10}
	for name, want := range map[string]snippet.Quota{
		"by-write": set, "by-put": set, "lifted": set, "earlier": {}, "admins": {}, "later": {},
	} {
		if got := m.collection(name).Quota; got != want {
			t.Errorf("%s has the quota %v, want %v", name, got, want)
		}
	}
}

func TestFinishKeepsThePreparedDefaultQuota(t *testing.T) {
	m := newShards(t, func(int) int { return 0 }).machines[0]
	m.one(setDefaultQuota(1, 0))
	create := func(id string, q *command.Quota) *command.Command {
		c := prepare(id, putColl(&command.PutCollection{DefaultQuota: q}))
		c.Scope = &command.Owner{Type: "agent", Id: "o1"}
		return c
	}
	m.expect(command.Outcome_WRONG_SHARD, create("outdated", nil))
	m.expect(command.Outcome_DONE, create("current", &command.Quota{Documents: 1}))
	m.one(setDefaultQuota(2, 0))
	m.one(finish("current", false))
	if got := m.collection("c").Quota; got.Documents != 1 {
		t.Errorf("the quota is %v, and the other shards have 1 document", got)
	}
}

// genQuotaPlan returns a random log in which quotas are set and removed, and owners create collections. It
// reaches the level after its first documents.
func genQuotaPlan(t *rapid.T, tb testing.TB, level uint32) plan {
	var p plan
	add := func(commands ...*command.Command) {
		p.logs = append(p.logs, logOf(uint64(len(p.logs)+1), 1, entryOf(tb, commands...)))
		p.commands = append(p.commands, commands)
	}
	quota := func() *command.Command {
		return mutation(putQuota(pick(t, "documents", []uint64{0, 1, 2}), pick(t, "bytes", []uint64{0, 10, 25, 50})))
	}
	add(mutation(putColl(&command.PutCollection{Embedder: new("e")})))
	add(mutation(ownedDoc("d1", "o1", text("x"), text("y"))))
	add(mutation(ownedDoc("d2", "o1", embedded("x", 2), text("y"))))
	add(mutation(setVectors(1, 2, 0)))
	add(setLevel(level))
	add(quota())
	for ms, entries := t0, between(t, "entries", 1, 60); entries > 0; entries-- {
		var commands []*command.Command
		for range pick(t, "commands", []int{1, 1, 1, 3}) {
			ms += int64(pick(t, "time", []int{0, 100}))
			c := genCommand(t, uint64(len(p.logs)), ms)
			for _, m := range append(c.GetBatch().GetMutations(), c.GetMutation()) {
				if m != nil && m.GetDeleteCollection() == nil && between(t, "likely to be applied", 0, 4) > 0 {
					m.Collection, m.Condition, c.Idempotency = "c", nil, nil
				}
				if level >= command.ByEmbedderLevel {
					genByEmbedder(t, m)
				}
			}
			switch between(t, "quota or scope", 0, 10) {
			case 0:
				c = at(ms, quota())
			case 10:
				if level >= command.DefaultQuotaLevel {
					c = at(ms, setDefaultQuota(pick(t, "documents", []uint64{0, 1}), pick(t, "bytes", []uint64{0, 25})))
				}
			case 1, 2, 3, 4, 5, 6:
				c.Scope = &command.Owner{Type: "agent", Id: "o1"}
			}
			commands = append(commands, c)
		}
		add(commands...)
	}
	return p
}

// genByEmbedder says who has made the vectors of a mutation.
func genByEmbedder(t *rapid.T, m *command.Mutation) {
	snippets := slices.Concat(m.GetPutDocument().GetSnippets(), m.GetAppendSnippets().GetSnippets())
	for _, s := range append(snippets, m.GetPutSnippet().GetSnippet()) {
		if len(s.GetVector()) > 0 {
			s.ByEmbedder = pick(t, "by embedder", []*bool{nil, new(true), new(false)})
		}
	}
}

// This is TestSameLogSameState for logs with quotas. Instead of a model, it checks each command against the usage that
// the documents have before and after it.
func TestSameLogSameStateWithQuotas(t *testing.T) {
	testenv.Long(t)
	testRandomLogsWithQuotas(t, storage.NewestLevel, storage.NewestLevel)
}

func TestSameOldLogSameStateWithQuotas(t *testing.T) {
	testenv.Long(t)
	testRandomLogsWithQuotas(t, firstLevel, command.QuotaLevel, command.DefaultQuotaLevel)
}

// testRandomLogsWithQuotas begins each log at the level first, and raises it to one of the later ones.
func testRandomLogsWithQuotas(t *testing.T, first uint32, later ...uint32) {
	t.Parallel()
	shared, root, run := sharedFor(t), t.TempDir(), 0
	seen := map[command.Outcome]int{}
	rapid.Check(t, func(rt *rapid.T) {
		run++
		dir := filepath.Join(root, strconv.Itoa(run))
		defer os.RemoveAll(dir)
		p := genQuotaPlan(rt, t, pick(rt, "level", later))
		plain := machineIn(t, filepath.Join(dir, "plain"), shared)
		plain.rules = smallRules()
		plain.rules.maxOwnerColls, plain.rules.maxCounted = 1, pick(rt, "counted rows", []int{1, 3, MaxCountedRows})
		plain.level = first
		plain.open()
		defer plain.close()

		results, before := make([][]*command.Result, len(p.logs)), usages{}
		for i, l := range p.logs {
			results[i] = plain.f.Apply(l).([]*command.Result)
			after := plain.usages()
			if r := results[i][0]; len(results[i]) == 1 && !r.GetReplayed() {
				seen[r.GetOutcome()]++
				if problem := checkAgainstQuotas(plain, r, before, after); problem != "" {
					rt.Fatalf("entry %d: %s: %s", l.Index, show(r), problem)
				}
			}
			before = after
		}
		plain.verified()
		if between(rt, "disturbed", 0, 5) < 5 { // restarts and snapshots take most of the time
			return
		}
		wild := &wildMachine{machine: machineIn(t, "", shared), dir: dir, rt: rt}
		wild.level = first
		wild.rules = plain.rules
		wild.fresh()
		defer func() { wild.close() }()
		wild.deliver(p, results)
		wild.verified()
		if a, b := plain.dump(), wild.dump(); a != b {
			rt.Fatalf("the states differ:\n%s\n%s", a, b)
		}
	})
	t.Logf("%d logs, outcomes %v", run, seen)
}

// checkAgainstQuotas returns what is wrong with the result of one command, or "".
func checkAgainstQuotas(m *machine, r *command.Result, before, after usages) string {
	for key, u := range after {
		q := m.collection(key[0]).Quota
		if q.Documents > 0 && u.Documents > max(q.Documents, before[key].Documents) ||
			q.Bytes > 0 && u.Bytes > max(q.Bytes, before[key].Bytes) {
			return fmt.Sprintf("%v has grown to %v with the quota %v", before[key], u, q)
		}
	}
	v := r.GetQuota()
	isUsed := func(u snippet.Usage) bool {
		return v.GetUsed() == map[string]uint64{"documents": u.Documents, "bytes": u.Bytes}[v.GetResource()]
	}
	if v != nil && (v.GetRequested() == 0 || v.GetUsed()+v.GetRequested() <= v.GetLimit() ||
		v.GetUsed() != 0 && !slices.ContainsFunc(slices.Collect(maps.Values(before)), isUsed)) {
		return fmt.Sprintf("the figures don't fit the usage %v", before)
	}
	return ""
}

// quotaEntries is a small log with quotas and owners' collections, which came with format level 6.
func quotaEntries() [][]*command.Command {
	existing := in("gone", putDoc("d"))
	existing.ExistingCollection = true
	return [][]*command.Command{
		{setLevel(command.QuotaLevel)},
		{keyed("q1", "r", scoped("o1", in("q", putColl(&command.PutCollection{}))))},
		{scoped("o1", in("q", putColl(&command.PutCollection{})))},
		{scoped("o1", in("q", putQuota(9, 0)))},
		{mutation(in("q", putQuota(1, 8)))},
		{keyed("q2", "r", mutation(in("q", ownedDoc("a", "o1", text("too long")))))},
		{mutation(in("q", ownedDoc("a", "o1"))), mutation(in("q", ownedDoc("b", "o1")))},
		{mutation(existing)},
	}
}

// defaultQuotaEntries is a small log with a default quota and an embedder's vectors that a client writes, which came
// with format level 7.
func defaultQuotaEntries() [][]*command.Command {
	return [][]*command.Command{
		{setLevel(command.DefaultQuotaLevel)},
		{setDefaultQuota(2, 8)},
		{setLimits()},
		{keyed("q1", "r", scoped("o1", in("q", putQuota(0, 0))))},
		{mutation(in("q", ownedDoc("a", "o1", returned("x", new(true)))))},
		{mutation(in("q", ownedDoc("a", "o1", returned("x", nil))))},
		{keyed("q2", "r", mutation(in("q", ownedDoc("a", "o1", returned("x", new(false))))))},
	}
}
