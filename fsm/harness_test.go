package fsm

import (
	"context"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/goleak"
	"google.golang.org/protobuf/encoding/prototext"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/fsm/snapshot"
	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/storagetest"
)

// propertyRuns is how many random logs the property test tries without -rapid.checks. It
// takes about ten seconds.
const propertyRuns = "40"

func TestMain(m *testing.M) {
	flag.Parse()
	runsChosen := false
	flag.Visit(func(f *flag.Flag) { runsChosen = runsChosen || f.Name == "rapid.checks" })
	if !runsChosen {
		runs := propertyRuns
		if testing.Short() {
			runs = "20" // of which rapid runs a fifth
		}
		if err := flag.Set("rapid.checks", runs); err != nil {
			panic(err)
		}
	}
	goleak.VerifyTestMain(m)
}

// t0 is when the tests' commands are proposed.
const t0 = int64(1_700_000_000_000)

// firstLevel is the format level of a node that has applied nothing yet, and so that at which every log begins.
const firstLevel = 1

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

// machine is one node's state machine on a real RocksDB.
type machine struct {
	tb      testing.TB
	dir     string
	options storage.Options
	rules   rules
	level   uint32 // the format level at which open starts a new state
	shared  *storage.Shared
	store   *storage.Store
	snaps   *snapshot.Store
	f       *FSM
	fatal   error // of the last call of Options.Fatal

	index, term uint64 // of the last entry that apply made
}

// sharedFor returns the memory budget for all databases of a test.
func sharedFor(tb testing.TB) *storage.Shared {
	tb.Helper()
	s, err := storage.NewShared(storage.Options{Profile: storage.Small})
	must(tb, err)
	tb.Cleanup(s.Close)
	return s
}

// machineIn returns a machine for a directory. The caller opens and closes it.
func machineIn(tb testing.TB, dir string, shared *storage.Shared) *machine {
	return &machine{
		tb:      tb,
		dir:     dir,
		options: storage.Options{Profile: storage.Small, CloseTimeout: 10 * time.Second},
		rules:   formatRules(),
		level:   storage.NewestLevel,
		shared:  shared,
		term:    1,
	}
}

// newMachine opens a machine at the newest format level in a fresh directory, and closes it with the test.
func newMachine(tb testing.TB) *machine {
	tb.Helper()
	return newMachineAt(tb, storage.NewestLevel)
}

// newFollower opens the machine of a node that joins. It gets its format level from a snapshot or the log.
func newFollower(tb testing.TB) *machine {
	tb.Helper()
	return newMachineAt(tb, firstLevel)
}

// newMachineAt is newMachine for tests of replay, which name the level of their log.
func newMachineAt(tb testing.TB, level uint32) *machine {
	tb.Helper()
	m := machineIn(tb, tb.TempDir(), sharedFor(tb))
	m.level = level
	m.open()
	tb.Cleanup(m.close)
	return m
}

func (m *machine) open() {
	m.tb.Helper()
	dir := filepath.Join(m.dir, "state")
	openStore := storage.OpenStore
	_, err := os.Stat(dir)
	isNew := errors.Is(err, os.ErrNotExist)
	if isNew {
		openStore = storagetest.OpenEmpty
	}
	m.store, err = openStore(dir, m.options, m.shared)
	must(m.tb, err)
	if isNew && m.level != firstLevel {
		m.storeLevel(m.level)
	}
	m.snaps, err = snapshot.NewStore(filepath.Join(m.dir, "snapshots"), snapshot.Options{})
	must(m.tb, err)
	m.f, err = New(m.store, m.snaps, Options{Fatal: func(err error) { m.fatal = err }})
	must(m.tb, err)
	m.f.rules = m.rules
}

// storeLevel writes a format level into the store. Unlike a command, it takes no log index and doesn't start the
// replicated clock, so a test's first entry is still the machine's first.
func (m *machine) storeLevel(level uint32) {
	m.tb.Helper()
	db, release := m.store.DB()
	defer release()
	b := db.NewBatch()
	defer b.Destroy()
	b.SetLevel(level, "v9.8.7")
	must(m.tb, db.Commit(b, db.Position()))
}

