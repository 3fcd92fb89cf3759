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

// method returns the name of a call without its variant in parentheses: "get (ids)" becomes "get".
func method(name string) string {
	name, _, _ = strings.Cut(name, " (")
	return name
}

// kind says what a call does with the documents that its conditions select.
type kind int

const (
	finds         kind = iota // returns the selected documents
	counts                    // returns the number of selected documents
	readsOne                  // returns the document target, if it is selected
	readsListed               // like finds, but needs ids: the test passes all six unless the condition has ids
	changes                   // changes or deletes the selected documents, and requires a condition
	clears                    // deletes the selected documents, or all documents if there is no condition
	changesOne                // changes or deletes the document target, if it is selected
	changesListed             // deletes the selected documents, and needs ids like readsListed
	deletesKeys               // deletes by a framework's keys, which the test passes as ids; only empty ones are tried
	stores                    // replaces the document target, if it is selected
	uploads                   // stores a file
)

func (k kind) writes() bool   { return k >= changes }
func (k kind) namesOne() bool { return k == readsOne || k == changesOne || k == stores }
func (k kind) needsIDs() bool { return k == readsListed || k == changesListed }

// columns returns the conditions that a row is tried with.
func (f frontEnd) columns(row call) (columns []condition) {
	// vocabulary lists the argument names that this front end knows. Conditions with other names are skipped, because
	// they would only repeat the tests of misspelt names.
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
		isRepeat := tried[first] && !args.within(row.obeys)
		switch {
		case !isUnknown && !args.within(vocabulary):
		case c.flags.has(widens) && !(row.kind.writes() && args.within(row.obeys)):
		case row.kind == deletesKeys && (c.selects != none || !args.within("ids")):
		case isUnknown && row.kind != uploads && !parseArguments(rest).within(row.obeys):
			// Skip: the call may refuse the other arguments, so a refusal would say nothing about the unknown name.
		case isRepeat && row.kind != changes && row.kind != uploads && !args.has("forced"):
			// Skip: the call has already been tried with these arguments one by one. A forced owner is tried with all
			// of them, because it must also hold against arguments that the call obeys without documenting them.
		case row.kind == stores && !args.within("as forced owner onwer repeated_owner read_owner"):
			// Skip: when a call stores a document, other arguments such as tags are content, not conditions.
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
	mayRefuse flags = 1 << iota // a call may refuse this condition, even if it obeys each of its arguments
	onlyReads                   // only reads obey this condition; a write must change nothing
	widens                      // only for writes, which must refuse it; a client must not leave that to the node
	warns                       // the call must warn the caller about which of two owners applies
	misspelt                    // a misspelt name: like label, but a call of the kind changes must refuse it
	label                       // an unknown name: the call must refuse it, or ignore it with a warning
)

func (f flags) has(some flags) bool { return f&some != 0 }

// exception overrides the expected results for some calls of some front ends. Each of its conditions replaces the
// table's condition that has the same arguments.
type exception struct {
	frontEnds, calls string
	conditions       []condition
}

// withException returns the exception that replaces c for this call of this front end, or c if there is none.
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
	// refusesItself is set if the front end must not rely on the node's refusal, which the last release doesn't give.
	refusesItself bool
	// warning is a regular expression that the warnings of a successful call must match.
	warning string
}

// expect returns the outcomes that are allowed when the call in row is made with the condition c.
func (f frontEnd) expect(row call, c condition) expectation {
	args := parseArguments(c.arguments)
	want := expectation{
		documents: strings.Fields(c.selects),
		mayRefuse: c.flags.has(mayRefuse) || !args.within(row.obeys+" file earlier"),
	}
	if c.flags.has(warns) {
		want.warning = "another owner"
	}
	if c.flags.has(misspelt | label) {
		want.warning = f.ignores
		want.mustRefuse = f.ignores == "" || row.kind == changes && c.flags.has(misspelt)
	}
	if row.kind.writes() && c.flags.has(onlyReads) {
		want.documents = nil
		want.mayRefuse = true
	}
	if c.flags.has(widens) {
		want.mayRefuse = true
		want.mustRefuse = true
		want.refusesItself = f.name != "http"
	}
	if row.kind.namesOne() {
		want.documents = slices.DeleteFunc(want.documents, func(id string) bool { return id != target })
		want.mayRefuse = want.mayRefuse || len(want.documents) == 0 // the call may answer "not found"
	}
	if strings.Contains(row.name, "(replaces") && len(want.documents) > 0 {
		want.documents = append(want.documents, "ben:successor")
	}
	if row.kind == changes && args.given().within("as forced") {
		// A bulk change requires a condition, and the owner of a client's collection object doesn't count as one. Go's
		// OwnedBy does count, because it is passed to the call itself.
		want.mayRefuse = true
		want.mustRefuse = len(args.given()) == 0 || f.name != "go"
	}
	if f.refusesNull && mustRefuseNull(row, args) {
		want.mayRefuse = true
		want.mustRefuse = true
	}
	if f.name == "go" && hasNullSelection(args) { // a nil owner is refused, and a nil list matches nothing
		want.mayRefuse = true
		if !args.has("as") {
			want.documents = nil
		}
	}
	return want
}

// mustRefuseNull reports whether a call has null for owner, owners or ids, or for any condition of a bulk change. The
// owner of a record may be null.
func mustRefuseNull(row call, args arguments) bool {
	if row.kind == changes {
		return len(args.given()) < len(args)
	}
	isRecord := row.name == "put" || row.name == "put_many"
	return !isRecord && hasNullSelection(args)
}

func hasNullSelection(args arguments) bool {
	return args["owner"] == absent || args["owners"] == absent || args["ids"] == absent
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
	case want.refusesItself && strings.Contains(got.Refusal, "invalid_parameter"):
		return fmt.Errorf("left the refusal to the node: %.200s", got.Refusal)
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
