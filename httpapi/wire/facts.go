package wire

import (
	"encoding/json"
	"time"
)

// RememberInput is the body of POST /v1/collections/{c}/remember.
type RememberInput struct {
	// Text is the fact. The same text with the same metadata is stored only once. Sending a former version again makes
	// that version current again.
	Text string `json:"text"`
	// Replaces has the ids of up to 500 facts that the text makes outdated. They stay as former versions. The new fact
	// inherits their tags and metadata fields, except where the request gives its own. Those that last longer are
	// current again when it expires.
	Replaces []string `json:"replaces,omitempty"`
	// Owner is the owner of the new fact and of the replaced facts. With a token for one owner, it defaults to that
	// owner. A node refuses null together with replaces.
	Owner OwnerCondition `json:"owner,omitempty"`
	Title string         `json:"title,omitempty"`
	// Tags are added to the metadata field tags.
	Tags     []string        `json:"tags,omitempty"`
	Metadata json.RawMessage `json:"metadata,omitempty"`
	// Days is the fact's lifetime in days; above 36,500 the fact never expires. If days is absent, a new fact
	// never expires. A request that replaces only facts that expire needs days.
	Days float64 `json:"days,omitempty"`
	// KeepPermanent is ignored, because replacing changes no lifetime.
	KeepPermanent bool `json:"keep_permanent,omitempty"`
	// ID is an id of your choice. An existing document with this id is overwritten. Its text is kept as a former
	// version only if replaces has the id too, or if it lasts longer than the new fact.
	ID string `json:"id,omitempty"`
	// IfAbsent refuses the request with already_exists if it would overwrite the document with that id.
	IfAbsent bool `json:"if_absent,omitempty"`
}

// RememberResult is the response of POST …/remember.
type RememberResult struct {
	ID    string `json:"id"`
	Owner *Owner `json:"owner,omitempty"`
	// Status is created, already_remembered, restored (a former version is current again) or overwritten.
	Status    string `json:"status"`
	ExpiresAt *Time  `json:"expires_at,omitempty"`
	// Replaced has the ids from the request's replaces that are now former versions of this fact.
	Replaced []string `json:"replaced,omitempty"`
	// Returning has the ids of the replaced documents that will be current again when this fact expires.
	Returning []string `json:"returning,omitempty"`
	// Inherited is the metadata that the fact has inherited from the replaced facts.
	Inherited json.RawMessage `json:"inherited,omitempty"`
	Lost      *LostParts      `json:"lost,omitempty"`
	// Similar has up to three current facts of the owner that the text may make outdated. To replace one, repeat the
	// request with its id in replaces. Up to three temporary facts may follow, behind which such a fact may be waiting.
	Similar []Fact `json:"similar,omitempty"`
	// Incomplete is set only in the response to a retry. It lacks returning, because those facts have changed since.
	Incomplete bool `json:"incomplete,omitempty"`
	// Notes say what else has happened, for a person or a language model.
	Notes []string `json:"notes,omitempty"`
}

// LostParts is what an overwritten document had, and the new one lacks.
type LostParts struct {
	Title     string          `json:"title,omitempty"`
	Metadata  json.RawMessage `json:"metadata,omitempty"`
	ExpiresAt *Time           `json:"expires_at,omitempty"`
	// SnippetCount is the overwritten document's number of snippets, if it had more than one.
	SnippetCount int `json:"snippet_count,omitempty"`
}

