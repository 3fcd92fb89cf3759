package mcpserver

import (
	"context"
	"slices"
	"strings"
	"uuid"

	"github.com/snipdb/snipdb/httpapi/wire"
)

type forgetInput struct {
	IDs   []string `json:"ids" jsonschema:"the ids of search results"`
	Owner string   `json:"owner,omitempty" jsonschema:"the owner of these search results, if they have one"`
}

type forgetOutput struct {
	Forgotten []string `json:"forgotten"`
	// FormerVersions counts the former versions that were deleted together with the forgotten memories.
	FormerVersions int      `json:"former_versions,omitempty"`
	NotFound       []string `json:"not_found,omitempty"`
	// AlsoDeleted has what the forgotten memories had directly replaced, so that the model can store it again.
	AlsoDeleted []foundMemory `json:"also_deleted,omitempty"`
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
	request := wire.ForgetInput{IDs: idList(in.IDs), Owner: owner.OrAny()}
	replaced := m.readReplaced(ctx, c, request)
	r, _, err := c.client.Forget(ctx, m.collection, request)
	if err != nil {
		return nil, withReplaced(explainWriteError(err), replaced)
	}
	out := &forgetOutput{Forgotten: r.Forgotten, FormerVersions: r.FormerVersions, NotFound: r.NotFound}
	if len(m.readOwners) > 0 && len(r.NotFound) > 0 {
		r.Notes = slices.DeleteFunc(r.Notes, func(note string) bool { return strings.Contains(note, "in not_found") })
		out.note("none of your own memories has the ids in not_found; " + readOnlyAdvice)
	}
	out.note(strings.Join(r.Notes, "; "))
	showDeleted(replaced, r, out)
	return out, nil
}

// idList returns the ids that a model has sent, without duplicates. It splits "a, b" into two ids only if both are
// UUIDs, such as remember generates, because other ids may contain commas.
func idList(given []string) (ids []string) {
	parts := splitCommas(given)
	isNoUUID := func(id string) bool {
		_, err := uuid.Parse(id)
		return err != nil
	}
	if len(parts) > 0 && !slices.ContainsFunc(parts, isNoUUID) {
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
