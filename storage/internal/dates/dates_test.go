package dates

import (
	"testing"
	"time"
)

func TestWhen(t *testing.T) {
	latest := time.Date(2026, time.June, 10, 12, 0, 0, 0, time.UTC)
	for query, want := range map[string]string{
		"What happened on 8 May, 2023?":        "2023-05-08 2023-05-09",
		"the week before May 8th 2023":         "2023-05-08 2023-05-09",
		"on the 8th of may":                    "2026-05-08 2026-05-09",
		"log of 2023-05-08T10:00:00Z":          "2023-05-08 2023-05-09",
		"trips, Dec. 2023":                     "2023-12-01 2024-01-01",
		"in 2023-12":                           "2023-12-01 2024-01-01",
		"What did she do in June?":             "2026-06-01 2026-07-01",
		"What did she do in mid-July?":         "2025-07-01 2025-08-01",
		"on February 29":                       "2024-02-29 2024-03-01",
		"during 2023":                          "2023-01-01 2024-01-01",
		"between November and February 2024":   "2023-11-01 2024-03-01",
		"in 2021 or 2019":                      "2019-01-01 2022-01-01",
		"What is planned for 14 June 2026?":    "",
		"the budget for 2024":                  "",
		"What has changed since May 2023?":     "",
		"before 2020":                          "",
		"port 2024, error 1999, in 3000 years": "",
		"May 5 people march 3 miles?":          "",
		"What this may break":                  "",
		"What did she do this May?":            "2026-05-01 2026-06-01",
		"Where does April live?":               "",
		"on 31 April 2023":                     "",
		"on 29 February 2023":                  "",
		"on 05/08/2023":                        "",
		"":                                     "",
	} {
		got := ""
		if list := When(query); len(list) > 0 {
			from, to := Span(list, latest)
			got = from.Format(time.DateOnly) + " " + to.Format(time.DateOnly)
		}
		if got != want {
			t.Errorf("%q is %q, want %q", query, got, want)
		}
	}
}

func TestAnyIn(t *testing.T) {
	day, month, year := Date{2026, time.May, 8}, Date{2026, time.May, 0}, Date{Year: 2026}
	for text, want := range map[string][3]bool{
		"The dentist is on 8 May.":     {true, true, false},
		"due 2026-05-08":               {true, true, true},
		"We marry in May 2026!":        {false, true, true},
		"See you in May":               {false, true, false},
		"the report of 2026":           {false, false, true},
		"I hope this may help.":        {},
		"It was on May 8, 2025.":       {},
		"You may go, said May, 20260.": {},
	} {
		in := func(d Date) bool { return AnyIn(text, []Date{{Year: 1999}, d}) }
		if got := [3]bool{in(day), in(month), in(year)}; got != want {
			t.Errorf("%q names the day, the month and the year: %v, want %v", text, got, want)
		}
	}
}
