// Package embedding asks the shards' leaders how far the embedders are, and waits for a collection's vectors.
package embedding

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/cmd/internal/ctl/survey"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// Progress returns the progress of embedding, summed over all shards. It asks each shard's leader, because
// only the leader knows the embedder's speed and errors in its shard. If no leader responds, it returns c.Embedding.
func Progress(ctx context.Context, s *cli.Session, cl *client.Client, c *wire.Collection) *wire.Embedding {
	var parts []*wire.Embedding
	for _, leader := range leaderAddresses(ctx, s, cl) {
		_ = s.Once(ctx, leader, func(ctx context.Context, cl *client.Client) error {
			told, _, err := cl.GetCollection(ctx, c.Name, progressRead)
			if err == nil && told.Embedding != nil {
				parts = append(parts, told.Embedding)
			}
			return err
		})
	}
	if len(parts) == 0 {
		return c.Embedding
	}
	for _, part := range parts[1:] {
		addShardProgress(parts[0], part)
	}
	return parts[0]
}

// addShardProgress adds one shard's figures to the totals in `all`. It adds only the fields that a leader knows for its
// own shard alone, because the other fields already cover all shards.
func addShardProgress(all, shard *wire.Embedding) {
	all.PerSecond += shard.PerSecond
	if all.PerSecondByNode == nil {
		all.PerSecondByNode = map[string]float64{}
	}
	maps.Copy(all.PerSecondByNode, shard.PerSecondByNode)
	all.Stored += shard.Stored
	all.Cut += shard.Cut
	all.Refused += shard.Refused
	all.Error = cmp.Or(all.Error, shard.Error)
}

// leaderAddresses returns the API address of each shard's leader, leaving out those that it can't find.
func leaderAddresses(ctx context.Context, s *cli.Session, cl *client.Client) (all []string) {
	// Don't ask again after a refusal. With --watch, every refused request would add a line to the audit log.
	if !s.StatusForbidden {
		status, _, err := cl.Status(ctx)
		s.StatusForbidden = remote.IsForbidden(err)
		if err == nil {
			for _, shard := range survey.ShardStatuses(status) {
				if address := survey.EndpointOf(nil, shard, shard.Leader); address != "" {
					all = append(all, address)
				}
			}
		}
	}
	if len(all) > 0 {
		return all
	}
	// A token that is limited to some collections isn't allowed to read the status, but it can list the members of one
	// shard.
	members, _, err := cl.Members(ctx)
	if err != nil {
		return nil
	}
	for _, m := range members.Items {
		if m.Leader {
			all = append(all, m.HTTPAddr)
		}
	}
	return all
}

// DescribeChange describes the progress of a change of model. snippets is the number of snippets in the collection.
func DescribeChange(change *wire.ModelChange, snippets uint64) string {
	text := fmt.Sprintf("%d of %d snippets have a new vector", change.Embedded, snippets)
	if change.Refused > 0 {
		text += fmt.Sprintf(", %d were refused", change.Refused)
	}
	if change.SecondsLeft != nil && !change.NeedsConfirmation {
		text += fmt.Sprintf(", about %s left", time.Duration(*change.SecondsLeft)*time.Second)
	}
	return text + "; the old vectors stay until the switch"
}

// Status is a collection with snippets that wait for their vector.
type Status struct {
	Collection string `json:"collection"`
	Embedder   string `json:"embedder"`
	wire.Embedding
}

// Pending asks the leader which collections wait for their embedder. It returns nil if there is
// no answer, because the table of the nodes says why. With shards, each leader embeds the documents of its own.
func Pending(ctx context.Context, s *cli.Session, views []survey.View, status *wire.Status) []Status {
	var all []Status
	for _, leader := range survey.Leaders(status) {
		var collections wire.CollectionList
		if endpoint := survey.EndpointOf(views, status, leader); endpoint != "" {
			_ = s.Once(ctx, endpoint, func(ctx context.Context, cl *client.Client) (err error) {
				collections, err = remote.AllCollections(ctx, cl, progressRead)
				return err
			})
		}
		for _, c := range collections.Items {
			if c.Embedding == nil || c.Embedding.Pending == 0 {
				continue
			}
			if at := slices.IndexFunc(all, func(e Status) bool { return e.Collection == c.Name }); at >= 0 {
				addShardProgress(&all[at].Embedding, c.Embedding)
			} else {
				all = append(all, Status{c.Name, c.Embedder, *c.Embedding})
			}
		}
	}
	return all
}

// progressRead asks a leader for the progress of its own shard, without waiting for the leaders of the others.
var progressRead = client.WithConsistency(client.AtIndex(0))
