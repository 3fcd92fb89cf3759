package failpoint

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// The actions; see the package's documentation.
const (
	actionKill  = "kill"
	actionSleep = "sleep"
	actionError = "error"
	actionSet   = "set"
)

// rule says what a failpoint does, and at which hit.
type rule struct {
	name   Name
	action string
	pause  time.Duration
	number int64
	// at is the hit at which it happens, starting at 1. If from is true, it happens at every
	// later one too.
	at   int
	from bool
}

// parse reads rules like `name=action[@N[+]]`, separated by commas or lines. The error names all
// mistakes.
func parse(text string) ([]rule, error) {
	var (
		rules []rule
		errs  []error
	)
	split := func(r rune) bool { return r == ',' || r == '\n' }
	for _, part := range strings.FieldsFunc(text, split) {
		part = strings.TrimSpace(part)
		if part == "" {
			continue
		}
		r, err := parseRule(part)
		if err != nil {
			errs = append(errs, fmt.Errorf("%q: %w", part, err))
		}
		rules = append(rules, r)
	}
	return rules, errors.Join(errs...)
}

func parseRule(text string) (rule, error) {
	name, what, found := strings.Cut(text, "=")
	r := rule{name: Name(strings.TrimSpace(name)), at: 1}
	k, known := points[r.name]
	if !known {
		return r, errors.New("there is no such failpoint")
	}
	if !found {
		return r, errors.New("no action; write name=kill@N")
	}
	what, nth, counted := strings.Cut(strings.TrimSpace(what), "@")
	if counted {
		number, from := strings.CutSuffix(nth, "+")
		at, err := strconv.Atoi(number)
		if err != nil || at < 1 {
			return r, fmt.Errorf("the hit must be a number of at least 1, it is %q", nth)
		}
		r.at, r.from = at, from
	}
	return r, r.parseAction(k, what)
}

func (r *rule) parseAction(k kind, what string) error {
	action, argument, hasArgument := strings.Cut(what, "(")
	r.action = action
	var number int64
	if hasArgument {
		var err error
		number, err = strconv.ParseInt(strings.TrimSuffix(argument, ")"), 10, 64)
		if err != nil || !strings.HasSuffix(argument, ")") {
			return fmt.Errorf("%q must have an integer in brackets", argument)
		}
	}
	switch {
	case action == actionKill && k != value && !hasArgument:
	case action == actionError && k == fallible && !hasArgument:
	case action == actionSleep && k != value && hasArgument && number >= 0:
		r.pause = time.Duration(number) * time.Millisecond
	case action == actionSet && k == value && hasArgument:
		r.number, r.at, r.from = number, 1, true
	default:
		return fmt.Errorf("this failpoint has no action %q", what)
	}
	return nil
}
