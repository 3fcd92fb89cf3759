package raftlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/snipdb/snipdb/storage/failpoint"
)

// The keys of term and vote, from hashicorp/raft raft.go.
var (
	keyCurrentTerm  = []byte("CurrentTerm")
	keyLastVoteTerm = []byte("LastVoteTerm")
	keyLastVoteCand = []byte("LastVoteCand")
	// keyVote is ours and holds the whole vote: 8 bytes of term, then the candidate.
	keyVote = []byte("SnipdbVote")
)

const (
	// votesFileBytes is what the file ever needs: a few rows, and the pages that
	// a transaction writes beside the old ones.
	votesFileBytes = 256 << 10
	// lockTimeout is how long opening the file waits for another process to
	// release it: long enough for one that is just exiting.
	lockTimeout = 5 * time.Second
)

// Votes is a fail-stop raft.StableStore for term and vote, in a file apart from
// the log, so that a vote never waits for the log.
//
// raft writes a vote in two steps, first the term and then the candidate. A
// crash in between pairs the new term with an old candidate, which raft then
// grants a second vote in that term without looking at its log
// (hashicorp/raft #661). So the term is held back until the candidate comes,
// and both go into one row (invariant L5).
type Votes struct {
	bolt  *raftboltdb.BoltStore
	guard *guard

	mu sync.Mutex // guards pending
	// pending is the term of a vote whose candidate has not come yet.
	pending *uint64
}

// OpenVotes opens the file, and makes it if there is none.
func OpenVotes(path string, o Options) (*Votes, error) {
	bolt, err := raftboltdb.New(raftboltdb.Options{
		Path: path,
		BoltOptions: &bbolt.Options{
			NoFreelistSync: true,
			FreelistType:   bbolt.FreelistMapType,
			Timeout:        lockTimeout,
		},
		MsgpackUseNewTimeFormat: true,
	})
	if err != nil {
		return nil, fmt.Errorf("raftlog: open votes %s: %w", path, err)
	}
	// A node must be able to vote when its disk is full.
	preallocate(path, votesFileBytes)
	return &Votes{bolt: bolt, guard: newGuard("vote store", o)}, nil
}

// Set writes a value. Writing the candidate writes the whole vote.
func (v *Votes) Set(key, value []byte) error {
	switch {
	case bytes.Equal(key, keyLastVoteTerm):
		return v.holdBack(value)
	case bytes.Equal(key, keyLastVoteCand):
		return v.setVote(value)
	}
	failpoint.Hit(failpoint.TermBefore)
	err := v.guard.do("set "+string(key), func() error { return v.bolt.Set(key, value) })
	failpoint.Hit(failpoint.TermAfter)
	return err
}

func (v *Votes) holdBack(value []byte) error {
	if len(value) != 8 {
		return fmt.Errorf("raftlog: set vote: a term of %d bytes", len(value))
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	term := binary.BigEndian.Uint64(value)
	v.pending = &term
	failpoint.Hit(failpoint.VoteBetween)
	return nil
}

func (v *Votes) setVote(candidate []byte) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.pending == nil {
		return errors.New("raftlog: set vote: a candidate without a term")
	}
	row := binary.BigEndian.AppendUint64(nil, *v.pending)
	row = append(row, candidate...)
	err := v.guard.do("set vote", func() error {
		if err := failpoint.Error(failpoint.VoteBefore); err != nil {
			return err
		}
		return v.bolt.Set(keyVote, row)
	})
	if err == nil {
		v.pending = nil
		failpoint.Hit(failpoint.VoteAfter)
	}
	return err
}

// Get reads a value. If there is none, the text of the error is "not found",
// which raft compares.
func (v *Votes) Get(key []byte) ([]byte, error) {
	isTerm := bytes.Equal(key, keyLastVoteTerm)
	if !isTerm && !bytes.Equal(key, keyLastVoteCand) {
		return v.bolt.Get(key)
	}
	row, err := v.bolt.Get(keyVote)
	if err != nil {
		return nil, err
	}
	if len(row) < 8 {
		return nil, fmt.Errorf("raftlog: read vote: row of %d bytes", len(row))
	}
	if isTerm {
		return row[:8], nil
	}
	return row[8:], nil
}

// SetUint64 is Set of eight bytes.
func (v *Votes) SetUint64(key []byte, value uint64) error {
	return v.Set(key, binary.BigEndian.AppendUint64(nil, value))
}

// GetUint64 is Get of eight bytes.
func (v *Votes) GetUint64(key []byte) (uint64, error) {
	value, err := v.Get(key)
	if err != nil {
		return 0, err
	}
	if len(value) != 8 {
		return 0, fmt.Errorf("raftlog: read %s: %d bytes, not 8", key, len(value))
	}
	return binary.BigEndian.Uint64(value), nil
}

// Term is the current term, 0 if there has been none.
func (v *Votes) Term() (uint64, error) {
	term, err := v.GetUint64(keyCurrentTerm)
	if err != nil && err.Error() != raftboltdb.ErrKeyNotFound.Error() {
		return 0, fmt.Errorf("raftlog: read the term: %w", err)
	}
	return term, nil
}

// SetTerm writes the current term, while raft doesn't run.
func (v *Votes) SetTerm(term uint64) error { return v.SetUint64(keyCurrentTerm, term) }

// Close closes the file. Call it after raft has ended.
func (v *Votes) Close() error {
	v.guard.stop()
	return v.bolt.Close()
}
