package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/snippet"
)

// shard is this state's part of a cluster of several shards. It is replaced, never changed, because published copies
// share it. A state of a cluster without shards has none, and none of this file's functions does anything then.
type shard struct {
	row   *command.SetSlots // as it is stored
	parts []*part           // of joint writes, the oldest first
	// decisions are about joint writes that other shards may not have finished yet, the oldest first.
	decisions []*command.CommitRecord
	joints    *command.TxnState
	// reserved are the collections whose settings are to change.
	reserved []*command.Reservation
}

const (
	slotsKey       = "slots"     // command.SetSlots
	reservedPrefix = "reserved/" // + collection: command.Reservation
)

const (
	// slotsBytes is the length of a set of slots.
	slotsBytes = 32
	// baseStep is how far the revisions of a shard go above those of another one, so that they rarely need to do it
	// again. Clients may read revisions as floating-point numbers, which are exact up to 2^53.
	baseStep = 1 << 32
	// signpostStep is how many signposts an id can have between two moves.
	signpostStep = 1 << 32
	// reservedMs is how long a collection is reserved for a change that doesn't come again.
	reservedMs = 2000
)

// contains reports whether a set has a slot. An empty one has none.
func contains(slots []byte, slot byte) bool {
	return len(slots) == slotsBytes && slots[slot/8]>>(slot%8)&1 != 0
}

// empty reports whether a set has no slot.
func empty(slots []byte) bool {
	return !slices.ContainsFunc(slots, func(b byte) bool { return b != 0 })
}

// has reports whether the shard has a slot for itself: other shards have nothing of it.
func (s *shard) has(slot byte) bool {
	return contains(s.row.GetSlots(), slot) && !contains(s.row.GetLeaving(), slot)
}

func (s *shard) leaving(slot byte) bool { return contains(s.row.GetLeaving(), slot) }

// part returns the place of a joint write's part, or -1.
func (s *shard) part(id string) int {
	return slices.IndexFunc(s.parts, func(p *part) bool { return p.ID == id })
}

// with returns the shard with other parts.
func (s *shard) with(parts []*part) *shard {
	next := *s
	next.parts = parts
	return &next
}

// told returns the shard with other slots.
func (s *shard) told(row *command.SetSlots) *shard {
	next := shard{joints: &command.TxnState{}}
	if s != nil {
		next = *s
	}
	next.row = row
	return &next
}

// decide returns the shard with other decisions.
func (s *shard) decide(decisions []*command.CommitRecord) *shard {
	next := *s
	next.decisions = decisions
	return &next
}

// decision returns the decision about a joint write; nil: there is none.
func (s *shard) decision(id string) *command.CommitRecord {
	if i := slices.IndexFunc(s.decisions, func(d *command.CommitRecord) bool { return d.GetId() == id }); i >= 0 {
		return s.decisions[i]
	}
	return nil
}

// revision returns the revision of what an entry changes.
func (s *shard) revision(index uint64) uint64 {
	if s == nil {
		return index
	}
	return s.row.GetBase() + index
}

func loadShard(v *storage.View) (*shard, error) {
	row, err := v.System(slotsKey)
	if err != nil || row == nil {
		return nil, err
	}
	s := &shard{row: &command.SetSlots{}, joints: &command.TxnState{}}
	if err := proto.Unmarshal(row, s.row); err != nil || len(s.row.GetSlots()) != slotsBytes {
		return nil, fmt.Errorf("fsm: decode row %q: %w: %v", slotsKey, storage.ErrCorrupt, err)
	}
	rows, err := loadRows[command.PreparedPart](v, partPrefix)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(rows, func(a, b *command.PreparedPart) int { return cmp.Compare(a.GetIndex(), b.GetIndex()) })
	for _, row := range rows {
		s.parts = append(s.parts, newPart(row))
	}
	if s.decisions, err = loadRows[command.CommitRecord](v, decisionPrefix); err != nil {
		return nil, err
	}
	slices.SortFunc(s.decisions, func(a, b *command.CommitRecord) int {
		return cmp.Or(cmp.Compare(a.GetMs(), b.GetMs()), cmp.Compare(a.GetId(), b.GetId()))
	})
	if s.reserved, err = loadRows[command.Reservation](v, reservedPrefix); err != nil {
		return nil, err
	}
	if row, err = v.System(jointsKey); err == nil {
		err = proto.Unmarshal(row, s.joints)
	}
	if err != nil {
		return nil, fmt.Errorf("fsm: read row %q: %w", jointsKey, err)
	}
	return s, nil
}

