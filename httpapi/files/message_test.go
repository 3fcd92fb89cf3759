package files

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// textsAndTimes returns the snippets and the time of each document.
func textsAndTimes(t *testing.T, name, content string, o Options) string {
	t.Helper()
	result, err := ReadFile(name, []byte(content), o)
	if err != nil || result.Failures != nil {
		t.Fatalf("%s: %v, %+v", content, err, result)
	}
	var lines []string
	for _, doc := range result.Documents {
		line := strings.Join(doc.Content, "¶")
		for _, s := range doc.Snippets {
			line += s.Content
		}
		if doc.CreatedAt != nil {
			line += " @" + doc.CreatedAt.Format(time.RFC3339)
		}
		lines = append(lines, line)
	}
	return strings.Join(lines, "; ")
}

func TestMessagesHaveTheirSpeakerAndTime(t *testing.T) {
	const said, unsaid = "Ana: x @2020-03-03T10:00:00Z", "x @2020-03-03T10:00:00Z"
	for _, c := range []struct{ name, file, content, want string }{
		{"Telegram", "f.json",
			`{"name":"C","messages":[{"date":"2020-03-03T11:00:00","date_unixtime":"1583229600","from":"Ana",` +
				`"text":"x"}]}`, said},
		{"Slack", "f.json",
			`[{"user":"U1","user_profile":{"real_name":"Ana"},"text":"x","ts":"1583229600.000100"}]`, said},
		{"Discord", "f.json",
			`{"messages":[{"timestamp":"2020-03-03T11:00:00+01:00","content":"x","author":{"name":"a1",` +
				`"nickname":"Ana"}}]}`, said},
		{"Messenger", "f.json",
			`{"title":"C","messages":[{"sender_name":"Ana","timestamp_ms":1583229600000,"content":"x"}]}`, said},
		{"Teams", "f.json",
			`{"value":[{"createdDateTime":"2020-03-03T10:00:00Z","from":{"user":{"displayName":"Ana"}},` +
				`"body":{"content":"x"}}]}`, said},
		{"Matrix", "f.json",
			`{"messages":[{"sender":"Ana","origin_server_ts":1583229600000,"content":{"body":"x"}}]}`, said},
		{"Google Chat", "f.json",
			`{"messages":[{"creator":{"name":"Ana"},"created_date":"Tuesday, March 3, 2020 at 10:00:00` + "\u202f" +
				`AM UTC","text":"x"}]}`, said},
		{"the time of the chat", "f.json",
			`{"title":"C","create_time":1583229600.2,"messages":[{"role":"user","name":"Ana","content":"x"}]}`, said},
		{"ShareGPT", "f.json", `[{"from":"human","value":"one two three"}]`, "human: one two three"},
		{"a table", "f.csv", "Time,Speaker,Text\n3.3.2020 10:00,Ana,x\n", said},
		{"a mail", "f.eml", "From: Ana <a@b.example>\nDate: Tue, 3 Mar 2020 11:00:00 +0100\nSubject: S\n\nx", said},
		{"a date and a time", "f.csv", "Date,Time,Speaker,Text\n2020-03-03,10:00,Ana,x\n", said},
		{"a zone by its name", "f.eml", "From: Ana <a@b.example>\nDate: Tue, 3 Mar 2020 05:00:00 EST\n\nx", said},
		{"the archive of a list", "f.eml", "From: Ana <a@b.example>\nDate: Tue Mar  3 10:00:00 2020\n\nx", said},
		{"a mail without a name", "f.eml", "From: a@b.example\nSubject: S\n\nx", "a@b.example: x"},
		{"a long message", "f.json", `[{"from":"Ana","text":"x\n\n# H\n\ny"}]`, "Ana: x¶Ana:\n# H\n\ny"},
		{"a text that has the name", "f.json", `[{"from":"Ana","text":"Ana: x"}]`, "Ana: x"},

		{"an article", "f.json",
			`[{"title":"T","author":"Ana","text":"x","published":"Tue, 03 Mar 2020 10:00:00 GMT"}]`, unsaid},
		{"a vector", "f.json", `[{"from":"Ana","text":"x","vector":[1,2],"created":{"$date":"2020-03-03T10:00:00Z"}}]`,
			unsaid},
		{"another database", "f.json", `[{"_source":{"from":"Ana","text":"x","@timestamp":"2020-03-03 10:00:00+00"}}]`,
			unsaid},
		{"LangChain", "f.json", `[{"page_content":"x","metadata":{"author":"Ana","date":"2020-03-03 10:00"}}]`, unsaid},
		{"no speakers", "f.json", `[{"from":"3 March 2020","role":"cook","user":7,"text":"x"}]`, "x"},
		{"no times", "f.json",
			`[{"text":"x","time":12.5,"date":"01/02/2020","created":"0001-01-01T00:00:00Z",
			"ts":0,"sent":"2999-01-01"}]`, "x"},
	} {
		if got := textsAndTimes(t, c.file, c.content, Options{}); got != c.want {
			t.Errorf("%s:\n got %q\nwant %q", c.name, got, c.want)
		}
	}
	got := textsAndTimes(t, "f.csv", "from,said,ts\nAna,x,1583229600\n", Options{Text: []string{"said"}})
	if got != unsaid {
		t.Errorf("a text that the user names: got %q", got)
	}
}

