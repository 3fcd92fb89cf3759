package files

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// timeNotes returns the notes about created_at that a file causes.
func timeNotes(t *testing.T, name, content string, o Options) []string {
	t.Helper()
	result, err := ReadFile(name, []byte(content), o)
	if err != nil || result.Failures != nil {
		t.Fatalf("%s: %v, %+v", content, err, result)
	}
	return slices.DeleteFunc(result.Notes, func(note string) bool { return !strings.HasPrefix(note, "created_at ") })
}

func TestAnUnreadTimeGetsOneNoteForItsField(t *testing.T) {
	imported := func(field string) string { return fmt.Sprintf("the time of the import, because the field %q", field) }
	var manyNotes strings.Builder
	for i := range 30 {
		fmt.Fprintf(&manyNotes, `{"field%d":"a text of several words"}`+"\n", i)
	}
	for _, c := range []struct{ name, file, content, want string }{
		{"serial numbers", "f.csv", "timestamp,text\n45356.375,x\n45357,y\n", imported("timestamp")},
		{"a decimal comma", "f.csv", "time;text\n45356,3751;x\n", imported("time")},
		{"an ambiguous date", "f.json", `[{"date":"05/03/2024","text":"x"}]`, imported("date")},
		{"German", "f.json", `[{"Sent":"5. März 2024","text":"x"}]`, imported("Sent")},
		{"Japanese", "f.json", `[{"time":"2024年3月5日","text":"x"}]`, imported("time")},
		{"a short year", "f.csv", "created,text\n05-Mar-24,x\n", imported("created")},
		{"Jira", "f.csv", "created,text\n05/Mar/24 10:01 AM,x\n", imported("created")},
		{"no year", "f.json", `[{"time":"March 5th, 9:30","text":"x"}]`, imported("time")},
		{"an unforeseen form", "f.json", `[{"published":"5 mars à 9h","text":"x"}]`, imported("published")},
		{"digits only", "f.json", `[{"ts":20240305,"text":"x"}]`, imported("ts")},
		{"a relative time", "f.json", `[{"published":"3 days ago","text":"x"}]`, imported("published")},
		{"a list", "f.json", `[{"created":[2024,3,5],"text":"x"}]`, imported("created")},
		{
			"several faults in one field", "f.jsonl",
			`{"date":"2999-01-01","text":"x"}` + "\n" + `{"date":45356,"text":"y"}`, imported("date"),
		},
		{"almost the API's form", "f.jsonl", `{"content":"x","created_at":"05/03/2024"}`, imported("created_at")},
		{
			"an edited export", "f.jsonl", `{"id":"a","snippets":[{"content":"x"}],"created_at":45356,"tag":1}`,
			`the time of the import, because the key "created_at"`,
		},
		{"front matter", "f.md", "---\ncreated_at: last May 5th\n---\nx\n", imported("created_at")},
		{"a mail", "f.eml", "From: a@b.c\nDate: Dienstag, 5. März 2024\n\nx\n", imported("date")},
		{
			"a chat's time", "f.json", `{"title":"C","created":"05/03/2024","messages":[{"from":"Ana","text":"x"}]}`,
			imported("created"),
		},
		{
			"a chat's time, for the API's form", "f.json", `{"title":"C","date":45356,"messages":[{"content":"x"}]}`,
			imported("date"),
		},
		{
			"a message's time", "f.json", `{"title":"C","created":"2024-03-01","messages":[{"date":45356,"text":"x"}]}`,
			`that of the enclosing record, because the field "date"`,
		},
		{
			"a time of day", "f.csv", "date,time,text\n2024-03-05,9.30 Uhr,x\n",
			`only the day, because the field "time"`,
		},
		{"after many other notes", "f.jsonl", manyNotes.String() + `{"date":45356,"text":"x"}`, imported("date")},
	} {
		if notes := timeNotes(t, c.file, c.content, Options{}); len(notes) != 1 || !strings.Contains(notes[0], c.want) {
			t.Errorf("%s: the notes are %q, want one with %q", c.name, notes, c.want)
		}
	}
}

func TestAFileHasItsOwnDate(t *testing.T) {
	for name, content := range map[string]string{
		"yaml.md":   "---\ncreated_at: 2020-01-02T00:00:00Z\ndate: 2021-01-01\n---\nText",
		"toml.md":   "+++\ndate = 2020-01-02\n+++\nText",
		"page.html": `<meta name="date" content="2020-01-02"><p>Text`,
	} {
		at := firstItem(t, name, content, Options{}).Doc.CreatedAt
		if at == nil || at.Format(time.RFC3339) != "2020-01-02T00:00:00Z" {
			t.Errorf("%s was created at %v", name, at)
		}
	}
}

func TestWhatIsNoTimeGetsNoNote(t *testing.T) {
	for _, members := range []string{
		`"time":"45 min"`, `"time":"1 h 30 min"`, `"time":45356`, `"time":"2000 ms"`, `"time":0.2024`,
		`"timestamp":"00:01:23.500"`, `"timestamp":2012.5`, `"timestamp_ms":45356`, `"sent":25000`, `"sent":true`,
		`"sent":25000.0`,
		`"published":1`, `"created":{"by":"user1"}`, `"date":null`, `"date":""`, `"date":"n/a"`, `"date":0`, `"date":-1`,
		`"date":"0000-00-00 00:00:00"`, `"created_at":"0001-01-01T00:00:00Z"`, `"created_at":"1970-01-01T00:00:00Z"`,
		`"created_at":{"$date":{"$numberLong":"0"}}`, `"due":"05/03/2024"`,
		`"date":"05/03/2024","date_unixtime":"1709632800"`, `"date":"2024-03-05","time":"45 min"`,
		`"date":"2024-03-05","time":"00:00"`, `"date":"2024-03-05","time":"09:30"`,
	} {
		if notes := timeNotes(t, "f.jsonl", `{"text":"x",`+members+`}`, Options{}); len(notes) > 0 {
			t.Errorf("%s: %q", members, notes)
		}
	}
	for name, content := range map[string]string{
		"f.json": `{"title":"C","date":45356,"messages":[{"date":"2024-03-05","text":"x"},{"date":45356,"text":""}]}`,
	} {
		if notes := timeNotes(t, name, content, Options{}); len(notes) > 0 {
			t.Errorf("%s: %q", content, notes)
		}
	}
}

func TestTheAdviceAboutAnAmbiguousDateWorks(t *testing.T) {
	const content = `[{"date":"05/03/2024","text":"x"}]`
	if notes := timeNotes(t, "f.json", content, Options{}); len(notes) != 1 || !strings.Contains(notes[0], "--dates") {
		t.Errorf("the notes are %q", notes)
	}
	dayFirst := Options{Dates: DayFirst}
	if got := textsAndTimes(t, "f.json", content, dayFirst); got != "x @2024-03-05T00:00:00Z" {
		t.Errorf("the document is %q", got)
	}
	if notes := timeNotes(t, "f.json", content, dayFirst); len(notes) > 0 {
		t.Errorf("the notes are %q", notes)
	}
}
