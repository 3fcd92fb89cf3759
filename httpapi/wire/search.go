package wire

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"
)

// SearchInput is the body of POST /v1/collections/{c}/search.
type SearchInput struct {
	Text         string `json:"text,omitempty"`
	Vector       Floats `json:"vector,omitempty"`
	VectorBase64 string `json:"vector_base64,omitempty"`
	// Like searches for what is similar to a stored document, and leaves that document out. It takes the place of text
	// and vector. The query is the mean of the vectors of the document's first 100 snippets. If they have none, or with
	// the mode text, it is their first 2,000 bytes of text. The mode hybrid uses both.
	Like *Example `json:"like,omitempty"`
	// Syntax is plain (the default) or operators. A plain text is only words. With operators, it may have +required and
	// -excluded words, "a phrase" and prefix*.
	Syntax string `json:"syntax,omitempty"`
	// Typos is true by default: a word that the searched owners' snippets don't have is replaced by their most frequent
	// word of five or more letters that is one edit away. Numbers, identifiers, quoted text and words with an operator
	// are never corrected. A name isn't corrected to another name, and only the words of the documents that the filter
	// keeps count.
	Typos *bool `json:"typos,omitempty"`
	// Understand is true by default: if the text names one speaker of the searched conversations, that speaker's turns
	// come first. A date in the text acts as around for turns and facts, and decides between other hits that match
	// about equally well. The embedder gets the text without the speakers' names. A hybrid search also demotes long
	// turns. It has no effect in the mode vector.
	Understand *bool `json:"understand,omitempty"`
	// Mode is text, vector or hybrid. Absent: it follows from the request.
	Mode string `json:"mode,omitempty"`
	// Owners limits the search to these owners' snippets. Absent: all snippets. A node refuses an empty list.
	Owners *Only[Owner]    `json:"owners,omitzero"`
	Filter json.RawMessage `json:"filter,omitempty"`
	// IDs limits the search to these documents, up to 10,000. Absent: all documents. A node refuses an empty list.
	IDs *Only[string] `json:"ids,omitzero"`
	// UpdatedSince and UpdatedBefore limit the search to documents last changed at or after UpdatedSince, and before
	// UpdatedBefore.
	UpdatedSince  *Time `json:"updated_since,omitempty"`
	UpdatedBefore *Time `json:"updated_before,omitempty"`
	// CreatedSince and CreatedBefore limit the search to documents created at or after CreatedSince, and before
	// CreatedBefore.
	CreatedSince  *Time `json:"created_since,omitempty"`
	CreatedBefore *Time `json:"created_before,omitempty"`
	// Limit is 1 to 1000, by default 10.
	Limit  *int `json:"limit,omitempty"`
	Offset int  `json:"offset,omitempty"`
	// Fusion is how a hybrid search combines the scores: relative (the default), dbsf or rrf.
	Fusion string `json:"fusion,omitempty"`
	// Alpha is the weight of the vector in a hybrid search, from 0 (text only) to 1 (vector
	// only). The default is the collection's, or else 0.5, or 0.25 with a static model.
	Alpha *float64 `json:"alpha,omitempty"`
	// MinSimilarity drops hits whose vector is less similar. Hits without a vector stay.
	MinSimilarity *float64 `json:"min_similarity,omitempty"`
	// MinRelevance, from 0 to 1, drops hits with a lower relevance. 0.5 drops most hits that have nothing to do with the
	// query, but also answers in other words.
	MinRelevance float64 `json:"min_relevance,omitempty"`
	// Recency prefers new documents, without hiding old ones. It is a half-life such as 30d or 12h: the newest hit counts
	// three times, and one that is older by the half-life twice. A document's age counts from its created_at, or from
	// the last PUT that changed its text and had no created_at.
	Recency string `json:"recency,omitempty"`
	// Around prefers the documents that were created in a period or near it, without hiding the others.
	Around *Period `json:"around,omitempty"`
	// Now is the user's time, with the user's offset: 2026-05-08T18:00:00-07:00. Dates in the text count from it and are
	// days in that offset, and a preferred period gets sharp edges. It affects neither filters nor expiry.
	Now time.Time `json:"now,omitzero"` // not a Time, which is written in UTC
	// Diversity, from 0 (off) to 1, moves hits down that are similar to better ones.
	Diversity float64 `json:"diversity,omitempty"`
	// GroupBy may be "document": at most one hit per document.
	GroupBy string `json:"group_by,omitempty"`
	// Rerank has the node's reranker order the best 20 hits again. It needs a text. If the reranker fails, the first
	// order stands, with a warning. The default is the collection's setting.
	Rerank *bool `json:"rerank,omitempty"`
	// Approximate allows an approximate nearest-neighbour search, with a recall@10 of about 99 %. It is several times
	// faster. It has no effect below 100,000 searched vectors, or with the metric euclidean. A collection's
	// setting approximate turns it on for all searches, and only "exact": true turns it off again.
	Approximate bool `json:"approximate,omitempty"`
	// Exact demands exact results. It overrides approximate, both here and in the collection.
	Exact          bool `json:"exact,omitempty"`
	WithEmbeddings bool `json:"with_embeddings,omitempty"`
	// EmbeddingsBase64 returns the vectors as base64, which is smaller and faster than JSON arrays.
	EmbeddingsBase64 bool `json:"embeddings_base64,omitempty"`
	Highlight        bool `json:"highlight,omitempty"`
	// Explain has each hit say how it came by its score.
	Explain bool `json:"explain,omitempty"`
	// Neighbors, from 0 to 10, is how many snippets before and after each hit are returned with it. They are from the
	// same version of the document, and don't change the ranking.
	Neighbors int `json:"neighbors,omitempty"`
	// Partial leaves out the shards that are down, instead of failing. MissingShards in the response names them.
	Partial bool `json:"partial,omitempty"`
}

