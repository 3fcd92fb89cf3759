package fsm

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
)

const idsConflict = command.Outcome_IDS_CONFLICT

// model is the state machine as simple as possible: maps, and a deep copy for each command
// because it may fail. It shares only the protobuf types with the real one.
type model struct {
	Level    uint32 // the format level
	Colls    map[string]*modelColl
	NextID   int
	Clock    int64
	TickMs   int64
	Keys     map[string]*modelRow
	Queue    []string // keys, oldest first
	Cluster  string
	Members  map[string]string
	TickTerm uint64
}

type modelColl struct {
	ID          int // a new collection has another than a deleted one of the same name
	Dim         int
	Metric      string
	Analyzer    string
	Embedder    string
	Approximate bool
	PerOwner    bool
	Rev         uint64
	Next        uint64 // the number of the next text
	Stale       uint64 // texts with lower numbers will lose their vectors
	Docs        map[string]*modelDoc
}

type modelDoc struct {
	Owner, Title     string
	Meta             map[string]any
	Created, Updated int64
	Expires          int64
	Rev              uint64
	Snippets         []modelSnippet
}

type modelSnippet struct {
	Number  uint64
	Content string
	Vector  int // its dimension; 0: none
	Model   string
	Rev     uint64

	ByEmbedder bool // an embedder has made its vector, not a client
}

type modelRow struct {
	Hash    string
	Outcome command.Outcome
	Index   uint64
	Expires int64
}

func (s *modelSnippet) dropVector() {
	s.Vector = 0
	s.Model = ""
	s.ByEmbedder = false
}

func newModel() *model {
	return &model{Colls: map[string]*modelColl{}, Keys: map[string]*modelRow{}, Members: map[string]string{}}
}

// clone returns a deep copy.
func (m *model) clone() *model {
	b, err := json.Marshal(m)
	if err != nil {
		panic(err)
	}
	out := newModel()
	if err := json.Unmarshal(b, out); err != nil {
		panic(err)
	}
	return out
}

// modelOutcome is the expected result of one command.
type modelOutcome struct {
	outcome  command.Outcome
	replayed bool
	index    uint64
}

// apply applies an entry.
func (m *model) apply(index, term uint64, r rules, commands []*command.Command) []modelOutcome {
	var out []modelOutcome
	touched := map[string]bool{}
	ownerDocs := 0
	for _, c := range commands {
		switch {
		case m.Clock == 0:
			m.Clock = max(0, c.ProposedMs)
		case c.GetTick() == nil:
		case m.Level >= command.RunningClockLevel:
			if gap := c.ProposedMs - cmp.Or(m.TickMs, m.Clock); gap > 0 {
				m.Clock += min(gap, MaxTickGapMs)
			}
			m.TickMs = c.ProposedMs
		case c.ProposedMs > m.Clock+MaxClockJumpMs:
			m.Clock += MaxClockJumpMs
		case c.ProposedMs > m.Clock:
			m.Clock = c.ProposedMs
		}
		idem := c.GetIdempotency()
		if row := m.Keys[idem.GetKey()]; idem != nil && row != nil {
			if row.Hash == fmt.Sprintf("%x", idem.RequestHash) {
				out = append(out, modelOutcome{row.Outcome, true, row.Index})
			} else {
				out = append(out, modelOutcome{keyReused, false, index})
			}
			continue
		}
		trial := &trial{
			model:     m.clone(),
			r:         r,
			index:     index,
			term:      term,
			ms:        c.ProposedMs,
			taken:     touched,
			mine:      map[string]bool{},
			ownerDocs: ownerDocs,
		}
		outcome := trial.command(c)
		if outcome.Applied() {
			*m = *trial.model
			maps.Copy(touched, trial.mine)
			ownerDocs = trial.ownerDocs
		}
		if idem != nil && outcome != writeConflict && outcome != metricConflict && outcome != idsConflict {
			m.Keys[idem.Key] = &modelRow{fmt.Sprintf("%x", idem.RequestHash), outcome, index, m.Clock + r.retentionMs}
			if m.Level >= command.RunningClockLevel {
				m.Keys[idem.Key].Expires += MaxTickGapMs
			}
			m.Queue = append(m.Queue, idem.Key)
		}
		out = append(out, modelOutcome{outcome, false, index})
	}
	atMost := ExpirePerCommand * len(commands)
	ticked := slices.ContainsFunc(commands, func(c *command.Command) bool { return c.GetTick() != nil })
	if ticked && m.Level >= command.RunningClockLevel {
		atMost += ExpirePerTick
	}
	for range atMost {
		if len(m.Queue) == 0 || m.Keys[m.Queue[0]].Expires > m.Clock && int64(len(m.Queue)) <= r.maxRows {
			break
		}
		delete(m.Keys, m.Queue[0])
		m.Queue = m.Queue[1:]
	}
	return out
}

