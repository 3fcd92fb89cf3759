package content

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/cmd/internal/ctl/doctor"
	"github.com/snipdb/snipdb/cmd/internal/ctl/embedding"
	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func collectionCommand(s *cli.Session) *cobra.Command {
	cmd := cli.Group("collection", "Manage collections",
		collectionPut(s, "create", "NAME", "Create a collection"),
		collectionPut(s, "update", cli.ArgCollection, "Change settings of a collection"),
		collectionReindex(s), collectionReembed(s), collectionGet(s), collectionList(s), collectionUsage(s),
		collectionDelete(s))
	cmd.Aliases = []string{"collections"}
	return cmd
}

// collectionPut returns the commands create and update, which differ only in the request's
// condition.
func collectionPut(s *cli.Session, use, argument, short string) *cobra.Command {
	var (
		dimension                  int
		metric, analyzer, embedder string
		approximate, rerank        bool
		alpha                      float64
		ids                        string
		quota                      cli.QuotaFlags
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
		f.Var(cli.OneOf(&ids, "", wire.IDsGlobal, wire.IDsPerOwner), "ids",
			"global, or per_owner if each owner has its own ids; can't be changed later (default global)")
	}
	quota.Add(f, "")
	cmd.RunE = s.Run(func(ctx context.Context, cl *client.Client, args []string) (err error) {
		var in wire.CollectionInput
		if in.Quota, err = quota.Quota(ctx, cl, args[0]); err != nil {
			return err
		}
		in.Alpha = ifGiven(f, "alpha", alpha)
		in.Rerank = ifGiven(f, "rerank", rerank)
		in.Embedder = ifGiven(f, "embedder", embedder)
		in.Approximate = ifGiven(f, "approximate", approximate)
		in.Dimension = ifGiven(f, "dimension", dimension)
		in.IDs = remote.Optional(ids)
		in.Metric = remote.Optional(metric)
		in.Analyzer = remote.Optional(analyzer)
		condition := client.IfAbsent()
		if use == "update" {
			if in == (wire.CollectionInput{}) {
				return cli.Usagef("nothing to change: give --dimension, --metric, --analyzer, --embedder, " +
					"--approximate, --alpha, --rerank, --quota-documents or --quota-bytes")
			}
			condition = client.IfPresent()
		}
		c, _, err := cl.PutCollection(ctx, args[0], in, condition)
		if client.CodeOf(err) == wire.CodeRevisionMismatch {
			return cli.NotFoundf("there is no collection %q", args[0])
		}
		if err != nil {
			return err
		}
		return s.Print(c, collectionFields(c))
	})
	return cmd
}

func collectionFields(c *wire.Collection) *display.Table {
	t := display.Fields("name", c.Name, "dimension", c.Dimension, "metric", c.Metric, "analyzer", c.Analyzer,
		"documents", c.Documents, "snippets", c.Snippets, "embedded", c.Embedded,
		"created", c.CreatedAt.Format(time.RFC3339), "updated", c.UpdatedAt.Format(time.RFC3339), "revision", c.Revision)
	if c.IDs == wire.IDsPerOwner {
		t.Add("ids", c.IDs)
	}
	if c.Quota != nil {
		t.Add("quota", display.Quota(c.Quota))
	}
	if c.PointVector != nil {
		t.Add("points", "yes, for Qdrant's API")
	}
	if c.Approximate {
		t.Add("searches", "may be approximate")
	}
	if c.Alpha != 0 {
		t.Add("alpha", c.Alpha)
	}
	if c.Rerank {
		t.Add("rerank", "yes")
	}
	if c.Embedder != "" {
		t.Add("embedder", c.Embedder)
	}
	if now := c.Embedding; now != nil {
		if now.ServedBy != "" {
			t.Add("served by", now.ServedBy+", which has the model of the stored vectors")
		}
		t.Add("pending", now.Pending)
		if now.Change != nil {
			t.Add("change", embedding.DescribeChange(now.Change, c.Snippets))
		}
		if now.PerSecond > 0 {
			t.Add("vectors/s", display.Rate(now.PerSecond))
		}
		if now.Cut > 0 {
			t.Add("truncated", fmt.Sprintf("%d texts are longer than the model takes", now.Cut))
		}
		if now.Refused > 0 {
			t.Add("refused", fmt.Sprintf("%d texts, which get no vector", now.Refused))
		}
		if now.Error != "" {
			t.Add("error", now.Error)
		}
	}
	if now := c.Indexing; now != nil {
		old := cmp.Or(now.Analyzer, "no text")
		t.Add("indexing", fmt.Sprintf("%.0f %% done; searches use %s until then", 100*now.Done, old))
	}
	return t
}

