package content

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// historyTimeout bounds the search for facts before a deletion, and the search for their former versions after it.
const historyTimeout = 2 * time.Second

func docForget(s *cli.Session) *cobra.Command {
	var owner cli.OwnerFlag
	cmd := &cobra.Command{
		Use:   "forget COLLECTION ID [ID...]",
		Short: "Delete facts with their former versions",
		Long: `Deletes facts of an agent's memory together with the former versions that they have replaced.
If "doc delete" has deleted a fact already, this deletes the former versions that stayed.`,
	}
	addOwnerOfID(cmd, &owner)
	cmd.RunE = s.Run(func(ctx context.Context, cl *client.Client, args []string) error {
		result, _, err := cl.Forget(ctx, args[0], wire.ForgetInput{IDs: args[1:], Owner: owner.One().OrAny()})
		if err != nil {
			return err
		}
		for _, note := range result.Notes {
			fmt.Fprintln(s.Stderr, "note:", display.Clean(note))
		}
		return s.Print(result,
			display.Fields("forgotten", len(result.Forgotten), "former versions", result.FormerVersions,
				"not found", display.Whole(display.OrDash(strings.Join(result.NotFound, " ")))))
	})
	return cmd
}

// deletedFacts are the facts among the documents that an ordinary deletion removes. Unlike "doc forget", such a
// deletion leaves their former versions behind.
type deletedFacts struct {
	collection string
	keys       []string
	// incomplete is set if the deletion has more documents than were examined.
	incomplete bool
}

// findFacts returns the facts that a deletion is about to remove. It ignores errors, which the deletion will report.
func findFacts(ctx context.Context, cl *client.Client, collection string, filter client.Filter) deletedFacts {
	ctx, cancel := context.WithTimeout(ctx, historyTimeout)
	defer cancel()
	facts := deletedFacts{collection: collection}
	query := client.ListQuery{Filter: filter}
	if filter.IDs == nil {
		query.Limit = snippet.MaxPage
	}
	page, _, err := cl.ListDocuments(ctx, collection, query, remote.Linearizable)
	if err != nil {
		return facts
	}
	for _, doc := range page.Items {
		if metadata := listedMetadataOf(&doc); metadata.Hash != nil || metadata.Link != nil {
			facts.keys = append(facts.keys, remote.DocumentKey(doc.ID, doc.Owner))
		}
	}
	facts.incomplete = page.NextCursor != ""
	return facts
}

// noteFormerVersions says which deleted facts have left former versions, and how to delete those.
func noteFormerVersions(ctx context.Context, p *display.Printer, cl *client.Client, facts deletedFacts) {
	if len(facts.keys) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, historyTimeout)
	defer cancel()
	for _, group := range remote.GroupByOwner(facts.keys) {
		ids, err := withFormerVersions(ctx, cl, facts.collection, group)
		if err != nil {
			facts.incomplete = true
			break
		}
		if len(ids) > 0 {
			fmt.Fprintf(p.Stderr, "note: the former versions of a deleted fact stay. "+
				"To delete them too:\n  %s\n", forgetCommandLine(facts.collection, group.Owner, ids))
		}
	}
	if facts.incomplete {
		fmt.Fprintln(p.Stderr, `note: not all deleted facts were checked for former versions, which stay. `+
			`"snipctl doc list" marks them, and "snipctl doc forget" deletes them`)
	}
}

// withFormerVersions returns the ids of one owner's deleted facts to which a former version still links.
func withFormerVersions(
	ctx context.Context, cl *client.Client, collection string, deleted remote.OwnedIDs,
) (ids []string, err error) {
	list, _ := json.Marshal(deleted.IDs) // can't fail for strings
	query := client.ListQuery{Limit: snippet.MaxPage}
	query.Owner = deleted.Owner.OrAny()
	query.Match = fmt.Sprintf(`{"_snipdb_replaced_by":{"$in":%s}}`, list)
	for more := true; more; more = query.Cursor != "" {
		page, _, err := cl.ListDocuments(ctx, collection, query, remote.Linearizable)
		if err != nil {
			return nil, err
		}
		// Ask the node which of these documents are still former versions. A link is void if the text was edited since.
		linked, err := readFacts(ctx, cl, collection, page.Items, []client.ReadOption{remote.Linearizable})
		if err != nil {
			return nil, err
		}
		for _, fact := range linked {
			if fact.ReplacedBy != "" && fact.CurrentID == "" && remote.SameOwner(fact.Owner, deleted.Owner) {
				ids = append(ids, fact.ReplacedBy)
			}
		}
		query.Cursor = page.NextCursor
	}
	slices.Sort(ids)
	return slices.Compact(ids), nil
}

func forgetCommandLine(collection string, owner *wire.Owner, ids []string) string {
	words := []string{"snipctl doc forget", collection}
	if owner != nil {
		words = append(words, "--owner", display.ShellQuote(display.Owner(owner)))
	}
	if slices.ContainsFunc(ids, func(id string) bool { return strings.HasPrefix(id, "-") }) {
		words = append(words, "--") // an id must not be read as a flag
	}
	for _, id := range ids {
		words = append(words, display.ShellQuote(id))
	}
	return display.Clean(strings.Join(words, " "))
}
