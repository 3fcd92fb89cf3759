package main

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/cmd/internal/ctl/doctor"
	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func (a *app) collectionCommand() *cobra.Command {
	cmd := group("collection", "Manage collections",
		a.collectionPut("create", "NAME", "Create a collection"),
		a.collectionPut("update", argCollection, "Change settings of a collection"),
		a.collectionReindex(), a.collectionReembed(), a.collectionGet(), a.collectionList(), a.collectionUsage(),
		a.collectionDelete())
	cmd.Aliases = []string{"collections"}
	return cmd
}

// collectionPut returns the commands create and update, which differ only in the request's
// condition.
func (a *app) collectionPut(use, argument, short string) *cobra.Command {
	var (
		dimension                  int
		metric, analyzer, embedder string
		approximate, rerank        bool
		alpha                      float64
		ids                        string
		quota                      quotaFlags
	)
	cmd := &cobra.Command{Use: use + " " + argument, Short: short}
	f := cmd.Flags()
	f.IntVar(&dimension, "dimension", 0, "dimensions of the vectors (default: those of the first vector)")
	f.StringVar(&metric, "metric", "", "cosine, dot or euclidean (default cosine)")
	f.StringVar(&analyzer, "analyzer", "", "standard, cjk, none, or a language such as english (default standard)")
	f.StringVar(&embedder, "embedder", "",
		`embedder from the nodes' configuration that creates the vectors; "" for none`)
	f.BoolVar(&approximate, "approximate", false,
		"allow searches to miss about one in a hundred of the ten nearest vectors; faster if there are millions")
	f.Float64Var(&alpha, "alpha", 0, "weight of the vector in hybrid searches, up to 1; 0 for the default")
	f.BoolVar(&rerank, "rerank", false, "rerank the best hits of searches with the nodes' reranker")
	if use == "create" {
		f.Var(oneOf(&ids, "", wire.IDsGlobal, wire.IDsPerOwner), "ids",
			"global, or per_owner if each owner has its own ids; can't be changed later (default global)")
	}
	quota.add(f, "")
	cmd.RunE = a.run(func(ctx context.Context, cl *client.Client, args []string) (err error) {
		var in wire.CollectionInput
		if ids != "" {
			in.IDs = &ids
		}
		if in.Quota, err = quota.quota(ctx, cl, args[0]); err != nil {
			return err
		}
		if f.Changed("alpha") {
			in.Alpha = &alpha
		}
		if f.Changed("rerank") {
			in.Rerank = &rerank
		}
		if f.Changed("embedder") {
			in.Embedder = &embedder
		}
		if f.Changed("approximate") {
			in.Approximate = &approximate
		}
		if f.Changed("dimension") {
			in.Dimension = &dimension
		}
		if metric != "" {
			in.Metric = &metric
		}
		if analyzer != "" {
			in.Analyzer = &analyzer
		}
		condition := client.IfAbsent()
		if use == "update" {
			if in == (wire.CollectionInput{}) {
				return usagef("nothing to change: give --dimension, --metric, --analyzer, --embedder, " +
					"--approximate, --alpha, --rerank, --quota-documents or --quota-bytes")
			}
			condition = client.IfPresent()
		}
		c, _, err := cl.PutCollection(ctx, args[0], in, condition)
		if client.CodeOf(err) == wire.CodeRevisionMismatch {
			return &exitError{exitNotFound, fmt.Errorf("there is no collection %q", args[0])}
		}
		if err != nil {
			return err
		}
		return a.print(c, collectionFields(c))
	})
	return cmd
}

