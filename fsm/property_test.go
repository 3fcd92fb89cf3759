package fsm

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"testing"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

// smallRules returns limits that random commands reach.
func smallRules() rules {
	r := formatRules()
	r.retentionMs = 4000
	r.maxRows = 3
	r.maxSnippets = 4
	r.maxColls = 2
	r.maxOwnerDocs = 2
	return r
}

// between draws a number, all equally likely. rapid's own ranges prefer the first values, so
// most logs would have one entry.
func between(t *rapid.T, label string, low, high int) int {
	n := 0
	for range 10 {
		n <<= 1
		if rapid.Bool().Draw(t, label) {
			n++
		}
	}
	return low + n%(high-low+1)
}

// pick draws one of the options, all equally likely.
func pick[T any](t *rapid.T, label string, options []T) T {
	return options[between(t, label, 0, len(options)-1)]
}

// The functions below make random commands for few collections, documents and texts, so that
// most commands find something.
func genSnippet(t *rapid.T) *command.SnippetInput {
	s := text(pick(t, "content", []string{"", "x", "y", "text of 20 characters"}))
	s.Vector = genVector(t)
	s.Model = pick(t, "model", []string{"", "m", "n"})
	return s
}

func genVector(t *rapid.T) []byte {
	return vector(pick(t, "dimension", []int{0, 0, 0, 2, 2, 3}))
}

func genMetric(t *rapid.T) string {
	return pick(t, "metric", []string{"cosine", "cosine", "cosine", "dot"})
}

// verbs has those that add data more often than those that delete it.
var verbs = []string{
	"put", "put", "put", "put", "put", "put", "patch", "patch", "delete", "putsnip", "putsnip", "putsnip", "putsnip",
	"patchsnip", "patchsnip", "delsnip", "delsnip", "embed", "embed", "embed", "owner", "putcoll",
	"put", "put", "putsnip", "patchsnip", "delsnip", "delsnip", "delsnip", "embed", "delcoll", "found", "found",
	"vectors", "vectors", "vectors", "vectors", "drop", "drop", "append", "append", "patchfound",
}

// genExpiry returns a time at which a document expires; 0: never. The log has such times.
func genExpiry(t *rapid.T) int64 {
	return pick(t, "expires", []int64{0, 0, 0, 0, t0 + 500, t0 + 3*MaxClockJumpMs, t0 + 20*MaxClockJumpMs})
}

func genFound(t *rapid.T, last uint64) (found []*command.FoundDocument) {
	for range between(t, "found documents", 0, 3) {
		found = append(found, &command.FoundDocument{
			Id:       pick(t, "id", []string{"d1", "d2", "d3"}),
			Revision: uint64(between(t, "revision", 1, int(max(last, 1)))),
		})
	}
	return found
}

