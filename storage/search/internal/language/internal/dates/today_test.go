package dates

import (
	"testing"
	"time"
)

func TestLocal(t *testing.T) {
	afternoon := time.Date(2026, time.April, 1, 15, 0, 0, 0, time.UTC) // a Wednesday
	night := time.Date(2026, time.April, 1, 3, 59, 0, 0, time.UTC)
	for _, test := range []struct {
		clock   time.Time
		want    string
		queries []string
	}{
		{afternoon, "2026-04-01 2026-04-02", []string{
			"What did we decide today?", "Who called this morning?", "What have we agreed on this afternoon?",
			"Repeat what I said today", "Today's meeting: what was decided?", "the link from earlier today",
			"Remind me what we chose today", "the link you sent me this morning", "Summarize what we spoke about today",
		}},
		{afternoon, "2026-03-31 2026-04-01", []string{"What did we decide yesterday?", "What happened last night?"}},
		{afternoon, "2026-03-30 2026-04-02", []string{"What did we decide this week?"}},
		{afternoon, "", []string{
			"What should I cook today?", "Do I need a coat this evening?", "Which red wine goes with fish tonight?",
			"What did I plan for today?", "What happened a year ago today?", "What did we decide before today?",
			"What did we eat on the last night?", `What did "today" mean?`, "Who was on Today?", "What did we decide?",
			"What have I got today?", "Have you got a recipe for me tonight?", "Is the shop made for kids open today?",
		}},
		{night, "2026-03-30 2026-04-01", []string{"What did we decide yesterday?"}},
		{night, "2026-03-31 2026-04-02", []string{"What did we decide today?", "What did we decide tonight?"}},
		{night, "2026-03-23 2026-03-30", []string{"What did we decide last week?"}},
		{night, "2026-03-24 2026-03-25", []string{"What did we decide last Tuesday?"}},
		{night, "2026-03-30 2026-03-31", []string{"What did we decide last Monday?"}},
		{night.Add(time.Minute), "2026-03-31 2026-04-01", []string{"What did we decide yesterday?"}},
	} {
		for _, query := range test.queries {
			got := ""
			list, words := Local(query, test.clock)
			if len(list) > 0 {
				from, to := Span(list, test.clock)
				got = from.Format(time.DateOnly) + " " + to.Format(time.DateOnly)
			}
			if got != test.want || IsRelative(words) != (got != "") {
				t.Errorf("%q at %v is %q with the words %q, want %q", query, test.clock, got, words, test.want)
			}
		}
	}
}
