package content

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func changesCommand(s *cli.Session) *cobra.Command {
	var (
		read       cli.ReadFlags
		feed       client.FeedOptions
		owner      cli.OwnerFlag
		embeddings bool
	)
	cmd := &cobra.Command{
		Use:   "changes " + cli.ArgCollection,
		Short: "Print the documents that change",
		Long: `Prints a line for each document that was written or deleted since --cursor, with its current
state. Without a cursor, it begins with all documents. At the end it prints the next cursor.

  snipctl changes notes --follow
  snipctl changes notes --owner agent/a1 --cursor "$CURSOR" -o json

With -o json, each line is an object with "id", "owner", "deleted", "document" and a "cursor"
that is safe to store once the line is processed. It is empty at first. A run that resumes from
a cursor may repeat changes, but misses none.

If the cursor has expired, the line "reset", or {"reset":true}, says that all documents follow
again. A program that keeps a copy must then discard it, as it must before a run without a cursor.`,
	}
	f := cmd.Flags()
	f.BoolVarP(&feed.Follow, "follow", "f", false, "wait for further changes until interrupted")
	f.StringVar(&feed.Cursor, "cursor", "", "continue after this cursor of an earlier run with the same --owner")
	f.Var(&owner, "owner", "only documents of this owner, as TYPE/ID")
	f.BoolVar(&embeddings, "embeddings", false, "include the vectors, with -o json")
	read.Add(cmd, client.LevelLinearizable)
	cmd.RunE = s.Run(func(ctx context.Context, cl *client.Client, args []string) error {
		opts := read.Options()
		if embeddings {
			opts = append(opts, client.WithEmbeddings(client.AsNumbers))
		}
		feed.Owner = owner.One().OrAny()
		cursor := feed.Cursor
		var responded bool
		defer func() {
			if responded && cursor != "" {
				fmt.Fprintf(s.Stderr, "continue with --cursor %s\n", display.Clean(cursor))
			}
		}()
		for event, err := range cl.Changes(ctx, args[0], feed, opts...) {
			if err != nil {
				following := feed.Follow && responded
				if following && ctx.Err() != nil {
					return nil // an interrupt is the normal end of --follow
				}
				return err
			}
			s.Retries.Responded()
			// A run without a cursor begins with a reset too. That one isn't printed, because the user expects it.
			cursorExpired := event.Reset && cursor != ""
			if event.Change != nil || cursorExpired {
				if err := printEvent(s.Printer, event); err != nil {
					return err
				}
			}
			// The cursor moves only after the line is printed, so a run that resumes from it misses nothing.
			cursor = event.Cursor
			responded = true
		}
		return nil
	})
	return cmd
}

// changeLine is a line of the JSON output of changes: a change, or a reset.
type changeLine struct {
	Reset bool `json:"reset,omitempty"`
	*wire.Change
	Cursor string `json:"cursor"`
}

// printEvent prints a change or a reset as one line.
func printEvent(p *display.Printer, event client.FeedEvent) error {
	if p.Output != "json" {
		_, err := fmt.Fprintln(p.Stdout, display.Clean(eventText(event)))
		return err
	}
	return p.PrintLine(changeLine{event.Reset, event.Change, event.Cursor})
}

func eventText(event client.FeedEvent) string {
	if event.Reset {
		return "reset    the cursor has expired, so all documents follow again"
	}
	c := event.Change
	name := c.ID + display.Gap + display.OrDash(display.Owner(c.Owner))
	if c.Document == nil {
		return "deleted  " + name
	}
	text := c.Document.Title
	if text == "" && len(c.Document.Snippets) > 0 {
		text = c.Document.Snippets[0].Content
	}
	return fmt.Sprintf("written  %s  revision %d  %s",
		name, c.Document.Revision, display.OrDash(display.Clip(display.OneSpace(text), 60)))
}