// Example is the document of a search by example.
type Example struct {
	ID string `json:"id"`
	// Owner is the document's owner. Without it, the document must belong to the token's owner, or to one of the
	// search's owners if it has any. If ids are per owner, a search with several owners needs it.
	Owner *Owner `json:"owner,omitempty"`
	// Index makes one snippet the example. The whole document is still left out.
	Index *int `json:"index,omitempty"`
}

// Period is a period of time. One of its bounds may be absent.
type Period struct {
	From *Time `json:"from,omitempty"`
	To   *Time `json:"to,omitempty"`
}

// SearchResult is the response of a search.
type SearchResult struct {
	Hits []Hit `json:"hits"`
	// Exact: no better hit was missed.
	Exact bool `json:"exact"`
	// Unembedded is how many of the searched snippets have no vector; 0 without a vector search.
	Unembedded uint64  `json:"unembedded"`
	TookMS     float64 `json:"took_ms"`
	// Corrections are the words of the text that were taken for typos, in order.
	Corrections []Correction `json:"corrections,omitempty"`
	// Required has the words and phrases with the operator +, as they were typed.
	Required []string `json:"required,omitempty"`
	// Excluded has the words and phrases with the operator -, as they were typed.
	Excluded []string `json:"excluded,omitempty"`
	// Understood is absent if the text names no speaker and no period.
	Understood *Understood `json:"understood,omitempty"`
	// Warning says why only the text was searched although the collection has an embedder, why the hits were not
	// reranked, that the model can't read some texts, that no document has a field of the filter, or that the text index
	// is being rebuilt after an upgrade.
	Warning string `json:"warning,omitempty"`
	// WarningCodes has a stable code for each thing that the warning says, such as words_only.
	WarningCodes []string `json:"warning_codes,omitempty"`
	// MissingShards are the shards that were not searched because they are down. Only a search with Partial has any.
	MissingShards []string `json:"missing_shards,omitempty"`
}

// Understood is what a search has found in its text.
type Understood struct {
	// Speakers are those that the text names, as it writes them. If there is exactly one, and the text has no "I" or
	// "my", that speaker's turns were preferred.
	Speakers []string `json:"speakers,omitempty"`
	// Around is the period of the text's dates, which was preferred.
	Around *Period `json:"around,omitempty"`
}

// String describes it for people: `the speaker "Ana" and the period 2026-05-01..2026-05-31`.
func (u *Understood) String() string {
	var parts []string
	for _, name := range u.Speakers {
		parts = append(parts, fmt.Sprintf("the speaker %q", name))
	}
	if p := u.Around; p != nil && p.From != nil && p.To != nil {
		first, last := p.From.UTC(), p.To.UTC().Add(-time.Millisecond)
		parts = append(parts, "the period "+first.Format(time.DateOnly)+".."+last.Format(time.DateOnly))
	}
	return strings.Join(parts, " and ")
}

// Correction is a word of a query that was replaced.
type Correction struct {
	// From is the word as the query has it.
	From string `json:"from"`
	// To is the word that was searched for instead, in lower case.
	To string `json:"to"`
}

// WeakRelevance is the Relevance below which a hit is a weak match.
const WeakRelevance = 0.5