func genMutation(t *rapid.T, last uint64) *command.Mutation {
	id := pick(t, "id", []string{"d1", "d2", "d3"})
	index := uint32(between(t, "index", 0, 4))
	var m *command.Mutation
	switch pick(t, "verb", verbs) {
	case "put":
		m = putDoc(id)
		p := m.GetPutDocument()
		for range pick(t, "snippets", []int{0, 1, 2, 3, 3, 4, 5}) {
			p.Snippets = append(p.Snippets, genSnippet(t))
		}
		p.Title = pick(t, "title", []string{"", "T"})
		p.Metadata = pick(t, "metadata", [][]byte{nil, []byte(`{"a":1}`), []byte(`{"a":"x","b":true}`)})
		p.Metric = genMetric(t)
		if rapid.Bool().Draw(t, "created elsewhere") {
			p.CreatedMs = new(t0 - int64(between(t, "created", 0, 3)))
		}
		p.ExpiresMs = genExpiry(t)
		if o := pick(t, "owner", []string{"", "", "o1", "o2"}); o != "" {
			p.Owner = &command.Owner{Type: "agent", Id: o}
		}
	case "patch":
		m = patchDoc(id, pick(t, "title", []string{"", "U"}), pick(t, "patch", []string{"", `{"a":null}`, `{"c":[1]}`}))
		if rapid.Bool().Draw(t, "with expiry") {
			m.GetPatchDocument().ExpiresMs = new(genExpiry(t))
		}
	case "delete":
		m = deleteDoc(id)
		m.GetDeleteDocument().MissingOk = rapid.Bool().Draw(t, "missing ok")
	case "append":
		m = appendSnips(id)
		for range between(t, "snippets", 0, 2) {
			m.GetAppendSnippets().Snippets = append(m.GetAppendSnippets().Snippets, genSnippet(t))
		}
		m.GetAppendSnippets().Metric = genMetric(t)
	case "putsnip":
		m = withMetric(genMetric(t), putSnip(id, index, genSnippet(t)))
	case "patchsnip":
		p := &command.PatchSnippet{Id: id, Index: index, Vector: genVector(t)}
		if rapid.Bool().Draw(t, "with content") {
			p.Content = new(pick(t, "content", []string{"", "x", "z"}))
		}
		if rapid.Bool().Draw(t, "with model") {
			p.Model = new("p")
		}
		m = withMetric(genMetric(t), patchSnip(p))
	case "delsnip":
		m = deleteSnip(id, index)
	case "embed":
		m = withMetric(genMetric(t),
			embed(id, pick(t, "dimension", []int{2, 2, 3}),
				rapid.SliceOfN(rapid.Uint32Range(0, 3), 0, 3).Draw(t, "indexes")...))
	case "owner":
		return in(genColl(t), deleteOwner(pick(t, "owner", []string{"o1", "o2"})))
	case "found":
		m = deleteFound(false, genFound(t, last)...)
		if between(t, "named", 0, 3) == 0 {
			m.GetDeleteDocuments().Ids = []string{id}
		}
	case "patchfound":
		m = patchFound(`{"n":1}`, genFound(t, last)...)
	case "vectors":
		numbers := rapid.SliceOfN(rapid.Uint64Range(0, 15), 0, 6).Draw(t, "numbers")
		m = setVectors(uint32(pick(t, "collection's number", []int{1, 1, 1, 2, 3})),
			pick(t, "dimension", []int{2, 2, 2, 3}), numbers...)
		m.GetSetVectors().Metric = genMetric(t)
		if between(t, "condition", 0, 14) == 0 {
			m.Condition = ifPresent
		}
		return in(genColl(t), m)
	case "drop":
		return in(genColl(t), &command.Mutation{Op: &command.Mutation_DropVectors{DropVectors: &command.DropVectors{
			CollectionId: uint32(pick(t, "collection's number", []int{1, 1, 1, 2, 3})),
			Dimension:    pick(t, "dimension", []uint32{2, 2, 3}),
		}}})
	case "putcoll":
		p := &command.PutCollection{}
		if rapid.Bool().Draw(t, "with dimension") {
			p.Dimension = new(pick(t, "dimension", []uint32{0, 2, 3}))
		}
		if rapid.Bool().Draw(t, "with metric") {
			p.Metric = new(genMetric(t))
		}
		if rapid.Bool().Draw(t, "with analyzer") {
			p.Analyzer = new(pick(t, "analyzer", []string{"standard", "english"}))
			p.Reindex = rapid.Bool().Draw(t, "reindex")
		}
		if rapid.Bool().Draw(t, "with embedder") {
			p.Embedder = new(pick(t, "embedder", []string{"", "e", "e", "e"}))
			p.Reembed = rapid.Bool().Draw(t, "reembed")
		}
		if rapid.Bool().Draw(t, "with approximate") {
			p.Approximate = new(rapid.Bool().Draw(t, "approximate"))
		}
		m = putColl(p)
	case "delcoll":
		m = deleteColl()
	}
	switch between(t, "condition", 0, 14) {
	case 0:
		m.Condition = ifAbsent
	case 1:
		m.Condition = ifPresent
	case 2:
		m.Condition = ifRevision(uint64(between(t, "revision", 1, int(max(last, 1)))))
	}
	return in(genColl(t), m)
}

