package files

import (
	"cmp"
	"fmt"
	"strings"
)

// This file finds the dimension of a file's vectors by a vote of its first records, so that one damaged vector fails
// its own record, even if that is the first.

// The records that vote are held back, up to these bounds.
const (
	voteRecords = 100
	voteBytes   = 8 << 20
)

// vectorVote counts the lengths of vectors by the names of their fields.
type vectorVote struct {
	lengths map[string]map[int]int
	// records counts the voters, and withVector those of them that seem to have one vector.
	records, withVector int
}

// withVectorVote returns a reader that sets input.vote before it yields the first record.
func withVectorVote(read reader) reader {
	return func(in *input, yield func(record) bool) error {
		var held []record
		size := 0
		isVoting := true
		endVote := func() bool {
			isVoting = false
			for _, rec := range held {
				if !yield(rec) {
					return false
				}
			}
			held = nil
			return true
		}
		err := read(in, func(rec record) bool {
			if !isVoting || rec.isText && held == nil {
				return yield(rec)
			}
			held = append(held, rec)
			size += in.addVote(&rec)
			isTable := !rec.exported && !rec.isText // an export names its dimension
			return isTable && len(held) < voteRecords && size < voteBytes || endVote()
		})
		if isVoting {
			endVote() // the caller sees in its own state whether this has stopped the import
		}
		return err
	}
}

// addVote counts the vectors of a record, and returns its size in bytes.
func (in *input) addVote(rec *record) (size int) {
	vote := &in.vote
	vectors := 0
	if rec.doc != nil {
		size = Item{Doc: *rec.doc}.Size()
	}
	for name, v := range rec.fields {
		size += len(name) + len(v.text) + len(v.json)
		least := in.minDimension(name)
		if least == 0 || v.inner || v.isText {
			continue
		}
		length := len(parseVector(cmp.Or(v.text, string(v.json))))
		if rec.parsedList != nil && strings.HasPrefix(string(v.json), "[") {
			length = len(rec.parsedList)
		}
		if length < least {
			continue
		}
		if vote.lengths == nil {
			vote.lengths = map[string]map[int]int{}
		}
		if vote.lengths[name] == nil {
			vote.lengths[name] = map[int]int{}
		}
		vote.lengths[name][length]++
		vectors++
	}
	vote.records++
	if vectors == 1 {
		vote.withVector++
	}
	return size
}

// mostHaveVectors reports whether a record without a vector is an exception in its file.
func (v *vectorVote) mostHaveVectors() bool { return 2*v.withVector > v.records }

// usualDimension returns the dimension that a vector of this length in the named field should have. A vector that
// fits the collection is always right. Of two lengths that are equally common, the shorter one was probably cut off.
func (in *input) usualDimension(name string, length int) int {
	if length == in.Dimension {
		return length
	}
	counts := in.vote.lengths[name]
	usual := length
	for other, n := range counts {
		if cmp.Or(cmp.Compare(n, counts[usual]), cmp.Compare(other, usual)) > 0 {
			usual = other
		}
	}
	return usual
}

// checkDimension returns an error for a vector that differs in length from the others in its field.
func (in *input) checkDimension(name string, length int) error {
	if usual := in.usualDimension(name, length); usual != length {
		return fmt.Errorf("the vector in %.60q has %d numbers, but those of other records have %d", name, length, usual)
	}
	return nil
}