// Hit is a snippet that was found, with fields of its document.
type Hit struct {
	ID    string `json:"id"`
	Index int    `json:"index"`
	// File is the file that the document was imported from, as its path below the imported folder.
	File string `json:"file,omitempty"`
	// Page is the snippet's page in an imported PDF file. The file's first page is 1, whatever number is printed on it.
	Page int `json:"page,omitempty"`
	// Slide is the snippet's slide in an imported presentation, from 1.
	Slide int `json:"slide,omitempty"`
	// Line is the line of an imported file at which the snippet begins, from 1. An edited snippet has none.
	Line int `json:"line,omitempty"`
	// Score orders the hits of one search, and can't be compared with the scores of another.
	Score float64 `json:"score"`
	// Relevance says how well the hit matches the query, from 0 to 1. It has the same scale in every search: above 0.7
	// a hit is a good match. Below 0.5 it is a weak one, which may be unrelated, or the answer in other words.
	Relevance float64 `json:"relevance"`
	// Similarity is the exact similarity of the vectors by the collection's metric, TextScore
	// the BM25 score. Each is absent if the hit has none.
	Similarity *float64 `json:"similarity,omitempty"`
	TextScore  *float64 `json:"text_score,omitempty"`
	// RerankScore is the reranker's score, from 0 to 1. It is absent if the hit wasn't reranked.
	RerankScore *float64 `json:"rerank_score,omitempty"`
	// Explain is present if the search has asked for it.
	Explain *Explanation `json:"explain,omitempty"`
	// TitleMatched means that words of the query are in the document's title.
	TitleMatched bool   `json:"title_matched,omitempty"`
	Content      string `json:"content"`
	// Highlights are HTML, with the words of the query in <em>.
	Highlights []string        `json:"highlights,omitempty"`
	Title      string          `json:"title"`
	Owner      *Owner          `json:"owner,omitempty"`
	Metadata   json.RawMessage `json:"metadata"`
	// CreatedAt is when the document was created.
	CreatedAt Time `json:"created_at,omitzero"`
	// UpdatedAt is when the document was last changed.
	UpdatedAt Time `json:"updated_at,omitzero"`
	// ExpiresAt is when the document expires, if it does.
	ExpiresAt *Time `json:"expires_at,omitempty"`
	// Revision is that of the document.
	Revision uint64 `json:"revision"`
	Vector   Floats `json:"vector,omitempty"`
	// VectorBase64 has one little-endian float32 for each dimension.
	VectorBase64 string `json:"vector_base64,omitempty"`
	// Before has the preceding snippets in the document's order, if the search has asked for neighbors.
	Before []Neighbor `json:"before,omitempty"`
	// After has the following snippets in the document's order, if the search has asked for neighbors.
	After []Neighbor `json:"after,omitempty"`
}

// Explanation says how a hit came by its score, which is the sum of the points of text, vector and all boosts.
// Diversity then changes the order, but no score.
type Explanation struct {
	// Text is what the words say for the hit. It is absent if they say nothing.
	Text *Evidence `json:"text,omitempty"`
	// Vector is what the vector says for the hit. It is absent if it says nothing.
	Vector *Evidence `json:"vector,omitempty"`
	// Boosts are the later steps that have changed the score, in order.
	Boosts []Boost `json:"boosts,omitempty"`
}

// Evidence is what one side of a search, its words or its vector, says for a hit.
type Evidence struct {
	// Rank is the hit's place by this side alone, from 1. It is absent if the hit is not among the side's candidates.
	Rank int `json:"rank,omitempty"`
	// Score is the BM25 score or the similarity, if the hit has one. A hybrid search may rank by a close approximation
	// of the similarity, which is then shown here.
	Score *float64 `json:"score,omitempty"`
	// Points are this side's part of the hit's score. A snippet without a vector gets points for it from its words.
	Points float64 `json:"points"`
	// Words are those of the title and the snippet that match the query, as they are written there.
	Words []string `json:"words,omitempty"`
}

// Boost is a step of the ranking that has raised or lowered a hit's score.
type Boost struct {
	// Name is neighbors (adjacent snippets match too), heading (the query names it), fact (about the named speaker),
	// time (recency, around, or a date in the query), other_speaker, long_turn, later_round (the hit was not among the
	// first candidates), reranker, or former_versions (the hit was found behind many of these). More may be added.
	Name string `json:"name"`
	// Factor is the ratio of the scores after and before the step. It is absent unless both are above 0.
	Factor float64 `json:"factor,omitempty"`
	// Points are what the step has added. They are negative if it has lowered the score.
	Points float64 `json:"points"`
}

// Neighbor is a snippet near a hit, in the same document.
type Neighbor struct {
	Index int `json:"index"`
	// Page, Slide and Line give the snippet's place in an imported file, counted from 1.
	Page    int    `json:"page,omitempty"`
	Slide   int    `json:"slide,omitempty"`
	Line    int    `json:"line,omitempty"`
	Content string `json:"content"`
}