func genColl(t *rapid.T) string {
	return pick(t, "collection", []string{"c", "c", "c", "c", "c", "c", "c", "other", "other", "third"})
}

func genCommand(t *rapid.T, last uint64, ms int64) *command.Command {
	var c *command.Command
	switch between(t, "kind", 0, 11) {
	case 0:
		c = pick(t, "system", []func() *command.Command{
			tick, func() *command.Command { return initCluster("cluster-1") },
			func() *command.Command { return initCluster("cluster-2") },
			func() *command.Command { return setMember("n1", "h:1") },
			func() *command.Command { return setMember("n2", "h:2") },
			func() *command.Command { return removeMember("n1") },
		})()
	case 1, 2:
		var list []*command.Mutation
		for range between(t, "mutations", 0, 4) {
			list = append(list, genMutation(t, last))
		}
		c = batchOf(list...)
	default:
		c = mutation(genMutation(t, last))
	}
	c.ProposedMs = ms
	if between(t, "keyed", 0, 2) == 0 {
		keyed(pick(t, "key", []string{"k1", "k2", "k3", "k4", "k5"}), pick(t, "request", []string{"r", "r", "r", "s"}), c)
	}
	return c
}

// genKeys turns a command into one for a collection with ids per owner. Some of its keys are for the other kind of ids.
func genKeys(t *rapid.T, c *command.Command) {
	for _, m := range append(c.GetBatch().GetMutations(), c.GetMutation()) {
		if put := m.GetPutCollection(); put != nil {
			put.IdsPerOwner = pick(t, "ids", []*bool{nil, new(true), new(true), new(false)})
		}
		owner := ownerOf(m.GetPutDocument().GetOwner())
		if o := pick(t, "owner", []string{"", "o1", "o1", "o2"}); o != "" && m.GetPutDocument() == nil {
			owner = snippet.Owner{Type: "agent", ID: o}
			if m.DocumentID() != "" && m.GetCondition() == nil {
				m.Condition = &command.Condition{IfOwner: ownerMessage(owner)}
			}
		}
		for _, f := range append(m.GetDeleteDocuments().GetDocuments(), m.GetPatchDocuments().GetDocuments()...) {
			f.Id = snippet.DocumentKey(f.GetId(), owner)
		}
		if between(t, "built for global ids", 0, 7) == 0 {
			continue
		}
		for key := range m.ClientKeys() {
			*key = snippet.DocumentKey(*key, owner)
		}
	}
}

// plan is a log with its decoded commands.
type plan struct {
	logs     []*raft.Log
	commands [][]*command.Command // nil for Raft's own entries
}

func genPlan(t *rapid.T, tb testing.TB, level uint32) plan {
	var p plan
	index, term, ms := uint64(1), uint64(1), t0
	first := []*command.Command{mutation(putDoc("d1", text("x"), text("y"), text("z"))),
		mutation(ownedDoc("d2", "o1", embedded("x", 2), text("y")))}
	perOwner := level >= command.DocumentKeysLevel && between(t, "ids per owner", 0, 2) == 0
	if perOwner {
		create := putColl(&command.PutCollection{IdsPerOwner: new(true)})
		first[1].GetMutation().GetPutDocument().Id = snippet.DocumentKey("d2", snippet.Owner{Type: "agent", ID: "o1"})
		first = append([]*command.Command{mutation(create)}, first...)
	}
	p.logs = append(p.logs, logOf(index, term, entryOf(tb, first...)))
	p.commands = append(p.commands, first)
	for range between(t, "entries", 1, 80) {
		index += uint64(pick(t, "step", []int{1, 1, 1, 1, 2}))
		if between(t, "election", 0, 7) == 0 {
			term++
		}
		if between(t, "configuration", 0, 9) == 0 {
			p.logs = append(p.logs, &raft.Log{Index: index, Term: term, Type: raft.LogConfiguration})
			p.commands = append(p.commands, nil)
			continue
		}
		var commands []*command.Command
		for range between(t, "commands", 1, 4) {
			ms += int64(pick(t, "time", []int{0, 1, 500, -300, 2 * MaxClockJumpMs}))
			c := genCommand(t, index, ms)
			if perOwner {
				genKeys(t, c)
			}
			commands = append(commands, c)
		}
		p.logs = append(p.logs, logOf(index, term, entryOf(tb, commands...)))
		p.commands = append(p.commands, commands)
	}
	return p
}

