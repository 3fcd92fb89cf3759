package admin

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func snapshotCommand(s *cli.Session) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "snapshot",
		Short: "Take a snapshot on each of the --endpoints",
	}
	cmd.RunE = s.Run(func(ctx context.Context, cl *client.Client, _ []string) error {
		results := []wire.SnapshotResult{}
		for _, endpoint := range s.Endpoints {
			result, _, err := cl.Snapshot(ctx, endpoint)
			if err != nil {
				return fmt.Errorf("%s: %w", endpoint, err)
			}
			results = append(results, *result)
		}
		t := display.NewTable("NODE", ">INDEX")
		for _, r := range results {
			t.Add(r.Node, r.Index)
		}
		return s.Print(results, t)
	})
	return cmd
}