func (m *machine) close() {
	m.tb.Helper()
	m.f.Close()
	if err := m.store.Close(); err != nil {
		m.tb.Errorf("close the store: %v", err)
	}
}

// restart closes and opens the machine on the same directory.
func (m *machine) restart() {
	m.tb.Helper()
	m.close()
	m.open()
}

// entryOf encodes one entry.
func entryOf(tb testing.TB, commands ...*command.Command) (data []byte) {
	tb.Helper()
	for _, c := range commands {
		b, err := command.Encode(c, storage.NewestLevel)
		must(tb, err)
		data = command.AppendCommand(data, b)
	}
	return data
}

func logOf(index, term uint64, data []byte) *raft.Log {
	return &raft.Log{Index: index, Term: term, Type: raft.LogCommand, Data: data}
}

// apply applies commands as the next entry and returns their results.
func (m *machine) apply(commands ...*command.Command) []*command.Result {
	m.tb.Helper()
	now, _ := m.f.Level()
	for _, c := range commands {
		// The state machine would ignore the command, and the test would pass without ever seeing its level.
		if level := c.GetSetLevel().GetLevel(); level != 0 && level < now {
			m.tb.Fatalf("the machine is at level %d: to test level %d, open it with newMachineAt", now, level)
		}
	}
	m.index++
	answer := m.f.Apply(logOf(m.index, m.term, entryOf(m.tb, commands...)))
	if m.fatal != nil {
		m.tb.Fatalf("entry %d: Fatal: %v", m.index, m.fatal)
	}
	return answer.([]*command.Result)
}

// one applies one command.
func (m *machine) one(c *command.Command) *command.Result {
	m.tb.Helper()
	return m.apply(c)[0]
}

// must applies mutations one by one and fails the test if one is refused.
func (m *machine) must(mutations ...*command.Mutation) *command.Result {
	m.tb.Helper()
	var r *command.Result
	for _, mu := range mutations {
		if r = m.one(mutation(mu)); !r.GetOutcome().Applied() {
			m.tb.Fatalf("%T: %s: %s", mu.GetOp(), r.GetOutcome(), r.GetDetail())
		}
	}
	return r
}

// view returns a view of the state, which the caller closes.
func (m *machine) view() *storage.View {
	m.tb.Helper()
	v, err := m.store.View()
	must(m.tb, err)
	return v
}

// dump returns the visible state, one row a line.
func (m *machine) dump() string {
	m.tb.Helper()
	v := m.view()
	defer v.Close()
	var b strings.Builder
	must(m.tb, v.Dump(context.Background(), func(cf, key, value []byte) error {
		if len(value) > 64 {
			sum := sha256.Sum256(value)
			value = sum[:]
		}
		_, err := fmt.Fprintf(&b, "%s %q = %x\n", cf, key, value)
		return err
	}))
	return b.String()
}

// verified fails the test unless the hash of the state is that of its rows. It returns
// the hash now, and those at the newest ticks.
func (m *machine) verified() (now storage.Point, ticks []storage.Point) {
	m.tb.Helper()
	v := m.view()
	defer v.Close()
	r, err := v.Verify(context.Background(), storage.VerifyOptions{})
	must(m.tb, err)
	now, ticks = m.f.StateHash()
	if !r.OK() || now != (storage.Point{Position: r.Position, Sum: r.Computed}) {
		m.tb.Fatalf("the state hash is %v, a scan finds %+v", now, r)
	}
	return now, ticks
}