// TestSameLogSameState applies random logs. However a log is cut into batches, whichever
// entries are delivered twice, and wherever there are restarts, snapshots and restores, the
// visible state must be the same to the byte, and each command must have the same result.
func TestSameLogSameState(t *testing.T) {
	testenv.Long(t)
	testRandomLogs(t, storage.NewestLevel)
}

func TestSameOldLogSameState(t *testing.T) {
	testenv.Long(t)
	testRandomLogs(t, firstLevel, command.DocumentKeysLevel)
}

// testRandomLogs applies each log at one of the levels.
func testRandomLogs(t *testing.T, levels ...uint32) {
	t.Parallel()
	shared := sharedFor(t)
	root, run := t.TempDir(), 0
	seen := map[command.Outcome]int{}
	rapid.Check(t, func(rt *rapid.T) {
		run++
		dir := filepath.Join(root, strconv.Itoa(run))
		defer os.RemoveAll(dir)
		level := pick(rt, "level", levels)
		p := genPlan(rt, t, level)
		plain := machineIn(t, filepath.Join(dir, "plain"), shared)
		plain.rules = smallRules()
		plain.level = level
		plain.open()
		defer plain.close()
		wild := &wildMachine{machine: machineIn(t, "", shared), dir: dir, rt: rt}
		wild.level = level
		wild.rules = smallRules()
		wild.rules.batchBytes = pick(rt, "bytes of a commit", []int{1, 300, maxBatchBytes})
		wild.fresh()
		defer func() { wild.close() }()

		state := newModel()
		state.Level = level
		results := make([][]*command.Result, len(p.logs))
		for i, l := range p.logs {
			answer := plain.f.Apply(l)
			if p.commands[i] == nil {
				continue
			}
			results[i] = answer.([]*command.Result)
			for j, want := range state.apply(l.Index, l.Term, plain.rules, p.commands[i]) {
				r := results[i][j]
				seen[r.GetOutcome()]++
				if r.GetOutcome() != want.outcome || r.GetReplayed() != want.replayed || r.GetIndex() != want.index {
					rt.Fatalf("entry %d command %d: %s\nthe model says %s, replayed %t, index %d",
						l.Index, j, show(r), want.outcome, want.replayed, want.index)
				}
			}
		}
		wild.deliver(p, results)
		if plain.fatal != nil || wild.fatal != nil {
			rt.Fatalf("Fatal: %v, %v", plain.fatal, wild.fatal)
		}
		if a, b := plain.dump(), wild.dump(); a != b {
			rt.Fatalf("the states differ:\n%s\n%s", a, b)
		}
		plainNow, points := plain.verified()
		if wildNow, wildPoints := wild.verified(); wildNow != plainNow || !slices.Equal(points, wildPoints) {
			rt.Fatalf("the state hashes differ: %v with %v, and %v with %v", plainNow, points, wildNow, wildPoints)
		}
		pa, ta := plain.f.Applied()
		if wa, wt := wild.f.Applied(); wa != pa || wt != ta || pa != p.logs[len(p.logs)-1].Index {
			rt.Fatalf("positions %d/%d and %d/%d", pa, ta, wa, wt)
		}
		if diff := state.compare(wild.machine); diff != "" {
			rt.Fatalf("the state is not the model's: %s", diff)
		}
	})
	t.Logf("%d logs, outcomes %v", run, seen)
}

// wildMachine is a machine that is disturbed between the batches.
type wildMachine struct {
	*machine
	dir  string
	rt   *rapid.T
	made int
}

// fresh opens an empty machine in a new directory.
func (w *wildMachine) fresh() {
	w.made++
	w.machine.dir = filepath.Join(w.dir, fmt.Sprint("wild", w.made))
	w.open()
}