// trial applies one command to a copy of the model.
type trial struct {
	*model
	r           rules
	index, term uint64
	ms          int64
	taken, mine map[string]bool // what earlier commands of the entry changed, and this one
	ownerDocs   int
}

func (t *trial) command(c *command.Command) command.Outcome {
	switch op := c.Op.(type) {
	case *command.Command_Mutation:
		return t.mutation(op.Mutation)
	case *command.Command_Batch:
		for _, m := range op.Batch.Mutations {
			if o := t.mutation(m); !o.Applied() {
				return o
			}
		}
		if len(op.Batch.Mutations) == 0 {
			return invalidOutcome
		}
	case *command.Command_Tick:
		t.TickTerm = max(t.TickTerm, t.term)
	case *command.Command_InitCluster:
		if t.Cluster == "" {
			t.Cluster = op.InitCluster.ClusterId
		}
	case *command.Command_SetMember:
		t.Members[op.SetMember.Member.NodeId] = op.SetMember.Member.RaftAddr
	case *command.Command_RemoveMember:
		delete(t.Members, op.RemoveMember.NodeId)
	}
	return doneOutcome
}

// claim notes what this command changes. It is false if an earlier command of the entry
// changed it.
func (t *trial) claim(key string) bool {
	t.mine[key] = true
	return !t.taken[key]
}

func (t *trial) claimDoc(coll, id string) bool {
	t.mine["used "+coll] = true
	return t.claim("doc " + coll + " " + id)
}

func condition(c *command.Condition, rev uint64) command.Outcome {
	switch {
	case c.GetIfAbsent() && rev > 0:
		return alreadyExists
	case c.GetIfPresent() && rev == 0, c.GetIfRevision() > 0 && c.GetIfRevision() != rev:
		return revisionMismatch
	}
	return 0
}

func (t *trial) newColl(name string) (*modelColl, command.Outcome) {
	if !t.claim("coll " + name) {
		return nil, writeConflict
	}
	if len(t.Colls) >= t.r.maxColls {
		return nil, limitExceeded
	}
	t.NextID++
	c := &modelColl{ID: t.NextID, Metric: "cosine", Analyzer: "standard", Rev: t.index, Docs: map[string]*modelDoc{}}
	t.Colls[name] = c
	return c, 0
}

func (t *trial) mutation(m *command.Mutation) command.Outcome {
	name, coll := m.Collection, t.Colls[m.Collection]
	perOwner := coll != nil && coll.PerOwner
	namesOwner := m.GetPutDocument().GetOwner() != nil || m.GetCondition().GetIfOwner() != nil
	for _, key := range append([]string{m.DocumentID()}, m.GetDeleteDocuments().GetIds()...) {
		if owned := strings.Contains(key, "\x01"); owned && !perOwner || key != "" && !owned && perOwner && namesOwner {
			return idsConflict
		}
	}
	switch op := m.Op.(type) {
	case *command.Mutation_PutCollection:
		return t.putColl(name, coll, m.Condition, op.PutCollection)
	case *command.Mutation_DeleteCollection:
		if !t.claim("used "+name) || !t.claim("coll "+name) {
			return writeConflict
		}
		if coll == nil {
			return collectionNotFound
		}
		if o := condition(m.Condition, coll.Rev); o != 0 {
			return o
		}
		delete(t.Colls, name)
		return deleted
	case *command.Mutation_PutDocument:
		return t.putDoc(name, coll, m.Condition, op.PutDocument)
	case *command.Mutation_DeleteOwner:
		return t.deleteOwner(name, coll, op.DeleteOwner.Owner.GetId())
	case *command.Mutation_DeleteDocuments:
		return t.deleteFound(name, coll, m.Condition, op.DeleteDocuments)
	case *command.Mutation_PatchDocuments:
		return t.patchFound(name, coll, m.Condition, op.PatchDocuments)
	case *command.Mutation_SetVectors:
		return t.setVectors(coll, m.Condition, op.SetVectors)
	case *command.Mutation_DropVectors:
		return t.dropVectors(coll, m.Condition, op.DropVectors)
	}
	if coll == nil {
		return collectionNotFound
	}
	if !t.claimDoc(name, m.DocumentID()) {
		return writeConflict
	}
	d := t.live(coll, m.DocumentID())
	if only := m.GetCondition().GetIfOwner(); d != nil && only != nil && only.Id != d.Owner {
		d = nil
	}
	if d == nil && m.GetDeleteDocument().GetMissingOk() {
		return doneOutcome
	}
	if d == nil {
		return documentNotFound
	}
	if o := condition(m.Condition, d.Rev); o != 0 {
		return o
	}
	o := t.change(coll, d, m)
	if !o.Applied() {
		return o
	}
	d.Rev, d.Updated = t.index, max(d.Updated, t.ms)
	if m.GetDeleteDocument() != nil {
		delete(coll.Docs, m.DocumentID())
	}
	return o
}