// RecallInput is the body of POST /v1/collections/{c}/recall. Filters and time bounds apply to the version that is
// returned, even if the text matched a former version.
type RecallInput struct {
	// Text is a question, without search operators. If it is absent, the facts are listed, most recently changed first.
	Text string `json:"text,omitempty"`
	// IDs lists these documents, up to 1,000. It can't be combined with text, limit or cursor.
	IDs *Only[string] `json:"ids,omitzero"`
	// Owner limits the result to one owner's facts. With a token for one owner, it defaults to that owner.
	Owner OwnerCondition `json:"owner,omitempty"`
	// Owners limits the result to the facts of 1 to 1,000 owners. It can't be combined with owner.
	Owners *Only[Owner] `json:"owners,omitzero"`
	// Tags limits the result to the facts that have all these tags.
	Tags   []string        `json:"tags,omitempty"`
	Filter json.RawMessage `json:"filter,omitempty"`
	// UpdatedSince, updated_before, created_since and created_before work as in a search.
	UpdatedSince  *Time `json:"updated_since,omitempty"`
	UpdatedBefore *Time `json:"updated_before,omitempty"`
	CreatedSince  *Time `json:"created_since,omitempty"`
	CreatedBefore *Time `json:"created_before,omitempty"`
	// SavedSince and SavedBefore bound a fact's saved_at.
	SavedSince  *Time `json:"saved_since,omitempty"`
	SavedBefore *Time `json:"saved_before,omitempty"`
	// BySaved sorts a list by saved_at instead of updated_at. It has no effect with a text or ids.
	BySaved bool `json:"by_saved,omitempty"`
	// History also returns former versions. By default, a match on a former version returns the current version
	// instead.
	History bool `json:"history,omitempty"`
	// Limit is 1 to 1000, by default 10.
	Limit *int `json:"limit,omitempty"`
	// Cursor continues a list: the next_cursor of the previous response.
	Cursor string `json:"cursor,omitempty"`
	// AllSnippets returns every snippet that matches the text, such as several turns of a chat. By default, a
	// document is returned once.
	AllSnippets bool `json:"all_snippets,omitempty"`
	// MaxTextBytes truncates each returned text to at most this many bytes.
	MaxTextBytes int `json:"max_text_bytes,omitempty"`
	// MinRelevance, recency, around, rerank and understand work as in a search. Without a text they have no effect.
	MinRelevance float64 `json:"min_relevance,omitempty"`
	Recency      string  `json:"recency,omitempty"`
	Around       *Period `json:"around,omitempty"`
	Rerank       *bool   `json:"rerank,omitempty"`
	Understand   *bool   `json:"understand,omitempty"`
	// Now is the user's time, with the user's offset. It works as in a search, and has no effect without a text.
	Now time.Time `json:"now,omitzero"`
	// Neighbors, from 0 to 10, is how many snippets before and after each fact's text are returned with it.
	Neighbors int `json:"neighbors,omitempty"`
}

// RecallResult is the response of POST …/recall.
type RecallResult struct {
	Facts []Fact `json:"facts"`
	// More is true if the result was cut off, at the limit or at 16 MiB. Continue a list with next_cursor. For a search
	// by text, raise the limit.
	More       bool   `json:"more"`
	NextCursor string `json:"next_cursor,omitempty"`
	// Unembedded, corrections, understood, warning and warning_codes mean the same as in a search result.
	Unembedded   uint64       `json:"unembedded,omitempty"`
	Corrections  []Correction `json:"corrections,omitempty"`
	Understood   *Understood  `json:"understood,omitempty"`
	Warning      string       `json:"warning,omitempty"`
	WarningCodes []string     `json:"warning_codes,omitempty"`
}