// deliver applies the log in random batches with random events between them, and compares the
// results with those of the plain machine.
func (w *wildMachine) deliver(p plan, results [][]*command.Result) {
	for from := 0; from < len(p.logs); {
		to := from + between(w.rt, "slice", 1, 8)
		to = min(to, len(p.logs))
		for i, answer := range w.f.ApplyBatch(p.logs[from:to]) {
			if results[from+i] == nil {
				if answer != nil {
					w.rt.Fatalf("entry %d has the answer %v", p.logs[from+i].Index, answer)
				}
				continue
			}
			if answer == nil { // skipped: it was applied before
				if i, _ := w.f.Applied(); p.logs[from].Index > i {
					w.rt.Fatalf("entry %d was skipped", p.logs[from].Index)
				}
				continue
			}
			for j, r := range answer.([]*command.Result) {
				if !proto.Equal(r, results[from+i][j]) {
					w.rt.Fatalf("entry %d command %d: %s\nand %s", p.logs[from+i].Index, j, show(r), show(results[from+i][j]))
				}
			}
		}
		if w.fatal != nil {
			w.rt.Fatalf("Fatal: %v", w.fatal)
		}
		from = w.event(p, to)
	}
}

// event may disturb the machine. It returns where the log continues.
func (w *wildMachine) event(p plan, next int) int {
	back := between(w.rt, "delivered again", 0, 5)
	switch between(w.rt, "event", 0, 9) {
	case 0: // a restart, after which Raft replays entries
		w.restart()
		return max(0, next-back)
	case 1: // a snapshot is taken and restored
		if !w.caughtUp() {
			return next
		}
		if err := w.restoreOwn(w.snapshot()); err != nil {
			w.rt.Fatalf("restore: %v", err)
		}
	case 2: // a new node receives a snapshot and continues
		if !w.caughtUp() {
			return next
		}
		old := *w.machine
		id := old.snapshot()
		w.level = firstLevel // the snapshot must raise it
		w.fresh()
		err := w.receive(&old, id)
		old.close()
		if err != nil {
			w.rt.Fatalf("receive: %v", err)
		}
	case 3: // entries come again without a restart
		return max(0, next-back)
	}
	return next
}

// caughtUp reports whether a snapshot may be taken.
func (w *wildMachine) caughtUp() bool {
	at, _ := w.f.Applied()
	return at > 0 && w.f.delivered >= at
}

// compare reads the state as clients do and returns how it differs from the model, or "".
func (m *model) compare(x *machine) string {
	v, err := x.store.View()
	if err != nil {
		return err.Error()
	}
	defer v.Close()
	colls, err := v.Collections("", snippet.MaxPage)
	if err != nil {
		return err.Error()
	}
	var names []string
	for _, c := range colls {
		names = append(names, c.Name)
		if diff := m.compareColl(x, c); diff != "" {
			return fmt.Sprintf("collection %q: %s", c.Name, diff)
		}
	}
	if want := slices.Sorted(maps.Keys(m.Colls)); !slices.Equal(names, want) {
		return fmt.Sprintf("collections %v, want %v", names, want)
	}
	members := map[string]string{}
	for _, n := range x.f.Members() {
		members[n.GetNodeId()] = n.GetRaftAddr()
	}
	if !maps.Equal(members, m.Members) || x.f.ClusterID() != m.Cluster || x.f.ClockMs() != m.Clock ||
		x.f.TickTerm() != m.TickTerm {
		return fmt.Sprintf("members %v, cluster %q, clock %d, tick %d; want %v, %q, %d, %d",
			members, x.f.ClusterID(), x.f.ClockMs(), x.f.TickTerm(), m.Members, m.Cluster, m.Clock, m.TickTerm)
	}
	for key := range m.Keys {
		if row := x.idempotencyRow(key); row == nil {
			return fmt.Sprintf("no idempotency row of key %q", key)
		}
	}
	return ""
}

