package dates

import (
	"testing"
	"time"
)

func TestPast(t *testing.T) {
	now := time.Date(2026, time.April, 1, 1, 0, 0, 0, time.FixedZone("", 2*3600)) // Tuesday, 31 March in UTC
	for want, queries := range map[string][]string{
		"2026-03-30 2026-03-31": {
			"What did we decide yesterday?", "Yesterday, who came?", "What did we talk about yesterday?",
			"yesterday's meeting", "WHO CAME YESTERDAY", "a day ago", "last Monday at 10 am", "Hi. Last monday?",
			"Who stopped by yesterday?", "What did I enjoy most yesterday?", "What did I eat at Ana's last Monday?",
			"What was Ana up to yesterday?", "after 5 pm yesterday", "last  Monday",
		},
		"2026-03-29 2026-03-30": {
			"Who came the day before yesterday?", "day before yesterday", "at the party two days ago", "last Sunday",
		},
		"2026-03-17 2026-03-18": {"fourteen days ago"},
		"2026-03-24 2026-03-25": {"last Tuesday", "Who paid invoice 4711 7 days ago?"},
		"2026-03-23 2026-03-30": {"What did I tell her last week?", "the notes from last week", "last week's plan"},
		"2026-03-14 2026-03-21": {"2 weeks ago", "about two weeks ago"},
		"2026-02-01 2026-03-01": {"last month", "a month ago", "Where's last month's invoice?"},
		"2025-11-01 2025-12-01": {"four months ago"},
		"2026-03-27 2026-03-31": {
			"between last Friday and yesterday", "from last Friday until yesterday", "last Friday till yesterday",
		},
		"": {
			"since yesterday", "until last week", "before last Monday", "since about a week ago",
			"since the day before yesterday", "more than 3 days ago", "the week before last month",
			"the last week of May", "last Monday of the month", "in the last month", "in her last week",
			"Ana's last week at work", "last weekend", "How many days ago?", "1.5 weeks ago", "twenty-two days ago",
			"half a month ago", "a year and two months ago", "0 days ago", "99999 days ago",
			"Who wrote Yesterday?", `What does "yesterday" mean?`, "next week", "get_yesterday",
			"since Tuesday last week", "since the middle of last month", "from last week onwards", "due by yesterday",
			"at least 3 days ago", "as of yesterday", "a year ago yesterday", "budget -yesterday", "yesterday.log",
			"twenty two days ago", "Who came last? Monday was busy.",
		},
	} {
		for _, query := range queries {
			got := ""
			if list, _ := Past(query, now); len(list) > 0 {
				from, to := Span(list, now)
				got = from.Format(time.DateOnly) + " " + to.Format(time.DateOnly)
			}
			if got != want {
				t.Errorf("%q is %q, want %q", query, got, want)
			}
		}
	}
}