func collectionReindex(s *cli.Session) *cobra.Command {
	var (
		in   wire.ReindexInput
		wait bool
	)
	cmd := &cobra.Command{
		Use:   "reindex " + cli.ArgCollection,
		Short: "Change the analyzer of a collection with documents",
		Long: `Rebuilds the text index of a collection with another analyzer. Reads and writes go on, and
searches use the old index until the new one is ready.

  snipctl collection reindex notes --analyzer english --wait`,
	}
	f := cmd.Flags()
	f.StringVar(&in.Analyzer, "analyzer", "", "standard, cjk, none, or a language such as english")
	f.BoolVar(&wait, "wait", false, "wait until all nodes have finished")
	cmd.RunE = s.Run(func(ctx context.Context, cl *client.Client, args []string) error {
		if in.Analyzer == "" {
			return cli.Usagef("--analyzer is missing: standard, cjk, none, or a language such as english")
		}
		c, meta, err := cl.Reindex(ctx, args[0], in)
		if err != nil {
			return err
		}
		if wait {
			if err := waitIndexed(ctx, s.Printer, cl, args[0], meta.Index); err != nil {
				return fmt.Errorf("stopped waiting, but reindexing continues: %w", err)
			}
		}
		return s.Print(c, collectionFields(c))
	})
	return cmd
}

// waitIndexed waits for all nodes, which index in parallel.
func waitIndexed(ctx context.Context, p *display.Printer, cl *client.Client, collection string, index uint64) error {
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
			if display.IsTerminal(p.Stderr) && poller.IsSlow() {
				fmt.Fprintf(p.Stderr, "%s: %.0f %%\n", node.ID, 100*c.Indexing.Done)
			}
			if !poller.Pause(ctx) {
				return ctx.Err()
			}
		}
	}
	return nil
}

func collectionGet(s *cli.Session) *cobra.Command {
	var (
		read  cli.ReadFlags
		watch bool
	)
	cmd := &cobra.Command{Use: "get COLLECTION", Short: "Show a collection"}
	read.Add(cmd, client.LevelLinearizable)
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "refresh every second until interrupted")
	cmd.RunE = s.Run(func(ctx context.Context, cl *client.Client, args []string) error {
		return s.Watch(ctx, watch, func() error {
			_, err := showCollection(ctx, s, cl, args[0], read.Options()...)
			return err
		})
	})
	return cmd
}

func showCollection(
	ctx context.Context, s *cli.Session, cl *client.Client, name string, opts ...client.ReadOption,
) (*wire.Collection, error) {
	c, _, err := cl.GetCollection(ctx, name, opts...)
	if err != nil {
		return nil, err
	}
	if c.Embedding != nil {
		c.Embedding = embedding.Progress(ctx, s, cl, c)
	}
	defer suggest(s.Printer, *c)
	return c, s.Print(c, collectionFields(c))
}

// suggest tells a user at a terminal which collections would gain by the setting approximate.
func suggest(p *display.Printer, collections ...wire.Collection) {
	for i := range collections {
		if c := &collections[i]; c.SuggestApproximate && display.IsTerminal(p.Stdout) && display.IsTerminal(p.Stderr) {
			fmt.Fprintln(p.Stderr, doctor.ApproximateAdvice(c.Name))
		}
	}
}

func collectionList(s *cli.Session) *cobra.Command {
	var read cli.ReadFlags
	cmd := &cobra.Command{Use: "list", Short: "List collections"}
	read.Add(cmd, client.LevelLinearizable)
	cmd.RunE = s.Run(func(ctx context.Context, cl *client.Client, _ []string) error {
		all, err := remote.AllCollections(ctx, cl, read.Options()...)
		if err != nil {
			return err
		}
		defer suggest(s.Printer, all.Items...)
		t := display.NewTable("NAME", ">DIMENSION", "METRIC", "ANALYZER", ">DOCUMENTS", ">SNIPPETS", ">EMBEDDED")
		for _, c := range all.Items {
			t.Add(c.Name, c.Dimension, c.Metric, c.Analyzer, c.Documents, c.Snippets, c.Embedded)
		}
		return s.Print(all, t)
	})
	return cmd
}