func (m *model) compareColl(x *machine, c snippet.Collection) string {
	want := m.Colls[c.Name]
	if want == nil {
		return "should not exist"
	}
	v, err := x.store.View()
	if err != nil {
		return err.Error()
	}
	defer v.Close()
	page, err := v.Documents(context.Background(), c.ID,
		snippet.ListQuery{Order: snippet.ByID, Limit: snippet.MaxPage})
	if err != nil {
		return err.Error()
	}
	var snippets, vectors, expiring uint64
	got := map[string]*modelDoc{}
	for _, d := range page.Documents {
		g := &modelDoc{
			Owner:   d.Owner.ID,
			Title:   d.Title,
			Meta:    jsonOf(d.Metadata),
			Created: d.CreatedMs,
			Updated: d.UpdatedMs,
			Expires: d.ExpiresMs,
			Rev:     d.Revision,
		}
		list, err := v.Snippets(context.Background(), c.ID, &d, 0, d.SnippetCount, true)
		if err != nil {
			return err.Error()
		}
		embedded := 0
		for _, s := range list {
			g.Snippets = append(g.Snippets,
				modelSnippet{
					Number:  s.Number,
					Content: s.Content,
					Vector:  s.Vector.Dimension(),
					Model:   s.Model,
					Rev:     s.Revision,

					ByEmbedder: s.ByEmbedder,
				})
			embedded += min(s.Vector.Dimension(), 1)
		}
		if d.SnippetCount != len(list) || d.EmbeddedCount != embedded {
			return fmt.Sprintf("document %q counts %d and %d, has %d and %d",
				d.ID, d.SnippetCount, d.EmbeddedCount, len(list), embedded)
		}
		snippets += uint64(len(list))
		vectors += uint64(embedded)
		if d.ExpiresMs != 0 {
			expiring++
		}
		got[d.ID] = g
	}
	if g, w := canonical(got), canonical(want.Docs); g != w {
		return fmt.Sprintf("documents\n%s\nwant\n%s", g, w)
	}
	without := map[uint64]string{}
	for _, d := range got {
		for _, s := range d.Snippets {
			if s.Vector == 0 {
				without[s.Number] = s.Content
			}
		}
	}
	texts, err := v.WithoutVector(context.Background(), &c, 0, c.NextSnippet)
	if err != nil {
		return err.Error()
	}
	for _, text := range texts {
		if content, ok := without[text.Number]; !ok || content != text.Content {
			return fmt.Sprintf("text %d, %q, is listed without a vector, but has one", text.Number, text.Content)
		}
	}
	if len(texts) != len(without) {
		return fmt.Sprintf("%d texts are listed without a vector, there are %d", len(texts), len(without))
	}
	if c.Embedder != want.Embedder || c.StaleBelow != want.Stale || c.Dimension != want.Dim ||
		string(c.Metric) != want.Metric || string(c.Analyzer) != want.Analyzer || c.Approximate != want.Approximate ||
		c.Revision != want.Rev {
		return fmt.Sprintf("%+v, want %+v", c, *want)
	}
	listed, err := v.Expired(context.Background(), c.ID, math.MaxInt64-1, snippet.MaxPage)
	if err != nil || len(listed) != int(expiring) {
		return fmt.Sprintf("%d documents are listed as expiring, there are %d: %v", len(listed), expiring, err)
	}
	counts := []uint64{c.Documents, c.Snippets, c.Embedded, c.Expiring}
	if have := []uint64{uint64(len(got)), snippets, vectors, expiring}; !reflect.DeepEqual(counts, have) {
		return fmt.Sprintf("the counters are %v, want %v", counts, have)
	}
	return ""
}

// canonical formats documents. An empty list is the same as none.
func canonical(docs map[string]*modelDoc) string {
	for _, d := range docs {
		if len(d.Meta) == 0 {
			d.Meta = nil
		}
		if len(d.Snippets) == 0 {
			d.Snippets = nil
		}
	}
	b, err := json.MarshalIndent(docs, "", " ")
	if err != nil {
		return err.Error()
	}
	return string(b)
}