// document reads a document with its snippets; nil if there is none.
func (m *machine) document(collection, id string) (*snippet.Document, []snippet.Snippet) {
	m.tb.Helper()
	v := m.view()
	defer v.Close()
	c, err := v.Collection(collection)
	must(m.tb, err)
	if c == nil {
		return nil, nil
	}
	d, err := v.Document(c.ID, id)
	must(m.tb, err)
	if d == nil {
		return nil, nil
	}
	s, err := v.Snippets(context.Background(), c.ID, d, 0, d.SnippetCount, true)
	must(m.tb, err)
	return d, s
}

func (m *machine) collection(name string) *snippet.Collection {
	m.tb.Helper()
	v := m.view()
	defer v.Close()
	c, err := v.Collection(name)
	must(m.tb, err)
	return c
}

// idempotencyRow returns what is stored under an idempotency key; nil for nothing.
func (m *machine) idempotencyRow(key string) []byte {
	m.tb.Helper()
	db, release := m.store.DB()
	defer release()
	b := db.NewBatch()
	defer b.Destroy()
	row, err := b.Idempotency(sha256.Sum256([]byte(key)))
	must(m.tb, err)
	return row
}

var configuration = raft.Configuration{Servers: []raft.Server{{Suffrage: raft.Voter, ID: "n1", Address: "h:1"}}}

// snapshot takes a snapshot as Raft does and returns its id.
func (m *machine) snapshot() string {
	m.tb.Helper()
	snap, err := m.f.Snapshot()
	must(m.tb, err)
	defer snap.Release()
	index, term := m.f.Applied()
	return m.persist(snap, index, term)
}

// persist writes a snapshot of that index to the machine's store and returns its id.
func (m *machine) persist(snap raft.FSMSnapshot, index, term uint64) string {
	m.tb.Helper()
	sink, err := m.snaps.Create(raft.SnapshotVersionMax, index, term, configuration, 1, nil)
	must(m.tb, err)
	must(m.tb, errors.Join(snap.Persist(sink), sink.Close()))
	return sink.ID()
}

// counting wraps a reader as raft does before it calls Restore.
type counting struct{ io.ReadCloser }

func (c counting) WrappedReadCloser() io.ReadCloser { return c.ReadCloser }

// restoreOwn restores a snapshot of this machine's own store.
func (m *machine) restoreOwn(id string) error {
	m.tb.Helper()
	_, r, err := m.snaps.Open(id)
	must(m.tb, err)
	defer r.Close()
	return m.f.Restore(counting{r})
}

// receive installs another machine's snapshot as a follower does: through its own
// snapshot store.
func (m *machine) receive(from *machine, id string) error {
	m.tb.Helper()
	meta, r, err := from.snaps.Open(id)
	must(m.tb, err)
	defer r.Close()
	sink, err := m.snaps.Create(raft.SnapshotVersionMax, meta.Index, meta.Term, meta.Configuration,
		meta.ConfigurationIndex, nil)
	must(m.tb, err)
	if _, err := io.Copy(sink, r); err != nil {
		_ = sink.Cancel()
		return err
	}
	if err := sink.Close(); err != nil {
		return err
	}
	return m.restoreOwn(sink.ID())
}

// ---- commands ----

func mutation(m *command.Mutation) *command.Command {
	if m.Collection == "" {
		m.Collection = "c"
	}
	return &command.Command{ProposedMs: t0, Op: &command.Command_Mutation{Mutation: m}}
}

func batchOf(mutations ...*command.Mutation) *command.Command {
	for _, m := range mutations {
		mutation(m)
	}
	return &command.Command{ProposedMs: t0, Op: &command.Command_Batch{Batch: &command.Batch{Mutations: mutations}}}
}

func at(ms int64, c *command.Command) *command.Command {
	c.ProposedMs = ms
	return c
}

func keyed(key, request string, c *command.Command) *command.Command {
	sum := sha256.Sum256([]byte(request))
	c.Idempotency = &command.Idempotency{Key: key, RequestHash: sum[:], RequestId: "id of " + request}
	return c
}

func when(c *command.Condition, m *command.Mutation) *command.Mutation {
	m.Condition = c
	return m
}

func in(collection string, m *command.Mutation) *command.Mutation {
	m.Collection = collection
	return m
}