// setSlots says which slots this shard has, and which are moving.
func (x *execution) setSlots(in *command.SetSlots) (*command.Result, error) {
	if err := snippet.ValidateName("shard", in.GetShard()); err != nil {
		return nil, invalid(err)
	}
	for i, set := range [][]byte{in.GetSlots(), in.GetLeaving(), in.GetArriving()} {
		if n := len(set); n != slotsBytes && (n != 0 || i == 0) {
			return nil, refuse(command.Outcome_INVALID, "a set of slots has %d bytes, this one has %d", slotsBytes, n)
		}
	}
	for slot := range 256 {
		has, slot := contains(in.GetSlots(), byte(slot)), byte(slot)
		if has && contains(in.GetArriving(), slot) || !has && contains(in.GetLeaving(), slot) {
			return nil, refuse(command.Outcome_INVALID, "slot %d leaves and isn't here, or arrives and is here", slot)
		}
	}
	row := proto.CloneOf(in)
	row.Base, row.Since, row.Open, row.Closed = 0, 0, false, false
	s := x.sys.shard
	if s == nil && len(x.sys.replaces) > 0 { // a recovery may have lost that there are other shards
		all := bytes.Repeat([]byte{0xFF}, slotsBytes)
		s = &shard{row: &command.SetSlots{Shard: in.GetShard(), Slots: all, Closed: true}}
	}
	if s != nil {
		switch {
		case s.row.GetShard() != in.GetShard():
			return nil, refuse(command.Outcome_INVALID, "this is shard %q", s.row.GetShard())
		case in.GetVersion() < s.row.GetVersion():
			return done(), nil // a late copy
		case in.GetMove() < s.row.GetMove():
			return nil, refuse(command.Outcome_INVALID, "move %d began before move %d", in.GetMove(), s.row.GetMove())
		}
		row.Base, row.Since = s.row.GetBase(), s.row.GetSince()
		if s.closed() && !in.GetOpen() {
			row.Closed = true
			s.keepLeft(row)
		}
	}
	if in.GetMove() != x.sys.shard.move() {
		row.Since = x.revision
	}
	x.sys.shard = x.sys.shard.told(row)
	if empty(in.GetArriving()) {
		if err := x.b.DeleteSystemPrefix(stagedPrefix); err != nil {
			return nil, err
		}
	}
	return done(), x.put(slotsKey, row)
}

// A shard that was recovered has lost the end of its log. So it may have documents again that have moved away, and are
// in another shard. Until the mover has taken them out, the shard is closed: it serves nobody.

func (s *shard) closed() bool { return s != nil && s.row.GetClosed() }

// Closed reports whether the shard was recovered, and may have documents that are in another one.
func (f *FSM) Closed() bool { return f.now.Load().sys.shard.closed() }

// close closes a shard that is recovered.
func (x *execution) close() error {
	if x.sys.shard == nil {
		return nil
	}
	row := proto.CloneOf(x.sys.shard.row)
	row.Closed = true
	x.sys.shard = x.sys.shard.told(row)
	return x.put(slotsKey, row)
}

// keepLeft keeps slots as leaving that the recovered state has, and another shard now.
func (s *shard) keepLeft(row *command.SetSlots) {
	if len(row.GetLeaving()) == 0 {
		row.Leaving = make([]byte, slotsBytes)
	}
	for slot := range 256 {
		slot, bit := byte(slot), byte(1)<<(slot%8)
		if contains(s.row.GetSlots(), slot) && !contains(row.GetSlots(), slot) && !contains(row.GetArriving(), slot) {
			row.Slots[slot/8] |= bit
			row.Leaving[slot/8] |= bit
		}
	}
}

// move returns the number of the newest move, also if that is over; 0: there was none.
func (s *shard) move() uint64 {
	if s == nil {
		return 0
	}
	return s.row.GetMove()
}

// barred returns the number up to which no signpost creates a document here: those from before the newest move.
func (s *shard) barred() uint64 { return s.move() * signpostStep }

// riseAbove makes sure that what the command changes gets a higher revision than it had in another shard.
func (x *execution) riseAbove(revision uint64) error {
	if revision < x.revision || x.finishing {
		return nil
	}
	row := proto.CloneOf(x.sys.shard.row)
	row.Base = revision + baseStep
	x.sys.shard = x.sys.shard.told(row)
	x.revision = x.sys.shard.revision(x.at.Index)
	return x.put(slotsKey, row)
}