// live returns a document; nil if there is none, or it has expired.
func (t *trial) live(coll *modelColl, id string) *modelDoc {
	if d := coll.Docs[id]; d != nil && d.Expires != 0 && d.Expires <= t.ms {
		delete(coll.Docs, id)
	}
	return coll.Docs[id]
}

func (t *trial) putColl(name string, coll *modelColl, cond *command.Condition, p *command.PutCollection) command.Outcome {
	if !t.claim("used "+name) || !t.claim("coll "+name) {
		return writeConflict
	}
	if coll == nil && (p.Reindex || p.Reembed) {
		return collectionNotFound
	}
	o, rev := updated, uint64(0)
	if coll != nil {
		rev = coll.Rev
	}
	if no := condition(cond, rev); no != 0 {
		return no
	}
	if coll == nil {
		var no command.Outcome
		if coll, no = t.newColl(name); no != 0 {
			return no
		}
		o, coll.PerOwner = created, p.GetIdsPerOwner()
	}
	if p.IdsPerOwner != nil && *p.IdsPerOwner != coll.PerOwner {
		return collectionConflict
	}
	vectors := coll.vectors()
	if p.Dimension != nil {
		if vectors == 0 {
			coll.Dim = int(*p.Dimension)
		} else if int(*p.Dimension) != coll.Dim && !p.Reembed {
			return collectionConflict
		}
	}
	if p.Metric != nil {
		if vectors > 0 && *p.Metric != coll.Metric {
			return collectionConflict
		}
		coll.Metric = *p.Metric
	}
	if p.Analyzer != nil {
		if len(coll.Docs) > 0 && *p.Analyzer != coll.Analyzer && !p.Reindex {
			return collectionConflict
		}
		coll.Analyzer = *p.Analyzer
	}
	if p.Embedder != nil {
		coll.Embedder = *p.Embedder
	}
	if p.Approximate != nil {
		coll.Approximate = *p.Approximate
	}
	switch {
	case p.Reembed && coll.Embedder == "":
		return collectionConflict
	case p.Reembed:
		coll.Stale = coll.Next
	case coll.Embedder == "":
		coll.Stale = 0
	}
	coll.Rev = t.index
	return o
}

func (c *modelColl) vectors() (n int) {
	for _, d := range c.Docs {
		for _, s := range d.Snippets {
			n += min(s.Vector, 1)
		}
	}
	return n
}

// dropVectors removes all old vectors. The real command removes some at a time, but the tests
// have few.
func (t *trial) dropVectors(coll *modelColl, cond *command.Condition, p *command.DropVectors) command.Outcome {
	switch {
	case cond != nil:
		return invalidOutcome
	case coll == nil || coll.ID != int(p.CollectionId):
		return collectionNotFound
	case coll.Stale == 0:
		return updated
	}
	for _, d := range coll.Docs {
		for i := range d.Snippets {
			if s := &d.Snippets[i]; s.Number < coll.Stale {
				s.dropVector()
			}
		}
	}
	coll.Stale = 0
	if coll.vectors() == 0 {
		coll.Dim = int(p.Dimension)
	} else if coll.Dim != int(p.Dimension) {
		coll.Stale = coll.Next
	}
	return updated
}