// text is a snippet without a vector.
func text(content string) *command.SnippetInput {
	h := snippet.HashContent(content)
	return &command.SnippetInput{Content: content, ContentHash: h[:]}
}

// vector is the vector 1, 2, … of the dimension.
func vector(dimension int) []byte {
	v := make([]float32, dimension)
	for i := range v {
		v[i] = float32(i + 1)
	}
	return snippet.VectorOf(v)
}

// embedded is a snippet with a vector.
func embedded(content string, dimension int) *command.SnippetInput {
	s := text(content)
	s.Vector, s.Model = vector(dimension), "m"
	return s
}

func putDoc(id string, snippets ...*command.SnippetInput) *command.Mutation {
	return &command.Mutation{Op: &command.Mutation_PutDocument{PutDocument: &command.PutDocument{
		Id:       id,
		Snippets: snippets,
		Metric:   "cosine",
	}}}
}

func ownedDoc(id, owner string, snippets ...*command.SnippetInput) *command.Mutation {
	m := putDoc(id, snippets...)
	m.GetPutDocument().Owner = &command.Owner{Type: "agent", Id: owner}
	return m
}

func patchDoc(id, title, metadata string) *command.Mutation {
	p := &command.PatchDocument{Id: id}
	if title != "" {
		p.Title = new(title)
	}
	if metadata != "" {
		p.MetadataPatch = []byte(metadata)
	}
	return &command.Mutation{Op: &command.Mutation_PatchDocument{PatchDocument: p}}
}

func deleteDoc(id string) *command.Mutation {
	return &command.Mutation{Op: &command.Mutation_DeleteDocument{DeleteDocument: &command.DeleteDocument{Id: id}}}
}

func deleteIDs(ids ...string) *command.Mutation {
	return &command.Mutation{Op: &command.Mutation_DeleteDocuments{DeleteDocuments: &command.DeleteDocuments{Ids: ids}}}
}

func patchFound(metadata string, found ...*command.FoundDocument) *command.Mutation {
	return &command.Mutation{Op: &command.Mutation_PatchDocuments{PatchDocuments: &command.PatchDocuments{
		Documents:     found,
		MetadataPatch: []byte(metadata),
	}}}
}

func appendSnips(id string, snippets ...*command.SnippetInput) *command.Mutation {
	return &command.Mutation{Op: &command.Mutation_AppendSnippets{AppendSnippets: &command.AppendSnippets{
		Id:       id,
		Snippets: snippets,
		Metric:   "cosine",
	}}}
}

func putSnip(id string, index uint32, s *command.SnippetInput) *command.Mutation {
	return &command.Mutation{Op: &command.Mutation_PutSnippet{PutSnippet: &command.PutSnippet{
		Id:      id,
		Index:   index,
		Snippet: s,
		Metric:  "cosine",
	}}}
}

func patchSnip(p *command.PatchSnippet) *command.Mutation {
	if p.Content != nil && p.ContentHash == nil {
		h := snippet.HashContent(p.GetContent())
		p.ContentHash = h[:]
	}
	p.Metric = "cosine"
	return &command.Mutation{Op: &command.Mutation_PatchSnippet{PatchSnippet: p}}
}

func deleteSnip(id string, index uint32) *command.Mutation {
	return &command.Mutation{Op: &command.Mutation_DeleteSnippet{DeleteSnippet: &command.DeleteSnippet{
		Id:    id,
		Index: index,
	}}}
}

func embed(id string, dimension int, indexes ...uint32) *command.Mutation {
	p := &command.PutEmbeddings{Id: id, Model: "e", Metric: "cosine"}
	for _, i := range indexes {
		p.Embeddings = append(p.Embeddings, &command.EmbeddingInput{Index: i, Vector: vector(dimension)})
	}
	return &command.Mutation{Op: &command.Mutation_PutEmbeddings{PutEmbeddings: p}}
}

