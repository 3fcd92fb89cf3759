package workload

import (
	"fmt"
	"time"
)

// Violation is a broken promise.
type Violation struct {
	Checker string `json:"checker"`
	Key     string `json:"key,omitempty"`
	Detail  string `json:"detail"`
}

func (v Violation) String() string {
	if v.Key == "" {
		return v.Checker + ": " + v.Detail
	}
	return v.Checker + ": " + v.Key + ": " + v.Detail
}

// Violations are the results of a checker.
type Violations []Violation

// Add reports a broken promise; key may be "".
func (v *Violations) Add(checker, key, format string, args ...any) {
	*v = append(*v, Violation{checker, key, fmt.Sprintf(format, args...)})
}

// Check counts what a checker looked at.
type Check struct {
	What   string
	Looked int
	Wrong  int
	// PerSecond is how much it must look at per second of the run to be meaningful. 0 means at least once.
	PerSecond float64
}

// Verdict has the results of all checkers.
type Verdict struct {
	Violations Violations
	Checks     []Check
	Linearized Linearized
	Resets     int // how often the consumers of feeds had to start over
}

func (v *Verdict) add(what string, looked int, perSecond float64, found Violations) {
	v.Checks = append(v.Checks, Check{what, looked, len(found), perSecond})
	v.Violations = append(v.Violations, found...)
}

// Linearized counts what CheckLinearizable did.
type Linearized struct {
	Keys, Ops, MostOps, MostUnknowns int
	Took                             time.Duration
}
