package mcpserver

import (
	"context"
	"slices"
	"strings"

	"github.com/google/uuid"

	"github.com/snipdb/snipdb/httpapi/fallback"
	"github.com/snipdb/snipdb/httpapi/wire"
)

type forgetInput struct {
	IDs   []string `json:"ids" jsonschema:"the ids of search results"`
	Owner string   `json:"owner,omitempty" jsonschema:"the owner of these search results, if they have one"`
}

type forgetOutput struct {
	Forgotten []string `json:"forgotten"`
	// FormerVersions is how many further memories were deleted, as the history of the forgotten ones.
	FormerVersions int      `json:"former_versions,omitempty"`
	NotFound       []string `json:"not_found,omitempty"`
	notes
}

func (m *memories) forget(ctx context.Context, c caller, in forgetInput) (*forgetOutput, error) {
	if len(c.restrictions) > 0 {
		return nil, c.refuseUnknown("delete these memories for good")
	}
	owner, err := m.ownerToChange(in.Owner)
	if err != nil {
		return nil, err
	}
	r, err := fallback.Forget(ctx, c.client, m.collection, wire.ForgetInput{IDs: idList(in.IDs), Owner: owner})
	if err != nil {
		return nil, explainWriteError(err)
	}
	out := &forgetOutput{Forgotten: r.Forgotten, FormerVersions: r.FormerVersions, NotFound: r.NotFound}
	if len(m.readOwners) > 0 && len(r.NotFound) > 0 {
		r.Notes = slices.DeleteFunc(r.Notes, func(note string) bool { return strings.Contains(note, "in not_found") })
		out.note("none of your own memories has the ids in not_found; " + readOnlyAdvice)
	}
	out.note(strings.Join(r.Notes, "; "))
	return out, nil
}

// idList returns a model's ids without repetitions. It accepts "a, b" for two ids, if they are of the kind that
// remember returns. Other ids may have commas.
func idList(given []string) (ids []string) {
	parts := splitCommas(given)
	if len(parts) > 0 && !slices.ContainsFunc(parts, func(id string) bool { return uuid.Validate(id) != nil }) {
		given = parts
	}
	seen := map[string]bool{}
	for _, id := range given {
		if !seen[id] {
			seen[id] = true
			ids = append(ids, id)
		}
	}
	return ids
}