func collectionFields(c *wire.Collection) *table {
	t := fields("name", c.Name, "dimension", c.Dimension, "metric", c.Metric, "analyzer", c.Analyzer,
		"documents", c.Documents, "snippets", c.Snippets, "embedded", c.Embedded,
		"created", c.CreatedAt.Format(time.RFC3339), "updated", c.UpdatedAt.Format(time.RFC3339), "revision", c.Revision)
	if c.IDs == wire.IDsPerOwner {
		t.add("ids", c.IDs)
	}
	if c.Quota != nil {
		t.add("quota", display.Quota(c.Quota))
	}
	if c.PointVector != nil {
		t.add("points", "yes, for Qdrant's API")
	}
	if c.Approximate {
		t.add("searches", "may be approximate")
	}
	if c.Alpha != 0 {
		t.add("alpha", c.Alpha)
	}
	if c.Rerank {
		t.add("rerank", "yes")
	}
	if c.Embedder != "" {
		t.add("embedder", c.Embedder)
	}
	if now := c.Embedding; now != nil {
		if now.ServedBy != "" {
			t.add("served by", now.ServedBy+", which has the model of the stored vectors")
		}
		t.add("pending", now.Pending)
		if now.Change != nil {
			t.add("change", describeChange(now.Change, c.Snippets))
		}
		if now.PerSecond > 0 {
			t.add("vectors/s", dec(now.PerSecond))
		}
		if now.Cut > 0 {
			t.add("truncated", fmt.Sprintf("%d texts are longer than the model takes", now.Cut))
		}
		if now.Refused > 0 {
			t.add("refused", fmt.Sprintf("%d texts, which get no vector", now.Refused))
		}
		if now.Error != "" {
			t.add("error", now.Error)
		}
	}
	if now := c.Indexing; now != nil {
		old := cmp.Or(now.Analyzer, "no text")
		t.add("indexing", fmt.Sprintf("%.0f %% done; searches use %s until then", 100*now.Done, old))
	}
	return t
}

func (a *app) collectionReindex() *cobra.Command {
	var (
		in   wire.ReindexInput
		wait bool
	)
	cmd := &cobra.Command{
		Use:   "reindex " + argCollection,
		Short: "Change the analyzer of a collection with documents",
		Long: `Rebuilds the text index of a collection with another analyzer. Reads and writes go on, and
searches use the old index until the new one is ready.

  snipctl collection reindex notes --analyzer english --wait`,
	}
	f := cmd.Flags()
	f.StringVar(&in.Analyzer, "analyzer", "", "standard, cjk, none, or a language such as english")
	f.BoolVar(&wait, "wait", false, "wait until all nodes have finished")
	cmd.RunE = a.run(func(ctx context.Context, cl *client.Client, args []string) error {
		if in.Analyzer == "" {
			return usagef("--analyzer is missing: standard, cjk, none, or a language such as english")
		}
		c, meta, err := cl.Reindex(ctx, args[0], in)
		if err != nil {
			return err
		}
		if wait {
			if err := a.waitIndexed(ctx, cl, args[0], meta.Index); err != nil {
				return fmt.Errorf("stopped waiting, but reindexing continues: %w", err)
			}
		}
		return a.print(c, collectionFields(c))
	})
	return cmd
}

// waitIndexed waits for all nodes, which index in parallel.
func (a *app) waitIndexed(ctx context.Context, cl *client.Client, collection string, index uint64) error {
	nodes, _, err := cl.Members(ctx)
	if err != nil {
		return err
	}
	var poller remote.Poller
	for _, node := range nodes.Items {
		for {
			c, _, err := cl.GetCollection(ctx, collection,
				client.OnEndpoint(node.HTTPAddr), client.WithConsistency(client.AtIndex(index)))
			if err != nil {
				return fmt.Errorf("no progress from %s: %w", node.ID, err)
			}
			if c.Indexing == nil {
				break
			}
			if terminal(a.stderr) && poller.IsSlow() {
				fmt.Fprintf(a.stderr, "%s: %.0f %%\n", node.ID, 100*c.Indexing.Done)
			}
			if !poller.Pause(ctx) {
				return ctx.Err()
			}
		}
	}
	return nil
}

func (a *app) collectionGet() *cobra.Command {
	var (
		read  readFlags
		watch bool
	)
	cmd := &cobra.Command{Use: "get COLLECTION", Short: "Show a collection"}
	read.add(cmd, client.LevelLinearizable)
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "refresh every second until interrupted")
	cmd.RunE = a.run(func(ctx context.Context, cl *client.Client, args []string) error {
		opts := read.options()
		show := func() error {
			_, err := a.showCollection(ctx, cl, args[0], opts...)
			return err
		}
		if watch {
			return a.watch(ctx, show)
		}
		return show()
	})
	return cmd
}

func (a *app) showCollection(
	ctx context.Context, cl *client.Client, name string, opts ...client.ReadOption,
) (*wire.Collection, error) {
	c, _, err := cl.GetCollection(ctx, name, opts...)
	if err != nil {
		return nil, err
	}
	if c.Embedding != nil {
		c.Embedding = a.embeddingProgress(ctx, cl, c)
	}
	defer a.suggest(*c)
	return c, a.print(c, collectionFields(c))
}

