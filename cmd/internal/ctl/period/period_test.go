package period

import (
	"testing"
	"time"
)

func TestParsePeriod(t *testing.T) {
	now := time.Date(2026, 3, 15, 12, 0, 0, 0, time.UTC)
	for text, want := range map[string]string{
		"2025":                      "25-01-01 00 26-01-01 00",
		"march 2026":                "26-03-01 00 26-04-01 00",
		"2026/02/28":                "26-02-28 00 26-03-01 00",
		"2026-01-31T18:00:00+02:00": "26-01-31 16 26-01-31 16",
		"2026-01-31 18:00":          "26-01-31 18 26-01-31 18",
		"2026-01..2026-02-10":       "26-01-01 00 26-02-11 00",
		"2026-01-01/2026-01-02":     "26-01-01 00 26-01-03 00",
		"Yesterday":                 "26-03-14 00 26-03-15 00",
		"7d":                        "26-03-08 12 26-03-08 12",
		"3 days ago":                "26-03-12 12 26-03-12 12",
		"last week":                 "26-03-08 12 26-03-15 12",
		"past 36h":                  "26-03-14 00 26-03-15 12",
		"":                          "",
		"spring":                    "",
		"-5h":                       "",
		"9999 years ago":            "",
		"2026-02-30":                "",
		"2026-03..2026-01":          "",
	} {
		got := ""
		if p, err := Parse(text, now); err == nil {
			got = p.Start.UTC().Format("06-01-02 15 ") + p.End.UTC().Format("06-01-02 15")
		}
		if got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestParseLocal(t *testing.T) {
	now := time.Date(2026, 3, 15, 18, 0, 0, 0, time.FixedZone("", -8*3600)) // 16 March in UTC
	for text, want := range map[string]string{
		"yesterday":            "03-14 00 03-15 00",
		"2026-02":              "02-01 00 03-01 00",
		"3 days ago":           "03-12 00 03-13 00",
		"2 weeks ago":          "02-26 00 03-05 00",
		"a month ago":          "02-01 00 03-01 00",
		"4 months ago":         "11-01 00 12-01 00",
		"a year ago":           "01-01 00 01-01 00",
		"2w..now":              "03-01 00 03-15 18",
		"2 weeks ago..now":     "03-01 00 03-15 18",
		"7d..2026-03-10":       "03-08 00 03-11 00",
		"last week":            "03-08 00 03-15 18",
		"past 2 hours":         "03-15 16 03-15 18",
		"last 24 hours":        "03-14 18 03-15 18",
		"past 48h":             "03-13 18 03-15 18",
		"24h..now":             "03-14 18 03-15 18",
		"1.5 days ago":         "03-14 06 03-14 06",
		"2026-03-14T18:00:00Z": "03-14 10 03-14 10",
	} {
		p, err := ParseLocal(text, now)
		got := p.Start.In(now.Location()).Format("01-02 15 ") + p.End.In(now.Location()).Format("01-02 15")
		if got != want || err != nil {
			t.Errorf("%q: got %q, %v; want %q", text, got, err, want)
		}
	}
}
