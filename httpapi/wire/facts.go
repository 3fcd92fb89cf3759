package wire

import "encoding/json"

// RememberInput is the body of POST /v1/collections/{c}/remember.
type RememberInput struct {
	// Text is the fact. The same text is stored only once. The text of a former version makes that current again.
	Text string `json:"text"`
	// Replaces has the ids of up to 500 facts that the text makes outdated. They stay as former versions, and pass on
	// the tags, metadata and lifetime that the request doesn't give.
	Replaces []string `json:"replaces,omitempty"`
	// Owner is the owner of the fact and of those that it replaces. A token for one owner implies it.
	Owner *Owner `json:"owner,omitempty"`
	Title string `json:"title,omitempty"`
	// Tags are added to the metadata field tags.
	Tags     []string        `json:"tags,omitempty"`
	Metadata json.RawMessage `json:"metadata,omitempty"`
	// Days is the lifetime; above 36,500 it is unlimited. Absent: that of the replaced facts, or else unlimited.
	Days float64 `json:"days,omitempty"`
	// ID is an id of your choice. A document that has it is overwritten, and leaves no former version.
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
	// Replaced has the ids of the request that are former versions of this fact now.
	Replaced []string `json:"replaced,omitempty"`
	// Inherited is the metadata that the fact has taken over from them.
	Inherited json.RawMessage `json:"inherited,omitempty"`
	Lost      *LostParts      `json:"lost,omitempty"`
	// Similar has up to three current facts of the owner that the text may make outdated. To replace one, repeat the
	// request with its id in replaces.
	Similar []Fact `json:"similar,omitempty"`
	// Notes say what else has happened, for a person or a language model.
	Notes []string `json:"notes,omitempty"`
}

// LostParts is what an overwritten document had, and the new one lacks.
type LostParts struct {
	Title     string          `json:"title,omitempty"`
	Metadata  json.RawMessage `json:"metadata,omitempty"`
	ExpiresAt *Time           `json:"expires_at,omitempty"`
	// SnippetCount is present if there were several snippets.
	SnippetCount int `json:"snippet_count,omitempty"`
}

// RecallInput is the body of POST /v1/collections/{c}/recall. Its conditions apply to the version that is returned.
type RecallInput struct {
	// Text is a question, without operators. Absent: the facts are listed, the last changed first.
	Text string `json:"text,omitempty"`
	// IDs lists these documents, up to 1,000. It can't be combined with text, limit or cursor.
	IDs []string `json:"ids,omitzero"`
	// Owner keeps the facts of one owner. A token for one owner implies it.
	Owner *Owner `json:"owner,omitempty"`
	// Owners keeps the facts of 1 to 1,000 owners. It excludes owner.
	Owners []Owner `json:"owners,omitzero"`
	// Tags keeps the facts that have all these tags.
	Tags   []string        `json:"tags,omitempty"`
	Filter json.RawMessage `json:"filter,omitempty"`
	// UpdatedSince and the other three bounds are those of a search.
	UpdatedSince  *Time `json:"updated_since,omitempty"`
	UpdatedBefore *Time `json:"updated_before,omitempty"`
	CreatedSince  *Time `json:"created_since,omitempty"`
	CreatedBefore *Time `json:"created_before,omitempty"`
	// SavedSince and SavedBefore bound a fact's saved_at.
	SavedSince  *Time `json:"saved_since,omitempty"`
	SavedBefore *Time `json:"saved_before,omitempty"`
	// BySaved sorts a list by saved_at instead of updated_at. It has no effect with a text or ids.
	BySaved bool `json:"by_saved,omitempty"`
	// History returns former versions themselves, instead of counting their matches for the current ones.
	History bool `json:"history,omitempty"`
	// Limit is 1 to 1000, by default 10.
	Limit *int `json:"limit,omitempty"`
	// Cursor continues a list: the next_cursor of the previous response.
	Cursor string `json:"cursor,omitempty"`
	// AllSnippets returns every snippet that matches the text, such as several turns of a chat. By default, a
	// document is returned once.
	AllSnippets bool `json:"all_snippets,omitempty"`
	// MaxTextBytes returns only the beginning of longer texts.
	MaxTextBytes int `json:"max_text_bytes,omitempty"`
	// MinRelevance, recency, around, rerank and understand are those of a search. Without a text they have no effect.
	MinRelevance float64 `json:"min_relevance,omitempty"`
	Recency      string  `json:"recency,omitempty"`
	Around       *Period `json:"around,omitempty"`
	Rerank       *bool   `json:"rerank,omitempty"`
	Understand   *bool   `json:"understand,omitempty"`
}

// RecallResult is the response of POST …/recall.
type RecallResult struct {
	Facts []Fact `json:"facts"`
	// More: the result was cut, at the limit or at 16 MiB. Continue a list with next_cursor. For a text, raise the limit.
	More       bool   `json:"more"`
	NextCursor string `json:"next_cursor,omitempty"`
	// Unembedded, corrections, understood and warning are those of a search.
	Unembedded  uint64       `json:"unembedded,omitempty"`
	Corrections []Correction `json:"corrections,omitempty"`
	Understood  *Understood  `json:"understood,omitempty"`
	Warning     string       `json:"warning,omitempty"`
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
	// Page and Slide are like those of a hit.
	Page  int `json:"page,omitempty"`
	Slide int `json:"slide,omitempty"`
	// Verbatim: remember has cut the text, so the snippets, concatenated, are that text. Others are paragraphs.
	Verbatim bool `json:"verbatim,omitempty"`
	// Metadata lacks the fields that recognise a text and link its versions.
	Metadata  json.RawMessage `json:"metadata"`
	CreatedAt Time            `json:"created_at"`
	UpdatedAt Time            `json:"updated_at"`
	// SavedAt is UpdatedAt, except that a fact that was created with created_at, as by an import, has the time at which
	// its text was stored or replaced, until it is changed. That holds for puts from format level 10 on.
	SavedAt   Time  `json:"saved_at,omitzero"`
	ExpiresAt *Time `json:"expires_at,omitempty"`
	// Relevance is that of the match, as in a search. It is absent in a list.
	Relevance *float64 `json:"relevance,omitempty"`
	// MatchedID is the id of the former version whose match has counted for this fact, if any.
	MatchedID string `json:"matched_id,omitempty"`
	// ReplacedBy marks a former version, and is the id of its successor.
	ReplacedBy string `json:"replaced_by,omitempty"`
	// CurrentID is the id of a former version's last successor. It is absent if the links lead to no current fact.
	CurrentID string `json:"current_id,omitempty"`
}

// ForgetInput is the body of POST /v1/collections/{c}/forget.
type ForgetInput struct {
	// IDs has 1 to 1,000 ids. A current fact is deleted with its former versions, and a former version alone.
	IDs []string `json:"ids"`
	// Owner is the owner of these facts. A token for one owner implies it.
	Owner *Owner `json:"owner,omitempty"`
}

// ForgetResult is the response of POST …/forget.
type ForgetResult struct {
	Forgotten []string `json:"forgotten"`
	// FormerVersions is how many further documents were deleted, as the history of the forgotten ones.
	FormerVersions int `json:"former_versions,omitempty"`
	// Kept has the ids of replaced documents whose text remember didn't write. They are current again.
	Kept     []string `json:"kept,omitempty"`
	NotFound []string `json:"not_found,omitempty"`
	// Notes say what else has happened, for a person or a language model.
	Notes []string `json:"notes,omitempty"`
}