// suggest tells a user at a terminal which collections would gain by the setting approximate.
func (a *app) suggest(collections ...wire.Collection) {
	for i := range collections {
		if c := &collections[i]; c.SuggestApproximate && terminal(a.stdout) && terminal(a.stderr) {
			fmt.Fprintln(a.stderr, doctor.ApproximateAdvice(c.Name))
		}
	}
}

// allCollections reads all pages of the list of collections.
func allCollections(ctx context.Context, cl *client.Client, opts ...client.ReadOption) (wire.CollectionList, error) {
	all := wire.CollectionList{Items: []wire.Collection{}}
	for cursor := ""; ; {
		page, _, err := cl.ListCollections(ctx, 0, cursor, opts...)
		if err != nil {
			return all, err
		}
		all.Items = append(all.Items, page.Items...)
		cursor = page.NextCursor
		if cursor == "" {
			return all, nil
		}
	}
}

// embeddingProgress returns the progress of embedding, summed over all shards. It asks each shard's leader, because
// only the leader knows the embedder's speed and errors in its shard. If no leader responds, it returns c.Embedding.
func (a *app) embeddingProgress(ctx context.Context, cl *client.Client, c *wire.Collection) *wire.Embedding {
	var parts []*wire.Embedding
	for _, leader := range a.leaderAddresses(ctx, cl) {
		_ = a.once(ctx, leader, func(ctx context.Context, cl *client.Client) error {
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
	all.Stored += shard.Stored
	all.Cut += shard.Cut
	all.Refused += shard.Refused
	all.Error = cmp.Or(all.Error, shard.Error)
}

// leaderAddresses returns the API address of each shard's leader, leaving out those that it can't find.
func (a *app) leaderAddresses(ctx context.Context, cl *client.Client) (all []string) {
	// Don't ask again after a refusal. With --watch, every refused request would add a line to the audit log.
	if !a.statusForbidden {
		status, _, err := cl.Status(ctx)
		a.statusForbidden = remote.IsForbidden(err)
		if err == nil {
			for _, shard := range shardStatuses(status) {
				if address := endpointOf(nil, shard, shard.Leader); address != "" {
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

func (a *app) collectionList() *cobra.Command {
	var read readFlags
	cmd := &cobra.Command{Use: "list", Short: "List collections"}
	read.add(cmd, client.LevelLinearizable)
	cmd.RunE = a.run(func(ctx context.Context, cl *client.Client, _ []string) error {
		all, err := allCollections(ctx, cl, read.options()...)
		if err != nil {
			return err
		}
		defer a.suggest(all.Items...)
		t := newTable("NAME", ">DIMENSION", "METRIC", "ANALYZER", ">DOCUMENTS", ">SNIPPETS", ">EMBEDDED")
		for _, c := range all.Items {
			t.add(c.Name, c.Dimension, c.Metric, c.Analyzer, c.Documents, c.Snippets, c.Embedded)
		}
		return a.print(all, t)
	})
	return cmd
}

func (a *app) collectionDelete() *cobra.Command {
	var yes bool
	cmd := &cobra.Command{Use: "delete COLLECTION", Short: "Delete a collection and all its documents"}
	cmd.Flags().BoolVar(&yes, "yes", false, "confirm the deletion")
	cmd.RunE = a.run(func(ctx context.Context, cl *client.Client, args []string) error {
		if !yes {
			// The user decides by this number, so it must be current.
			c, _, err := cl.GetCollection(ctx, args[0], client.WithConsistency(client.Linearizable()))
			if err != nil {
				return err
			}
			return usagef("%q has %d documents; repeat with --yes to delete them", c.Name, c.Documents)
		}
		meta, err := cl.DeleteCollection(ctx, args[0])
		if err != nil {
			return err
		}
		return a.deleted("collection", args[0], meta)
	})
	return cmd
}

// deleted reports a deletion.
func (a *app) deleted(what, name string, meta client.Meta) error {
	return a.print(map[string]any{"deleted": name, "index": meta.Index},
		fields("deleted", whole(what+" "+name), "index", meta.Index))
}