// wrongShard refuses a command about something that isn't here, if another shard may have it. While a slot arrives, the
// shard that it leaves must have said that it isn't there: move is from its answer.
func (x *execution) wrongShard(slot byte, move uint64) error {
	s := x.sys.shard
	if s == nil || x.finishing || s.has(slot) ||
		contains(s.row.GetArriving(), slot) && move != 0 && move == s.row.GetMove() {
		return nil
	}
	r := &refusal{
		outcome: command.Outcome_WRONG_SHARD,
		detail:  fmt.Sprintf("another shard than %q has slot %d", s.row.GetShard(), slot),
	}
	if s.leaving(slot) {
		r.move, r.current = s.row.GetMove(), x.revision
	}
	return r
}

// SlotState says what a shard has of a slot.
type SlotState struct {
	Here bool // also if it is leaving
	// Leaving and Arriving are the number of the move, or 0.
	Leaving, Arriving uint64
}

// Slot says what this shard has of a slot. It has all if there is only one shard, and none while it is closed.
func (v *View) Slot(slot byte) SlotState {
	if v.shard == nil {
		return SlotState{Here: true}
	}
	if v.shard.closed() {
		return SlotState{}
	}
	row := v.shard.row
	s := SlotState{Here: contains(row.GetSlots(), slot)}
	if v.shard.leaving(slot) {
		s.Leaving = row.GetMove()
	}
	if contains(row.GetArriving(), slot) {
		s.Arriving = row.GetMove()
	}
	return s
}

// The settings of a collection change only in an entry without other writes to it, and without joint writes under way.
// If clients write all the time, there may never be one. So a refused change reserves the collection: all other writes
// are refused until it comes again.

// reserve keeps other writes away from a collection.
func (x *execution) reserve(collection string) error {
	next := *x.sys.shard
	next.reserved = nil
	for _, r := range x.sys.shard.reserved {
		if r.GetUntilMs() > x.proposedMs && r.GetCollection() != collection {
			next.reserved = append(next.reserved, r)
		} else {
			x.b.DeleteSystem(reservedPrefix + r.GetCollection())
		}
	}
	r := &command.Reservation{Collection: collection, UntilMs: x.proposedMs + reservedMs}
	next.reserved = append(next.reserved, r)
	x.sys.shard = &next
	return x.put(reservedPrefix+collection, r)
}

// free ends that. A part of a joint write does it when it is finished.
func (x *execution) free(collection string) {
	of := func(r *command.Reservation) bool { return r.GetCollection() == collection }
	if x.sys.shard == nil || x.part && !x.finishing || !slices.ContainsFunc(x.sys.shard.reserved, of) {
		return
	}
	next := *x.sys.shard
	next.reserved = slices.DeleteFunc(slices.Clone(next.reserved), of)
	x.sys.shard = &next
	x.b.DeleteSystem(reservedPrefix + collection)
}

// noteSettings lets a batch that changes the settings do the rest of its operations, too.
func (x *execution) noteSettings(batch []*command.Mutation) {
	x.settings = x.handsOver() && slices.ContainsFunc(batch, func(m *command.Mutation) bool {
		return m.GetPutCollection() != nil || m.GetDeleteCollection() != nil
	})
}

// isFree refuses a mutation of a collection that is reserved for others, or of a shard that is closed.
func (x *execution) isFree(m *command.Mutation) error {
	if x.sys.shard == nil || x.finishing ||
		m.GetPutCollection() != nil || m.GetDeleteCollection() != nil || m.GetDropVectors() != nil {
		return nil
	}
	if x.sys.shard.closed() && m.GetMoveAway() == nil && m.GetMoveHere() == nil {
		return refuse(command.Outcome_WRITE_CONFLICT,
			"shard %q was recovered, and compares its documents with those of others: retry", x.sys.shard.row.GetShard())
	}
	for _, r := range x.sys.shard.reserved {
		if r.GetCollection() == m.GetCollection() && r.GetUntilMs() > x.proposedMs && !x.settings {
			return refuse(command.Outcome_WRITE_CONFLICT,
				"the settings of collection %q are to change: retry", m.GetCollection())
		}
	}
	return nil
}