func TestDiscardedMessagesAreLeftOut(t *testing.T) {
	// The answer "old" was generated again, and the question "typo" was edited.
	messages := func(format string) string {
		var all []string
		for _, m := range [][2]string{{"a", "root"}, {"old", "a"}, {"older", "old"}, {"typo", "root"}, {"z", "a"}} {
			all = append(all, fmt.Sprintf(format, m[0], m[1]))
		}
		return strings.Join(all, ",")
	}
	mapping := `"mapping":{` + messages(`%[1]q:{"parent":%[2]q,"message":{"content":{"parts":[%[1]q]}}}`) + `}}`
	list := messages(`{"uuid":%[1]q,"parent_message_uuid":%[2]q,"text":%[1]q}`)
	const all = "a; old; older; typo; z"
	for name, c := range map[string][2]string{
		"ChatGPT":            {`{"title":"C","current_node":"z",` + mapping, "a; z"},
		"an earlier branch":  {`{"title":"C","current_node":"older",` + mapping, "a; old; older"},
		"no current message": {`{"title":"C",` + mapping, all},
		"an unknown one":     {`{"title":"C","current_node":"?",` + mapping, all},
		"Claude":             {`{"name":"C","chat_messages":[` + list + `]}`, "a; z"},
		"Claude, no tree": {`{"name":"C","chat_messages":[` + strings.NewReplacer(`:"a","text`, `:"root","text`,
			`:"old","text`, `:"root","text`).Replace(list) + `]}`, all},
		"Open WebUI": {`{"currentId":"z","messages":{` + messages(`%[1]q:{"parentId":%[2]q,"content":%[1]q}`) +
			`}}`, "a; z"},
		"an edited first question": {`{"currentId":"z","m":[{"id":"typo","parentId":null,"text":"typo"},` +
			`{"id":"what","parentId":"typo","text":"what"},` +
			`{"id":"a","parentId":null,"text":"a"},{"id":"z","parentId":"a","text":"z"}]}`, "a; z"},
		"a flat chat with a reply": {`{"current_message_id":"z","m":[{"id":"a","parent_id":null,"text":"a"},` +
			`{"id":"b","parent_id":null,"text":"b"},{"id":"z","parent_id":"b","text":"z"}]}`, "a; b; z"},
		"a missing parent": {`{"currentId":"z","m":[{"id":"a","parentId":null,"text":"a"},` +
			`{"id":"z","parentId":"?","text":"z"}]}`, "a; z"},
		"a thread": {`{"name":"C","replies":[` + messages(`{"id":%[1]q,"parent_id":%[2]q,"text":%[1]q}`) + `]}`, all},
		"a cycle": {`{"current_node":"a","m":[{"id":"a","parent":"b","text":"a"},` +
			`{"id":"b","parent":"a","text":"b"}]}`, "a; b"},
	} {
		if got := textsAndTimes(t, "f.json", c[0], Options{}); got != c[1] {
			t.Errorf("%s: got %q, want %q", name, got, c[1])
		}
	}
	const want = `f.json:1|C|a|{"current_node":"z","key":"a","parent":"root"}` + "\n" +
		`f.json:5|C|z|{"current_node":"z","key":"z","parent":"a"}` + "\n" +
		"left out: [discarded messages of branching chats:3]"
	if got := remarked(t, "f.json", `{"title":"C","current_node":"z",`+mapping); got != want {
		t.Errorf("got %s\nwant %s", got, want)
	}
}

func TestOpenWebUIHasEachMessageOnce(t *testing.T) {
	const (
		q     = `{"id":"q","parentId":null,"role":"user","content":"q"}`
		old   = `{"id":"old","parentId":"q","role":"assistant","modelIdx":0,"content":"old"}`
		a     = `{"id":"a","parentId":"q","role":"assistant","modelIdx":0,"content":"a"}`
		b     = `{"id":"b","parentId":"q","role":"assistant","modelIdx":1,"content":"b"}` // a second model's, beside a
		shown = "assistant: a; assistant: b; user: q"
	)
	for list, want := range map[string]string{
		q + "," + a:                     shown,
		q + "," + old:                   shown,
		`{"role":"user","content":"q"}`: shown,
		`{"id":"n","role":"user","content":"only here"}`: shown + "; user: only here",
	} {
		file := `[{"id":"c","title":"C","chat":{"id":"","title":"C","history":{"currentId":"a","messages":{"q":` + q +
			`,"old":` + old + `,"a":` + a + `,"b":` + b + `}},"messages":[` + list + `]}}]`
		if got := textsAndTimes(t, "f.json", file, Options{}); got != want {
			t.Errorf("%s: got %q, want %q", list, got, want)
		}
	}
}