func (t *trial) putDoc(name string, coll *modelColl, cond *command.Condition, p *command.PutDocument) command.Outcome {
	if len(p.Snippets) > t.r.maxSnippets {
		return limitExceeded
	}
	if !t.claimDoc(name, p.Id) {
		return writeConflict
	}
	var d *modelDoc
	rev := uint64(0)
	if coll != nil {
		if d = t.live(coll, p.Id); d != nil {
			rev = d.Rev
		}
	}
	if o := condition(cond, rev); o != 0 {
		return o
	}
	if coll == nil {
		var o command.Outcome
		if coll, o = t.newColl(name); o != 0 {
			return o
		}
	}
	o := updated
	if d == nil {
		o = created
		d = &modelDoc{Owner: p.Owner.GetId(), Created: t.ms, Updated: t.ms}
		coll.Docs[p.Id] = d
	} else if p.Owner != nil && p.Owner.Id != d.Owner {
		return ownerConflict
	}
	if p.CreatedMs != nil {
		d.Created = *p.CreatedMs
	}
	retitled := t.retitle(d, p.Title)
	d.Expires = p.ExpiresMs
	d.Meta = jsonOf(p.Metadata)
	old := d.Snippets
	d.Snippets = nil
	taken := map[int]bool{}
	for i, s := range p.Snippets {
		before := modelSnippet{Content: "no such content"}
		for from, o := range old {
			if o.Content == s.Content && !taken[from] {
				before, taken[from] = o, true
				if from != i {
					before.Rev = t.index // it moved
				}
				break
			}
		}
		after, no := t.snippet(coll, before, s, p.Metric, retitled)
		if no != 0 {
			return no
		}
		d.Snippets = append(d.Snippets, after)
	}
	d.Rev, d.Updated = t.index, max(d.Updated, t.ms)
	return o
}

// snippet returns a snippet with new content and perhaps a vector.
func (t *trial) snippet(
	coll *modelColl, s modelSnippet, in *command.SnippetInput, metric string, retitled bool,
) (modelSnippet, command.Outcome) {
	if o := t.vector(coll, in.Vector, metric); o != 0 {
		return s, o
	}
	returned := s.Content == in.Content && t.isReturned(&s, in.Vector, in.Model)
	switch {
	case s.Content != in.Content:
		s = modelSnippet{Number: coll.next(), Content: in.Content, Rev: t.index}
	case retitled:
		coll.renumber(&s)
	}
	if len(in.Vector) > 0 && !returned {
		s.Vector = len(in.Vector) / 4
		s.Model = in.Model
		s.ByEmbedder = false
		s.Rev = t.index
	}
	return s, 0
}

// isReturned reports whether a client only writes back the embedder's vector of a snippet. In the tests, all vectors
// of one dimension are equal.
func (t *trial) isReturned(s *modelSnippet, vector []byte, model string) bool {
	same := s.Vector == len(vector)/4 && (model == "" || model == s.Model)
	return t.Level >= command.ByEmbedderLevel && s.ByEmbedder && same
}

// retitle sets a title, and reports whether the document's texts need new numbers.
func (t *trial) retitle(d *modelDoc, title string) bool {
	changed := d.Title != title
	d.Title = title
	return changed && t.Level >= storage.TitlesLevel
}

// renumber gives a text a new number. It loses a vector that the embedder will make again.
func (c *modelColl) renumber(s *modelSnippet) {
	if s.ByEmbedder && c.Embedder != "" || s.Number < c.Stale {
		s.dropVector()
	}
	s.Number = c.next()
}

// next numbers a new text.
func (c *modelColl) next() uint64 {
	c.Next++
	return c.Next - 1
}

