package searchrpc

import (
	"time"

	"github.com/snipdb/snipdb/cluster/shards/internal/searchpb"
	"github.com/snipdb/snipdb/storage/search/rank"
	"github.com/snipdb/snipdb/storage/snippet"
)

// This file has the parts of the search RPC that find the speakers and dates of a query.

// userTimeToProto leaves the field unset for the zero time.
func userTimeToProto(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.Format(time.RFC3339Nano)
}

func userTimeFromProto(text string) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	return time.Parse(time.RFC3339, text)
}

func addClues(m *searchpb.Counts, c rank.Clues) {
	m.FirstCreatedMs = c.FirstMs
	m.LastCreatedMs = c.LastMs
	m.YearMs = c.YearMs
	for term, snippets := range c.Turns {
		m.Turns = append(m.Turns, &searchpb.Term{Term: []byte(term), Snippets: int64(snippets)})
	}
}

func cluesFromProto(m *searchpb.Counts) rank.Clues {
	c := rank.Clues{FirstMs: m.FirstCreatedMs, LastMs: m.LastCreatedMs, YearMs: m.YearMs}
	if len(m.Turns) > 0 {
		c.Turns = make(map[string]int, len(m.Turns))
	}
	for _, term := range m.Turns {
		c.Turns[string(term.GetTerm())] = int(term.GetSnippets())
	}
	return c
}

func understoodToProto(u snippet.Understood) *searchpb.Understood {
	foundSpeakers := len(u.Speakers) > 0 || u.WithoutNames != "" || u.OnlyTurns
	if !foundSpeakers && !u.Around.Bounded() {
		return nil
	}
	return &searchpb.Understood{
		Speakers: convert(u.Speakers, toBytes), WithoutNames: []byte(u.WithoutNames), OnlyTurns: u.OnlyTurns,
		AroundSinceMs: u.Around.Since, AroundBeforeMs: u.Around.Before,
	}
}

func understoodFromProto(m *searchpb.Understood) snippet.Understood {
	if m == nil {
		return snippet.Understood{}
	}
	return snippet.Understood{
		Speakers: convert(m.Speakers, toString), WithoutNames: string(m.WithoutNames), OnlyTurns: m.OnlyTurns,
		Around: snippet.Period{Since: m.AroundSinceMs, Before: m.AroundBeforeMs},
	}
}
