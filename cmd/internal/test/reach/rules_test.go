package reach

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// call is a row of the table.
type call struct {
	name string
	kind kind
	// obeys has the names of the conditions that the call must not refuse.
	obeys string
}

// method returns the name of a call without that of its form.
func method(name string) string {
	name, _, _ = strings.Cut(name, " (")
	return name
}

// kind says what a call does with the documents that its conditions select.
type kind int

const (
	finds         kind = iota // returns them
	counts                    // returns their number
	readsOne                  // returns the target, if it is among them
	readsListed               // returns them, and needs ids: it gets all six, unless the condition has some
	changes                   // changes or deletes them, and needs a condition
	clears                    // deletes them, and without a condition all
	changesOne                // changes or deletes the target, if it is among them
	changesListed             // deletes them, and needs ids, like readsListed
	stores                    // replaces the target, if it is among them
	uploads                   // stores a file
)

func (k kind) writes() bool   { return k >= changes }
func (k kind) namesOne() bool { return k == readsOne || k == changesOne || k == stores }
func (k kind) needsIDs() bool { return k == readsListed || k == changesListed }

// columns returns the conditions that a row is tried with.
func (f frontEnd) columns(row call) (columns []condition) {
	// To a front end, a name that none of its calls obeys is one more misspelling.
	vocabulary := "owner owners ids filter file earlier"
	for _, other := range f.calls {
		vocabulary += " " + other.obeys
	}
	candidates := conditions
	if row.kind == uploads {
		candidates = uploadConditions
	}
	tried := map[string]bool{}
	for _, c := range candidates {
		first, rest, _ := strings.Cut(c.arguments, " ")
		args := parseArguments(c.arguments)
		isUnknown := c.flags.has(misspelt | label)
		switch {
		case !isUnknown && !args.within(vocabulary):
		case isUnknown && row.kind != uploads && !parseArguments(rest).within(row.obeys):
			// The other arguments would be refused in any case.
		case tried[first] && !args.within(row.obeys) && row.kind != changes && row.kind != uploads:
			// The call has had these arguments one by one.
		case row.kind == stores && !args.within("as owner onwer repeated_owner read_owner"):
			// Other arguments, such as tags, are the document's content.
		case row.kind.needsIDs() && args["ids"] == absent:
		default:
			tried[first] = true
			columns = append(columns, c.withException(f.name, row.name))
		}
	}
	return columns
}

// condition is a column of the table.
type condition struct {
	arguments string
	selects   string
	flags     flags
}

type flags int

const (
	mayRefuse flags = 1 << iota // even a call that obeys each of these arguments may refuse them
	onlyReads                   // a write must change nothing
	warns                       // the caller must be told which owner counts
	misspelt                    // like label, but a call of the kind "changes" must refuse it
	label                       // an unknown name: refused, or ignored with the front end's warning
)

func (f flags) has(some flags) bool { return f&some != 0 }

// exception replaces the conditions with the same arguments, for some calls of some front ends.
type exception struct {
	frontEnds, calls string
	conditions       []condition
}

// withException returns a condition as it applies to a call.
func (c condition) withException(frontEnd, call string) condition {
	for _, e := range exceptions {
		i := slices.IndexFunc(e.conditions, func(other condition) bool { return other.arguments == c.arguments })
		if i >= 0 && hasWord(e.frontEnds, frontEnd) && hasWord(e.calls, method(call)) {
			return e.conditions[i]
		}
	}
	return c
}

func hasWord(words, word string) bool { return slices.Contains(strings.Fields(words), word) }

// expectation is what a cell of the table allows.
type expectation struct {
	documents             []string
	mayRefuse, mustRefuse bool
	// warning is a regular expression that the warnings of a successful call must match.
	warning string
}

// expect applies the rules to a cell.
func (f frontEnd) expect(row call, c condition) expectation {
	args := parseArguments(c.arguments)
	want := expectation{
		documents: strings.Fields(c.selects),
		mayRefuse: c.flags.has(mayRefuse) || !args.within(row.obeys+" file earlier"),
	}
	if c.flags.has(warns) {
		want.warning = "another owner|only the last one counts"
	}
	if c.flags.has(misspelt | label) {
		want.warning = f.ignores
		want.mustRefuse = f.ignores == "" || row.kind == changes && c.flags.has(misspelt)
	}
	if row.kind.writes() && c.flags.has(onlyReads) {
		want.documents = nil
		want.mayRefuse = true
	}
	if row.kind.namesOne() {
		want.documents = slices.DeleteFunc(want.documents, func(id string) bool { return id != target })
		want.mayRefuse = want.mayRefuse || len(want.documents) == 0 // "not found"
	}
	if strings.HasSuffix(row.name, "(replaces)") && len(want.documents) > 0 {
		want.documents = append(want.documents, "ben:successor")
	}
	if row.kind == changes && args.given().within("as") {
		// A collection's owner alone is no condition. Go's OwnedBy is one, because the call itself names it.
		want.mayRefuse = true
		want.mustRefuse = len(args.given()) == 0 || f.name != "go"
	}
	return want
}

// check compares the outcome of a call, and the documents that it has changed, with the expectation.
func (want expectation) check(k kind, got outcome, changed []string) error {
	returned := documentsIn(got.Output + got.Refusal + got.Warnings)
	reached := returned
	if k.writes() {
		reached = changed
	}
	unwanted := func(id string) bool { return !slices.Contains(want.documents, id) }
	switch {
	case len(changed) > 0 && got.Refusal != "":
		return fmt.Errorf("changed %v although it was refused: %s", changed, got.Refusal)
	case slices.ContainsFunc(returned, unwanted):
		return fmt.Errorf("returned %v, want %v", returned, want.documents)
	case got.Refusal != "" && !want.mayRefuse:
		return fmt.Errorf("refused, want %v: %.200s", want.documents, got.Refusal)
	case got.Refusal != "":
		return nil
	case want.mustRefuse:
		return fmt.Errorf("reached %v, want a refusal", reached)
	case k == counts && countIn(got.Output) != len(want.documents):
		return fmt.Errorf("counted %d, want %v", countIn(got.Output), want.documents)
	case k != counts && !slices.Equal(reached, want.documents):
		return fmt.Errorf("reached %v, want %v", reached, want.documents)
	case !regexp.MustCompile(want.warning).MatchString(got.Warnings):
		return fmt.Errorf("reached %v without the warning %q: %s", reached, want.warning, got.Warnings)
	}
	return nil
}