// embedAll marks the vectors as those of all snippets.
func embedAll(m *command.Mutation) *command.Mutation {
	m.GetPutEmbeddings().Complete = true
	return m
}

func deleteFound(more bool, found ...*command.FoundDocument) *command.Mutation {
	return &command.Mutation{Op: &command.Mutation_DeleteDocuments{DeleteDocuments: &command.DeleteDocuments{
		Documents: found,
		More:      more,
	}}}
}

// setVectors is what the database sends when a model has made vectors.
func setVectors(coll uint32, dimension int, numbers ...uint64) *command.Mutation {
	p := &command.SetVectors{CollectionId: coll, Model: "made", Metric: "cosine"}
	for _, n := range numbers {
		p.Vectors = append(p.Vectors, &command.NumberedVector{Number: n, Vector: vector(dimension)})
	}
	return &command.Mutation{Op: &command.Mutation_SetVectors{SetVectors: p}}
}

func deleteOwner(owner string) *command.Mutation {
	return &command.Mutation{Op: &command.Mutation_DeleteOwner{DeleteOwner: &command.DeleteOwner{Owner: &command.Owner{
		Type: "agent",
		Id:   owner,
	}}}}
}

func putColl(p *command.PutCollection) *command.Mutation {
	return &command.Mutation{Op: &command.Mutation_PutCollection{PutCollection: p}}
}

func deleteColl() *command.Mutation {
	return &command.Mutation{Op: &command.Mutation_DeleteCollection{DeleteCollection: &command.DeleteCollection{}}}
}

// proposed sets the time of a command.
func proposed(c *command.Command) *command.Command { return at(t0, c) }

func tick() *command.Command {
	return proposed(&command.Command{Op: &command.Command_Tick{Tick: &command.Tick{NodeId: "n1"}}})
}

func initCluster(id string) *command.Command {
	op := &command.Command_InitCluster{InitCluster: &command.InitCluster{ClusterId: id}}
	return proposed(&command.Command{Op: op})
}

func setMember(id, addr string) *command.Command {
	member := &command.Member{NodeId: id, RaftAddr: addr}
	return proposed(&command.Command{Op: &command.Command_SetMember{SetMember: &command.SetMember{Member: member}}})
}

func removeMember(id string) *command.Command {
	op := &command.Command_RemoveMember{RemoveMember: &command.RemoveMember{NodeId: id}}
	return proposed(&command.Command{Op: op})
}

func setLevel(level uint32) *command.Command {
	op := &command.Command_SetLevel{SetLevel: &command.SetLevel{Level: level, Release: "v9.8.7"}}
	return proposed(&command.Command{Op: op})
}

func setLimits(limits ...*command.RateLimit) *command.Command {
	op := &command.Command_SetLimits{SetLimits: &command.SetLimits{RateLimits: limits}}
	return proposed(&command.Command{Op: op})
}

func createToken(id string) *command.Command {
	token := &command.Token{Id: id, Hash: make([]byte, 32), Role: "read", CreatedMs: t0}
	return proposed(&command.Command{Op: &command.Command_CreateToken{CreateToken: &command.CreateToken{Token: token}}})
}

func revokeToken(id string) *command.Command {
	op := &command.Command_RevokeToken{RevokeToken: &command.RevokeToken{Id: id}}
	return proposed(&command.Command{Op: op})
}

// scoped is a mutation that may only touch documents of that agent.
func scoped(agent string, m *command.Mutation) *command.Command {
	c := mutation(m)
	c.Scope = &command.Owner{Type: "agent", Id: agent}
	return c
}

// show formats a result in one line. protobuf's own text has spaces at random.
func show(r *command.Result) string {
	return strings.Join(strings.Fields(prototext.MarshalOptions{}.Format(r)), " ")
}

// entriesOf returns the names in a directory.
func entriesOf(tb testing.TB, dir string) (names []string) {
	tb.Helper()
	entries, err := os.ReadDir(dir)
	must(tb, err)
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}