func collectionDelete(s *cli.Session) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{Use: "delete COLLECTION", Short: "Delete a collection and all its documents"}
	cmd.Flags().BoolVar(&yes, "yes", false, "confirm the deletion")
	cmd.RunE = s.Run(func(ctx context.Context, cl *client.Client, args []string) error {
		if !yes {
			// The user decides by this number, so it must be current.
			c, _, err := cl.GetCollection(ctx, args[0], remote.Linearizable)
			if err != nil {
				return err
			}
			return cli.Usagef("%q has %d documents; repeat with --yes to delete them", c.Name, c.Documents)
		}
		meta, err := cl.DeleteCollection(ctx, args[0])
		if err != nil {
			return err
		}
		return printDeleted(s.Printer, "collection", args[0], meta)
	})
	return cmd
}

func collectionUsage(s *cli.Session) *cobra.Command {
	var (
		read  cli.ReadFlags
		owner cli.OwnerFlag
	)
	cmd := &cobra.Command{
		Use:   "usage " + cli.ArgCollection,
		Short: "Show how much each owner stores",
		Long: `Shows the documents and bytes of each owner, as the collection's quota counts them.

  snipctl collection update memory --quota-documents 10000 --quota-bytes 100MiB
  snipctl collection usage memory --owner agent/a1`,
	}
	read.Add(cmd, client.LevelLinearizable)
	cmd.Flags().Var(&owner, "owner", "only this owner, as TYPE/ID")
	cmd.RunE = s.Run(func(ctx context.Context, cl *client.Client, args []string) error {
		all := wire.UsageList{Items: []wire.Usage{}}
		q := client.UsageQuery{Owner: owner.One().OrAny()}
		for {
			page, _, err := cl.ListUsage(ctx, args[0], q, read.Options()...)
			if err != nil {
				return err
			}
			all.Items = append(all.Items, page.Items...)
			q.Cursor = page.NextCursor
			if q.Cursor == "" {
				break
			}
		}
		t := display.NewTable("OWNER", ">DOCUMENTS", ">BYTES")
		for _, u := range all.Items {
			t.Add(display.Whole(display.Owner(&u.Owner)), u.Documents, display.Size(u.Bytes))
		}
		return s.Print(all, t)
	})
	return cmd
}

func collectionReembed(s *cli.Session) *cobra.Command {
	var (
		in       wire.ReembedInput
		embedder string
		watch    bool
	)
	cmd := &cobra.Command{
		Use:   "reembed " + cli.ArgCollection,
		Short: "Replace all vectors of a collection, to change its model",
		Long: `Lets the collection's embedder, or another one, make new vectors of any dimension.
The old vectors serve until the new ones are complete. Then the collection switches, and the old ones go.
Reads and writes go on. If the embedder fails, the command shows its error and changes nothing.

  snipctl collection reembed notes --embedder new --watch`,
	}
	f := cmd.Flags()
	f.StringVar(&embedder, "embedder", "", "switch to this embedder of the nodes' configuration")
	f.BoolVarP(&watch, "watch", "w", false, "show the progress every second until all snippets have a vector")
	f.BoolVar(&in.DropFirst, "drop-first", false,
		"save disk: drop the old vectors first, so searches find a snippet only by its words until it has a new one")
	f.BoolVar(&in.Cancel, "cancel", false, "end a change before its switch, and keep the old model")
	f.BoolVar(&in.Confirm, "confirm", false, "switch although the new model has refused over 1 % of the texts")
	cmd.MarkFlagsMutuallyExclusive("cancel", "confirm", "embedder")
	cmd.MarkFlagsMutuallyExclusive("cancel", "confirm", "drop-first")
	cmd.RunE = s.Run(func(ctx context.Context, cl *client.Client, args []string) error {
		in.Embedder = remote.Optional(embedder)
		c, _, err := cl.Reembed(ctx, args[0], in)
		if err != nil {
			return err
		}
		if !watch {
			fmt.Fprintln(s.Stderr, reembedNote(&in, c))
			return s.Print(c, collectionFields(c))
		}
		ctx, stop := context.WithCancel(ctx)
		defer stop()
		return s.Watch(ctx, true, func() error {
			c, err := showCollection(ctx, s, cl, args[0])
			if err == nil && (c.Embedding == nil || c.Embedding.Pending <= c.Embedding.Refused) {
				stop()
			}
			return err
		})
	})
	return cmd
}

// reembedNote says what a request has done.
func reembedNote(in *wire.ReembedInput, c *wire.Collection) string {
	if in.Cancel {
		return fmt.Sprintf("the change is cancelled; the embedder is %q", c.Embedder)
	}
	if in.Confirm {
		return fmt.Sprintf("the switch is confirmed, and comes once the new model has had all texts; "+
			"to follow it, run: snipctl collection get %s --watch", c.Name)
	}
	return fmt.Sprintf("the embedder %q makes the vectors; to follow it, run: snipctl collection get %s --watch",
		c.Embedder, c.Name)
}
