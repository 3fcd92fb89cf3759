package ingest_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/foldertest"
	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
)

// unit is a note, or a row of a table. A row of a table whose name begins with "k" has an id.
type unit struct{ id, text string }

// labelledFolder is a folder of notes and tables whose texts are edited, copied and moved at random.
type labelledFolder struct {
	*foldertest.Folder
	random *rand.Rand
	files  map[string][]unit
	serial int
}

var labelledNames = [][]string{{"a.md", "b.md", "c.md", "d.md"}, {"n1.csv", "n2.csv", "n3.csv"}, {"k1.csv", "k2.csv"}}

func (l *labelledFolder) newUnit(file string) unit {
	l.serial++
	u := unit{text: fmt.Sprintf("Text number %d.", l.serial)}
	if file[0] == 'k' {
		u.id = fmt.Sprint("id", l.serial)
	}
	return u
}

// change makes one random change. No file becomes empty.
func (l *labelledFolder) change() {
	kind := labelledNames[l.random.IntN(len(labelledNames))]
	from, to := kind[l.random.IntN(len(kind))], kind[l.random.IntN(len(kind))]
	units, isTable := slices.Clone(l.files[from]), path.Ext(from) == ".csv"
	at, action := l.random.IntN(max(len(units), 1)), l.random.IntN(9)
	l.T.Log("action", action, "from", from, "to", to, "at", at)
	switch {
	case units == nil || action <= 1 && isTable:
		l.files[from] = slices.Insert(units, at, l.newUnit(from))
	case action <= 2:
		units[at].text = l.newUnit(from).text
		l.files[from] = units
	case action == 3 && len(units) > 1:
		l.files[from] = slices.Delete(units, at, at+1)
	case action == 3 || from == to:
		delete(l.files, from)
	case action <= 5 && len(units) > 1:
		l.files[to] = append(slices.Clone(l.files[to]), units[at])
		l.files[from] = slices.Delete(units, at, at+1)
	case action == 6 && units[0].id == "":
		l.files[to] = units
	case action == 6:
		units[at].id = l.newUnit(from).id
		l.files[from] = units
	default: // a rename, or a swap
		l.files[from], l.files[to] = l.files[to], units
		maps.DeleteFunc(l.files, func(_ string, units []unit) bool { return units == nil })
	}
}

// save writes the folder, and returns all its texts.
func (l *labelledFolder) save() (texts []string) {
	l.Write(".", "", "stays.md", "Stays") // so that never all files are missing
	for name, units := range l.files {
		content := map[byte]string{'n': "text\n", 'k': "id,text\n"}[name[0]]
		for _, u := range units {
			content += strings.TrimPrefix(u.id+","+u.text, ",") + "\n"
			texts = append(texts, u.text)
		}
		l.Write(name, content)
	}
	return slices.Sorted(slices.Values(append(texts, "Stays")))
}

// labelledDoc is a stored document. name is its file's name or its own id, and "" for a numbered row.
type labelledDoc struct{ id, file, name, text, label string }

func (l *labelledFolder) stored() (docs []labelledDoc) {
	for _, doc := range l.Documents() {
		d := labelledDoc{id: doc.ID, file: foldertest.OriginOf(doc).File, text: doc.Snippets[0].Content}
		d.text, _, _ = strings.Cut(d.text, "\n")
		d.label = nodetest.Decode[struct{ Label string }](l.T, doc.Metadata).Label
		if d.file[0] != 'n' {
			d.name = strings.TrimPrefix(doc.ID, d.file+"#")
		}
		docs = append(docs, d)
	}
	return docs
}

// sync checks the invariants of labels. It reports whether the sync has succeeded.
func (l *labelledFolder) sync(flags ...string) bool {
	texts, before := l.save(), l.stored()
	result := l.Importer(l.Folder, append(flags, "--sync")...)
	after := l.stored()
	l.T.Logf("sync %v of %v\nbefore %v\nafter %v\n%s", flags, l.files, before, after, result.Messages)
	mayHold := func(old, d labelledDoc) bool { return old.text == d.text || old.name != "" && old.name == d.name }
	for _, d := range after {
		gives := func(old labelledDoc) bool { return old.label == d.label && mayHold(old, d) }
		if d.label != "" && !slices.ContainsFunc(before, gives) {
			l.T.Fatalf("%s has got the label of another text", d.id)
		}
	}
	hasNewText := slices.ContainsFunc(after, func(d labelledDoc) bool {
		return d.file[0] != 'k' && !slices.ContainsFunc(before, func(old labelledDoc) bool { return mayHold(old, d) })
	})
	for _, old := range before {
		if old.label == "" || slices.ContainsFunc(after, func(d labelledDoc) bool { return d.label == old.label }) {
			continue
		}
		isSuccessor := func(d labelledDoc) bool { // a copy that was there before is none
			return d.name != "" && d.name == old.name || d.text == old.text && !slices.Contains(before, d)
		}
		isDeleted := !slices.ContainsFunc(after, isSuccessor) && !hasNewText
		if !isDeleted && (len(flags) == 0 || result.Report.Dropped == 0) {
			l.T.Fatalf("%s has lost its label without a word", old.id)
		}
	}
	if result.Err != nil {
		isLabelled := slices.ContainsFunc(before, func(d labelledDoc) bool { return d.label != "" })
		if len(flags) > 0 || !isLabelled || !strings.Contains(result.Messages, "added") {
			l.T.Fatal("the sync has failed without a reason")
		}
		return false
	}
	var got []string
	for _, d := range after {
		got = append(got, d.text)
	}
	if slices.Sort(got); !slices.Equal(got, texts) {
		l.T.Fatalf("the collection has %q, and the folder %q", got, texts)
	}
	return true
}

func TestLabelsInRandomSyncs(t *testing.T) {
	t.Parallel()
	run := startFolderTests(t)
	first, seeds := firstSeed(t), uint64(12)
	if testing.Short() {
		seeds = 2
	}
	for seed := first; seed < first+seeds; seed++ {
		run(fmt.Sprint("seed ", seed), func(f *foldertest.Folder) {
			if seed%2 == 1 {
				f.Importer = foldertest.Upload
			}
			l := &labelledFolder{Folder: f, random: rand.New(rand.NewPCG(seed, 0)), files: map[string][]unit{}}
			for _, name := range []string{"a.md", "b.md", "n1.csv", "n1.csv", "n1.csv", "n2.csv", "k1.csv", "k1.csv"} {
				l.files[name] = append(l.files[name], l.newUnit(name))
			}
			for round := range 20 {
				if !l.sync() && l.random.IntN(3) > 0 { // otherwise the question stays open
					l.sync("--drop-added")
				}
				for i, d := range l.stored() {
					if d.label == "" && l.random.IntN(3) == 0 {
						f.Patch(d.id, fmt.Sprintf(`{"label":"%d.%d"}`, round, i))
					}
				}
				for range 1 + l.random.IntN(3) {
					l.change()
				}
			}
		})
	}
}