// setVectors stores vectors for texts without one. It ignores texts that are gone.
func (t *trial) setVectors(coll *modelColl, cond *command.Condition, p *command.SetVectors) command.Outcome {
	switch {
	case cond != nil:
		return invalidOutcome
	case coll == nil || coll.ID != int(p.CollectionId):
		return collectionNotFound
	}
	for _, v := range p.Vectors {
		for _, d := range coll.Docs {
			for i := range d.Snippets {
				s := &d.Snippets[i]
				if s.Number != v.Number || s.Vector > 0 {
					continue
				}
				if o := t.vector(coll, v.Vector, p.Metric); o != 0 {
					return o
				}
				s.Vector, s.Model = len(v.Vector)/4, p.Model
				s.ByEmbedder = t.Level >= storage.TitlesLevel
			}
		}
	}
	return updated
}

func (t *trial) vector(coll *modelColl, vector []byte, metric string) command.Outcome {
	switch n := len(vector) / 4; {
	case n == 0:
		return 0
	case metric != coll.Metric:
		return metricConflict
	case coll.Dim == 0:
		coll.Dim = n
	case coll.Dim != n:
		return dimensionMismatch
	}
	return 0
}

func (t *trial) deleteOwner(name string, coll *modelColl, owner string) command.Outcome {
	if coll == nil {
		return collectionNotFound
	}
	for _, id := range slices.Sorted(maps.Keys(coll.Docs)) {
		if coll.Docs[id].Owner != owner {
			continue
		}
		if t.ownerDocs == t.r.maxOwnerDocs {
			break
		}
		t.ownerDocs++
		if !t.claimDoc(name, id) {
			return writeConflict
		}
		delete(coll.Docs, id)
	}
	return deleted
}

func (t *trial) deleteFound(
	name string, coll *modelColl, cond *command.Condition, p *command.DeleteDocuments,
) command.Outcome {
	switch {
	case cond != nil:
		return invalidOutcome
	case coll == nil:
		return collectionNotFound
	}
	found := slices.Clone(p.Documents)
	for _, id := range p.Ids {
		found = append(found, &command.FoundDocument{Id: id})
	}
	for _, f := range found {
		d := coll.Docs[f.Id]
		if d == nil || f.Revision != 0 && d.Rev != f.Revision || t.ownerDocs == t.r.maxOwnerDocs {
			continue
		}
		t.ownerDocs++
		if !t.claimDoc(name, f.Id) {
			return writeConflict
		}
		delete(coll.Docs, f.Id)
	}
	return deleted
}

func (t *trial) patchFound(
	name string, coll *modelColl, cond *command.Condition, p *command.PatchDocuments,
) command.Outcome {
	switch {
	case cond != nil:
		return invalidOutcome
	case coll == nil:
		return collectionNotFound
	}
	for _, f := range p.Documents {
		d := coll.Docs[f.Id]
		if d == nil || d.Expires != 0 && d.Expires <= t.ms || d.Rev != f.Revision {
			continue
		}
		if !t.claimDoc(name, f.Id) {
			return writeConflict
		}
		d.patch(p.MetadataPatch)
		d.Rev, d.Updated = t.index, max(d.Updated, t.ms)
	}
	return updated
}

// patch changes the metadata. The tests nest nothing.
func (d *modelDoc) patch(metadata []byte) {
	for k, v := range jsonOf(metadata) {
		if v == nil {
			delete(d.Meta, k)
			continue
		}
		if d.Meta == nil {
			d.Meta = map[string]any{}
		}
		d.Meta[k] = v
	}
}

