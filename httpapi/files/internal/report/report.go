// Package report counts what the readers of files leave out or decide, so that the user can be told.
package report

// These name the parts that several formats leave out.
const (
	Pictures        = "pictures"
	Embedded        = "embedded objects" // other media and files
	HiddenText      = "hidden texts"     // passages and shapes
	RubyAnnotations = "ruby annotations"
)

// Remarks counts what the importer reports as Source.LeftOut and Source.Notes. Copies share their counts. The zero
// value counts nothing.
type Remarks struct{ LeftOut, Notes map[string]int }

// maxNotes bounds the number of different notes, which may contain names from the input.
const maxNotes = 20

// LeaveOut counts n parts of the input that are in no document. what is a noun in the plural.
func (r Remarks) LeaveOut(what string, n int) {
	if n > 0 && r.LeftOut != nil {
		r.LeftOut[what] += n
	}
}

// Note counts a decision that the user may want to know of. text is a sentence.
func (r Remarks) Note(text string) { r.note(text, maxNotes) }

// Warn is Note for a value that the importer has replaced. Other notes can't crowd it out.
func (r Remarks) Warn(text string) { r.note(text, 2*maxNotes) }

func (r Remarks) note(text string, limit int) {
	hasRoom := len(r.Notes) < limit || r.Notes[text] > 0
	if r.Notes != nil && hasRoom {
		r.Notes[text]++
	}
}
