package raftlog

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/snipdb/snipdb/storage/testenv"
)

func openTestVotes(t *testing.T, path string) *Votes {
	t.Helper()
	s, err := OpenVotes(path, Options{Fatal: failNow(t)})
	must(t, err)
	return s
}

// readVote reads the last vote like Raft.
func readVote(t *testing.T, s *Votes) (term uint64, candidate string) {
	t.Helper()
	term, err := s.GetUint64(keyLastVoteTerm)
	if err != nil && err.Error() != "not found" {
		t.Fatal(err)
	}
	cand, err := s.Get(keyLastVoteCand)
	if err != nil && err.Error() != "not found" {
		t.Fatal(err)
	}
	return term, string(cand)
}

// crashCopy opens a copy of the file, which has what a node finds after a crash.
func crashCopy(t *testing.T, path string) *Votes {
	t.Helper()
	raw, err := os.ReadFile(path)
	must(t, err)
	copied := filepath.Join(t.TempDir(), "copy.db")
	must(t, os.WriteFile(copied, raw, 0o600))
	s := openTestVotes(t, copied)
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func TestVoteIsAtomic(t *testing.T) {
	path := filepath.Join(t.TempDir(), "vote.db")
	s := openTestVotes(t, path)
	defer s.Close()
	check := func(where string, s *Votes, term uint64, candidate string) {
		t.Helper()
		if gotTerm, got := readVote(t, s); gotTerm != term || got != candidate {
			t.Fatalf("%s: vote is for %q in term %d; want %q in term %d", where, got, gotTerm, candidate, term)
		}
	}
	check("new file", s, 0, "")
	previousTerm, previous := uint64(0), ""
	for i, candidate := range []string{"n1", "n2"} {
		term := uint64(5 + i)
		must(t, s.SetUint64(keyLastVoteTerm, term))
		check("between the two writes", s, previousTerm, previous)
		check("crash between the two writes", crashCopy(t, path), previousTerm, previous)
		must(t, s.Set(keyLastVoteCand, []byte(candidate)))
		check("after both", s, term, candidate)
		check("crash after both", crashCopy(t, path), term, candidate)
		previousTerm, previous = term, candidate
	}
}

// If this test fails after an update, Votes may no longer be needed.
func TestVoteIsNotAtomicInTheLibrarysStore(t *testing.T) {
	s, err := raftboltdb.NewBoltStore(filepath.Join(t.TempDir(), "plain.db"))
	must(t, err)
	defer s.Close()
	must(t, s.SetUint64(keyLastVoteTerm, 5))
	must(t, s.Set(keyLastVoteCand, []byte("n1")))
	must(t, s.SetUint64(keyLastVoteTerm, 6))
	term, _ := s.GetUint64(keyLastVoteTerm)
	cand, _ := s.Get(keyLastVoteCand)
	if term != 6 || string(cand) != "n1" {
		t.Fatalf("the vote is for %q in term %d", cand, term)
	}
}

func TestTheTermIsKept(t *testing.T) {
	path := filepath.Join(t.TempDir(), "vote.db")
	s := openTestVotes(t, path)
	if _, err := s.GetUint64([]byte("CurrentTerm")); err == nil || err.Error() != "not found" {
		t.Errorf("missing key: %v; raft looks for the text \"not found\"", err)
	}
	must(t, s.SetUint64([]byte("CurrentTerm"), 42))
	must(t, s.Close())
	s = openTestVotes(t, path)
	defer s.Close()
	if term, err := s.GetUint64([]byte("CurrentTerm")); term != 42 || err != nil {
		t.Errorf("term %d, %v", term, err)
	}
}

func TestACandidateWithoutATermIsRefused(t *testing.T) {
	s := openTestVotes(t, filepath.Join(t.TempDir(), "vote.db"))
	defer s.Close()
	if err := s.Set(keyLastVoteCand, []byte("n1")); err == nil {
		t.Error("no error")
	}
}

func TestAFailedVoteEndsTheProcess(t *testing.T) {
	fatal := make(chan error, 1)
	s, err := OpenVotes(filepath.Join(t.TempDir(), "vote.db"),
		Options{WriteLimit: time.Minute, Fatal: func(err error) { fatal <- err }})
	must(t, err)
	// Every write fails from now on.
	must(t, s.bolt.Close())
	if err := s.SetUint64([]byte("CurrentTerm"), 1); err == nil {
		t.Error("no error")
	}
	if len(fatal) != 1 {
		t.Error("Fatal was not called")
	}
}

func TestASecondProcessCantOpenTheVotes(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "vote.db")
	s := openTestVotes(t, path)
	defer s.Close()
	testenv.Long(t)
	if _, err := OpenVotes(path, Options{}); err == nil || errors.Is(err, os.ErrNotExist) {
		t.Errorf("error is %v", err)
	}
}
