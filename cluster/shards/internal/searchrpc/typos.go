package searchrpc

import (
	"github.com/snipdb/snipdb/cluster/shards/internal/searchpb"
	"github.com/snipdb/snipdb/storage/search/text"
	"github.com/snipdb/snipdb/storage/snippet"
)

// This file has the parts of the search RPC that correct typos.

func unknownWordToProto(u text.UnknownWord) *searchpb.UnknownWord {
	m := &searchpb.UnknownWord{Word: []byte(u.Word), Names: convert(u.Names, toBytes)}
	for word, snippets := range u.Candidates {
		m.Candidates = append(m.Candidates, &searchpb.Term{Term: []byte(word), Snippets: int64(snippets)})
	}
	return m
}

func unknownWordFromProto(m *searchpb.UnknownWord) text.UnknownWord {
	u := text.UnknownWord{Word: string(m.GetWord()), Candidates: make(map[string]int, len(m.GetCandidates()))}
	u.Names = convert(m.GetNames(), toString)
	for _, candidate := range m.GetCandidates() {
		u.Candidates[string(candidate.GetTerm())] = int(candidate.GetSnippets())
	}
	return u
}

func correctionToProto(c snippet.Correction) *searchpb.Correction {
	return &searchpb.Correction{From: []byte(c.From), To: []byte(c.To)}
}

func correctionFromProto(m *searchpb.Correction) snippet.Correction {
	return snippet.Correction{From: string(m.GetFrom()), To: string(m.GetTo())}
}
