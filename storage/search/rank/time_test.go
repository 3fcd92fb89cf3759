package rank

import (
	"fmt"
	"testing"
	"time"

	"github.com/snipdb/snipdb/storage/snippet"
)

func parseTime(t *testing.T, text string) time.Time {
	t.Helper()
	parsed, err := time.Parse(time.RFC3339, text)
	if err != nil {
		t.Fatal(err)
	}
	return parsed
}

func TestDatesAreDaysOfTheUser(t *testing.T) {
	s := fakeSource{{day: -300, text: 1}, {day: 5, text: 1}, {day: 65, text: 1}, {day: 78, text: 1}, {day: 90, text: 1}}
	for _, test := range []struct{ userTime, when, wantSince string }{
		{"2026-03-21T08:00:00+09:00", "yesterday", "2026-03-20T00:00:00+09:00"},
		{"2026-03-21T18:00:00-08:00", "yesterday", "2026-03-20T00:00:00-08:00"},
		{"2026-03-21T18:00:00-08:00", "today", "2026-03-21T00:00:00-08:00"},
		{"2026-03-21T08:00:00+05:45", "on 20 March", "2026-03-20T00:00:00+05:45"},
		{"2026-03-01T08:00:00+09:00", "last month", "2026-02-01T00:00:00+09:00"},
		{"2026-03-06T18:00:00-08:00", "on 7 March", "2025-03-07T00:00:00-08:00"}, // it is 7 March only in UTC
	} {
		q := ask("What did we decide " + test.when + "?")
		q.NowMs = fake{day: 500}.createdMs()
		q.UserTime = parseTime(t, test.userTime)
		_, u := s.search(t, q, 1)
		if !u.Around.Bounded() {
			t.Errorf("%+v isn't understood", test)
		} else if since := time.UnixMilli(*u.Around.Since); !since.Equal(parseTime(t, test.wantSince)) {
			t.Errorf("%+v begins at %v", test, since.UTC())
		}
	}
}

// The day before matches better than the day that is asked for, and an old day is the only one with the topic.
func TestOnlyTheUsersTimeSharpensAPeriod(t *testing.T) {
	s := fakeSource{
		{content: "right day", day: 78, text: 2, cosine: 0.3},
		{content: "day before", day: 77, text: 6, cosine: 0.6},
		{content: "old", day: 10, text: 5, cosine: 0.5},
	}
	day := parseTime(t, "2026-03-20T00:00:00Z")
	around := ask("What did we decide?")
	around.Around = snippet.Period{Since: new(day.UnixMilli()), Before: new(day.AddDate(0, 0, 1).UnixMilli())}
	openEnded := around
	openEnded.Around.Before = nil
	for _, q := range []snippet.Search{ask("What did we decide yesterday?"), around, openEnded} {
		q.NowMs = fake{day: 79}.createdMs()
		s.wantFirst(t, q, "day before")
		q.UserTime = time.UnixMilli(q.NowMs).UTC()
		s.wantFirst(t, q, "right day")
	}
	// A question with a topic still finds a much better match from the day before.
	q := ask("Which database did we choose yesterday?")
	q.UserTime = parseTime(t, "2026-03-21T12:00:00Z")
	s.wantFirst(t, q, "day before")
}

func TestWeakHitsOfOtherDaysDoNotBeatTheUsersDay(t *testing.T) {
	s := fakeSource{
		{content: "right day", day: 78, cosine: 0.05},
		{content: "day before", day: 77, text: 0.5, cosine: 0.3},
	}
	q := ask("Summarize yesterday's conversation.")
	q.NowMs = fake{day: 79}.createdMs()
	s.wantFirst(t, q, "day before")
	q.UserTime = time.UnixMilli(q.NowMs).UTC()
	s.wantFirst(t, q, "right day")
}

// Without the user's time, "today" is no date, and a boost halves with each length of its period.
func TestTheBoostWithAndWithoutTheUsersTime(t *testing.T) {
	q := ask("What did we decide today?")
	q.NowMs = fake{day: 79}.createdMs()
	if !datesOf(&q).IsEmpty() {
		t.Error(`"today" is a date without the user's time`)
	}
	const hourMs = 3_600_000
	q.Around = snippet.Period{Since: new(int64(0)), Before: new(int64(24 * hourMs))}
	sharp := q
	sharp.UserTime = time.UnixMilli(q.NowMs)
	for hour, want := range map[int64]string{
		12: "10.00 10.00", 25: "9.74 6.56", 36: "7.36 2.60", -24: "5.50 2.13", -240: "1.02 1.00",
	} {
		got := fmt.Sprintf("%.2f %.2f",
			boost(&q, hour*hourMs, 0, aroundBoost), boost(&sharp, hour*hourMs, 0, aroundBoost))
		if got != want {
			t.Errorf("hour %d: the boosts are %s, want %s", hour, got, want)
		}
	}
}