func TestLibreChatHasItsNewestBranch(t *testing.T) {
	message := func(id, parent string, children ...string) string {
		return fmt.Sprintf(`{"_id":"_%s","messageId":%[1]q,"parentMessageId":%q,"isCreatedByUser":false,`+
			`"children":[%s],"text":%[1]q}`,
			id, parent, strings.Join(children, ","))
	}
	long := message("m", "m49")
	for i := 49; i > 0; i-- {
		long = message(fmt.Sprint("m", i), fmt.Sprint("m", i-1), long)
	}
	chat := func(name string, messages ...string) string {
		file := fmt.Sprintf(`{"conversationId":"c","title":"C",%q:[%s]}`, name, strings.Join(messages, ","))
		return textsAndTimes(t, "f.json", file, Options{})
	}
	got := chat("messages", message("typo", "0"), message("q", "0"), message("old", "q"), message("a", "q"))
	if got != "q; a" {
		t.Errorf("a list: got %q", got)
	}
	if got := chat("messagesTree", message("typo", "0"), message("q", "0", message("old", "q", message("older", "old")),
		message("a", "q"))); got != "q; a" {
		t.Errorf("a tree: got %q", got)
	}
	other := strings.Replace(message("b", "0"), "{", `{"conversationId":"d",`, 1)
	if got := chat("messages", message("a", "0"), other); got != "a; b" {
		t.Errorf("two chats: got %q", got)
	}
	if got := chat("messagesTree", long); strings.Count(got, "m") != 50 {
		t.Errorf("a long chat: got %q", got)
	}
}

func TestAZoneIsNeverTakenForUTC(t *testing.T) {
	for zone, want := range map[string]string{
		"CEST": "09:00", "cet": "10:00", "JST": "02:00", "MSK": "08:00", "AEST": "01:00", "EDT": "15:00", "UT": "11:00",
		"GMT": "11:00", "GMT+2": "09:00", "UTC-03:30": "14:30", "GMT+0200 (CEST)": "09:00", "+0100 (BST)": "10:00",
		"IST +0530": "05:30", "+0200 CEST": "09:00", "(CEST)": "09:00", "": "11:00",
		"BST": "", "IST": "", "XYZT": "", "MET DST": "", "A": "", "Central European Time": "", "CET+1": "",
	} {
		date := strings.TrimSpace("Mon, 8 Jul 2024 11:00:00 " + zone)
		if want != "" {
			want = "2024-07-08T" + want + ":00Z"
		}
		for name, content := range map[string]string{
			"f.eml": "Subject: a\nDate: " + date + "\n\nb\n", "f.json": `{"text":"b","date":"` + date + `"}`,
		} {
			result, err := ReadFile(name, []byte(content), Options{})
			if err != nil {
				t.Fatal(err)
			}
			doc, got := result.Documents[0], ""
			if doc.CreatedAt != nil {
				got = doc.CreatedAt.UTC().Format(time.RFC3339)
			}
			if got != want || want == "" && !strings.Contains(string(doc.Metadata), date) {
				t.Errorf("%s, %q: got %q and %s, want %q", name, zone, got, doc.Metadata, want)
			}
		}
	}
}

func TestMessagesWithoutATextAreSkippedAndCounted(t *testing.T) {
	const call = `{"name":"weather","arguments":"{\"city\": \"Lyon\"}"}`
	const calls = `"tool_calls":[{"id":"c1","type":"function","function":` + call + `}]`
	for _, message := range []string{
		`{"role":"assistant","content":null,` + calls + `}`,
		`{"role":"assistant","content":"","refusal":null,` + calls + `}`,
		`{"role":"assistant",` + calls + `}`,
		`{"role":"assistant","content":null,"function_call":` + call + `}`,
		`{"role":"tool","tool_call_id":"c1","content":""}`,
	} {
		messages := []string{`{"role":"user","content":"Cold?"}`, message, `{"role":"assistant","content":"Yes."}`}
		list := "[" + strings.Join(messages, ",") + "]"
		for _, content := range []string{list, `{"messages":` + list + `}`, strings.Join(messages, "\n")} {
			result, err := ReadFile("chat.json", []byte(content), Options{})
			if err != nil {
				t.Fatal(err)
			}
			isCounted := slices.Contains(result.LeftOut, Omission{"records without a text", 1})
			if len(result.Documents) != 2 || result.Failures != nil || !isCounted {
				t.Errorf("%s: %d documents, failures %v, left out %v",
					content, len(result.Documents), result.Failures, result.LeftOut)
			}
		}
	}
}

func TestARoleAloneExcusesNoMissingText(t *testing.T) {
	for content, o := range map[string]Options{
		`[{"role":"user","age":7}]`:                     {},
		`[{"role":"pilot","content":null}]`:             {},
		`[{"role":"user","content":"Cold?","note":""}]`: {Text: []string{"note"}},
	} {
		result, err := ReadFile("f.json", []byte(content), o)
		if err == nil && len(result.Failures) != 1 {
			t.Errorf("%s: %+v", content, result)
		}
	}
}
