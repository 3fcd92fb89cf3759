package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func (a *app) collectionReembed() *cobra.Command {
	var (
		in       wire.ReembedInput
		embedder string
		watch    bool
	)
	cmd := &cobra.Command{
		Use:   "reembed " + argCollection,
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
	cmd.RunE = a.run(func(ctx context.Context, cl *client.Client, args []string) error {
		if embedder != "" {
			in.Embedder = &embedder
		}
		c, err := a.reembed(ctx, cl, args[0], in)
		if err != nil {
			return err
		}
		if !watch {
			fmt.Fprintln(a.stderr, reembedNote(&in, c))
			return a.print(c, collectionFields(c))
		}
		ctx, stop := context.WithCancel(ctx)
		defer stop()
		return a.watch(ctx, func() error {
			c, err := a.showCollection(ctx, cl, args[0])
			if err == nil && (c.Embedding == nil || c.Embedding.Pending <= c.Embedding.Refused) {
				stop()
			}
			return err
		})
	})
	return cmd
}

// reembed sends the request, and handles nodes of an older release. Such a node always drops the old vectors first,
// without a warning, and refuses the option drop_first. So reembed retries without the option, or prints the warning
// itself.
func (a *app) reembed(
	ctx context.Context, cl *client.Client, collection string, in wire.ReembedInput,
) (*wire.Collection, error) {
	keepsVectors := !in.DropFirst && !in.Cancel && !in.Confirm
	c, meta, err := cl.Reembed(ctx, collection, in)
	if e, ok := errors.AsType[*client.Error](err); ok && e.Problem.Field == "drop_first" {
		// Leaving the option out changes nothing: while the cluster has an older node, all nodes drop the vectors
		// first.
		in.DropFirst = false
		c, meta, err = cl.Reembed(ctx, collection, in)
	}
	if err != nil || !keepsVectors || meta.Warning != "" {
		return c, err
	}
	// Ask the node that has handled the request for its format level, because each shard has its own level.
	_ = a.once(ctx, meta.Endpoint, func(ctx context.Context, cl *client.Client) error {
		status, _, err := cl.Status(ctx)
		if err == nil && lacksGenerations(status) {
			fmt.Fprintln(a.stderr, "warning: an upgrade isn't finished, so the old vectors are dropped first")
		}
		return err
	})
	return c, nil
}

func lacksGenerations(status *wire.Status) bool {
	const generationsLevel = 10 // as in package command, which snipctl doesn't import
	return status.FormatLevel != 0 && status.FormatLevel < generationsLevel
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

// describeChange describes the progress of a change of model. snippets is the number of snippets in the collection.
func describeChange(change *wire.ModelChange, snippets uint64) string {
	text := fmt.Sprintf("%d of %d snippets have a new vector", change.Embedded, snippets)
	if change.Refused > 0 {
		text += fmt.Sprintf(", %d were refused", change.Refused)
	}
	if change.SecondsLeft != nil && !change.NeedsConfirmation {
		text += fmt.Sprintf(", about %s left", time.Duration(*change.SecondsLeft)*time.Second)
	}
	return text + "; the old vectors stay until the switch"
}
