package snippet

import (
	"bytes"
	"strconv"
)

// Lines says at which line of its file each snippet of a document begins. An import records that in the metadata, as
// {"_import": {"lines": "1,14,30"}}. The zero Lines knows none.
type Lines struct{ list []byte }

// LinesOf returns the Lines of a document with this canonical metadata and number of snippets. There are none once a
// snippet has been added or deleted, because the list would then give a snippet the line of another.
func LinesOf(metadata []byte, snippets int) Lines {
	const origin = `"_import"`
	if !bytes.Contains(metadata, []byte(origin)) { // this is much faster than parsing
		return Lines{}
	}
	list := member(member(metadata, []byte(origin)), []byte(`"lines"`))
	if !bytes.HasPrefix(list, []byte(`"`)) || bytes.Count(list, []byte(","))+1 != snippets {
		return Lines{}
	}
	return Lines{unquoted(list)}
}

// At returns the line of a snippet, counted from 1, or 0 if it is not known.
func (l Lines) At(index int) int {
	rest := l.list
	for ; index > 0 && len(rest) > 0; index-- {
		_, rest, _ = bytes.Cut(rest, []byte(","))
	}
	digits, _, _ := bytes.Cut(rest, []byte(","))
	if len(digits) == 0 { // ParseUint would allocate its error
		return 0
	}
	line, err := strconv.ParseUint(string(digits), 10, 31)
	if err != nil {
		return 0
	}
	return int(line)
}