// Fact is a document with one of its snippets, and its place in a history.
type Fact struct {
	ID    string `json:"id"`
	Owner *Owner `json:"owner,omitempty"`
	Title string `json:"title,omitempty"`
	// Text is the snippet that matches best, or else the first. Index is its place in the document.
	Text         string `json:"text"`
	Index        int    `json:"index"`
	SnippetCount int    `json:"snippet_count"`
	// File is as in a hit.
	File string `json:"file,omitempty"`
	// Page, Slide and Line give the snippet's place in an imported file, counted from 1.
	Page  int `json:"page,omitempty"`
	Slide int `json:"slide,omitempty"`
	Line  int `json:"line,omitempty"`
	// Verbatim is true if remember stored the text, so that concatenating the snippets gives exactly that text.
	// Otherwise the snippets are separate paragraphs.
	Verbatim bool `json:"verbatim,omitempty"`
	// Metadata is the document's metadata, without the internal fields for the text's hash, the links between
	// versions, and an import's bookkeeping.
	Metadata  json.RawMessage `json:"metadata"`
	CreatedAt Time            `json:"created_at"`
	UpdatedAt Time            `json:"updated_at"`
	// SavedAt is when the fact was last edited, which usually equals updated_at. A fact that was created by a put with
	// created_at, as in an import, keeps the time of its original until it is edited.
	SavedAt   Time  `json:"saved_at,omitzero"`
	ExpiresAt *Time `json:"expires_at,omitempty"`
	// Relevance is the relevance of the matching snippet, as in a search. It is absent in a list.
	Relevance *float64 `json:"relevance,omitempty"`
	// MatchedID is present if the text matched a former version of this fact, and is that version's id.
	MatchedID string `json:"matched_id,omitempty"`
	// ReplacedBy marks a former version, and is the id of its successor.
	ReplacedBy string `json:"replaced_by,omitempty"`
	// CurrentID is, for a former version, the id of the current version. It is absent if the links lead to no current
	// fact.
	CurrentID string `json:"current_id,omitempty"`
	// ReturnsAt is, for a former version that outlives its successor, when it is current again.
	ReturnsAt *Time `json:"returns_at,omitempty"`
	// WillReturn has the facts, and the other replaced documents, that are current again when this fact expires.
	WillReturn []Returning `json:"will_return,omitempty"`
	// Before has the snippets that precede text, in the document's order, if the request has asked for neighbors.
	Before []Neighbor `json:"before,omitempty"`
	// After has the snippets that follow text, in the document's order, if the request has asked for neighbors.
	After []Neighbor `json:"after,omitempty"`
}

// Returning is a replaced fact that waits for a temporary one to expire. Both have the same owner.
type Returning struct {
	ID string `json:"id"`
	// Text is the first snippet.
	Text string `json:"text"`
	// Partial is true if the document has further snippets.
	Partial bool `json:"partial,omitempty"`
	// Ordinary is true if remember didn't write the document.
	Ordinary bool `json:"ordinary,omitempty"`
}

// ForgetInput is the body of POST /v1/collections/{c}/forget.
type ForgetInput struct {
	// IDs has 1 to 1,000 ids. Each document is deleted together with the facts that it has replaced for good, unless a
	// later successor still replaces them.
	IDs []string `json:"ids"`
	// Owner is the owner of these facts. With a token for one owner, it defaults to that owner. A node refuses null.
	Owner OwnerCondition `json:"owner,omitempty"`
	// DryRun changes nothing. The response says what the request would delete and keep.
	DryRun bool `json:"dry_run,omitempty"`
	// MustKeep has ids, such as those that a dry run would keep. The request fails with 412 if it would delete one.
	MustKeep []string `json:"must_keep,omitempty"`
}

// ForgetResult is the response of POST …/forget.
type ForgetResult struct {
	Forgotten []string `json:"forgotten"`
	// FormerVersions is how many former versions were deleted in addition to the documents in forgotten.
	FormerVersions int `json:"former_versions,omitempty"`
	// FormerVersionIDs is set only in a dry run. It has the ids of the newest 100 of those former versions.
	FormerVersionIDs []string `json:"former_version_ids,omitempty"`
	// Kept has the ids of former versions that weren't deleted, because they were waiting for a temporary fact, or
	// remember didn't write them. They are current again.
	Kept     []string `json:"kept,omitempty"`
	NotFound []string `json:"not_found,omitempty"`
	// Incomplete is set only in the response to a retry. The notes say which fields it lacks, or has only in part.
	Incomplete bool `json:"incomplete,omitempty"`
	// Notes say what else has happened, for a person or a language model.
	Notes []string `json:"notes,omitempty"`
}