// change applies a mutation to an existing document.
func (t *trial) change(coll *modelColl, d *modelDoc, m *command.Mutation) command.Outcome {
	switch op := m.Op.(type) {
	case *command.Mutation_DeleteDocument:
		return deleted
	case *command.Mutation_PatchDocument:
		if title := op.PatchDocument.Title; title != nil && t.retitle(d, *title) {
			for i := range d.Snippets {
				coll.renumber(&d.Snippets[i])
			}
		}
		if op.PatchDocument.ExpiresMs != nil {
			d.Expires = *op.PatchDocument.ExpiresMs
		}
		d.patch(op.PatchDocument.MetadataPatch)
		return updated
	case *command.Mutation_AppendSnippets:
		return t.appendSnippets(coll, d, op.AppendSnippets)
	case *command.Mutation_PutSnippet:
		return t.putSnippet(coll, d, op.PutSnippet)
	case *command.Mutation_PatchSnippet:
		return t.patchSnippet(coll, d, op.PatchSnippet)
	case *command.Mutation_DeleteSnippet:
		return t.deleteSnippet(coll, d, int(op.DeleteSnippet.Index))
	case *command.Mutation_PutEmbeddings:
		seen := map[uint32]bool{}
		if len(op.PutEmbeddings.Embeddings) == 0 {
			return invalidOutcome
		}
		if op.PutEmbeddings.Complete && len(op.PutEmbeddings.Embeddings) != len(d.Snippets) {
			return embeddingIndex
		}
		for _, e := range op.PutEmbeddings.Embeddings {
			if int(e.Index) >= len(d.Snippets) {
				return embeddingIndex
			}
			if seen[e.Index] {
				return invalidOutcome
			}
			seen[e.Index] = true
			if o := t.vector(coll, e.Vector, op.PutEmbeddings.Metric); o != 0 {
				return o
			}
			s := &d.Snippets[e.Index]
			if t.isReturned(s, e.Vector, op.PutEmbeddings.Model) {
				continue
			}
			s.ByEmbedder = false
			s.Vector = len(e.Vector) / 4
			s.Model = op.PutEmbeddings.Model
			s.Rev = t.index
		}
		return updated
	}
	panic(protojson.Format(proto.Message(m)))
}

func (t *trial) putSnippet(coll *modelColl, d *modelDoc, p *command.PutSnippet) command.Outcome {
	i, n := int(p.Index), len(d.Snippets)
	switch {
	case i > n:
		return snippetGap
	case i == n && n >= t.r.maxSnippets:
		return limitExceeded
	}
	before, o := modelSnippet{Content: "no such content"}, created
	if i < n {
		before, o = d.Snippets[i], updated
	}
	after, no := t.snippet(coll, before, p.Snippet, p.Metric, false)
	if no != 0 {
		return no
	}
	d.Snippets = append(d.Snippets[:i:i], append([]modelSnippet{after}, d.Snippets[min(i+1, n):]...)...)
	return o
}

func (t *trial) appendSnippets(coll *modelColl, d *modelDoc, p *command.AppendSnippets) command.Outcome {
	switch {
	case len(p.Snippets) == 0:
		return invalidOutcome
	case len(d.Snippets)+len(p.Snippets) > t.r.maxSnippets:
		return limitExceeded
	}
	for _, s := range p.Snippets {
		after, no := t.snippet(coll, modelSnippet{Content: "no such content"}, s, p.Metric, false)
		if no != 0 {
			return no
		}
		d.Snippets = append(d.Snippets, after)
	}
	return updated
}

func (t *trial) patchSnippet(coll *modelColl, d *modelDoc, p *command.PatchSnippet) command.Outcome {
	if int(p.Index) >= len(d.Snippets) {
		return snippetNotFound
	}
	s := &d.Snippets[p.Index]
	if o := t.vector(coll, p.Vector, p.Metric); o != 0 {
		return o
	}
	mod := s.Model
	if p.Model != nil {
		mod = *p.Model
	}
	newContent := p.Content != nil && *p.Content != s.Content
	switch {
	case newContent && len(p.Vector) == 0:
		*s = modelSnippet{Number: coll.next(), Content: *p.Content, Rev: t.index}
	case !newContent && t.isReturned(s, p.Vector, mod):
	case len(p.Vector) > 0:
		content, number := s.Content, s.Number
		if newContent {
			content, number = *p.Content, coll.next()
		}
		*s = modelSnippet{Number: number, Content: content, Vector: len(p.Vector) / 4, Model: mod, Rev: t.index}
	case p.Model != nil && s.Vector == 0:
		return invalidOutcome
	case p.Model != nil:
		s.Model, s.Rev = mod, t.index
	}
	return updated
}

func (t *trial) deleteSnippet(coll *modelColl, d *modelDoc, i int) command.Outcome {
	if i >= len(d.Snippets) {
		return snippetNotFound
	}
	d.Snippets = slices.Delete(d.Snippets, i, i+1)
	for j := i; j < len(d.Snippets); j++ {
		d.Snippets[j].Rev = t.index
	}
	return deleted
}

func jsonOf(b []byte) map[string]any {
	if len(b) == 0 {
		return nil
	}
	var m map[string]any
	if err := json.Unmarshal(b, &m); err != nil {
		panic(err)
	}
	return m
}
