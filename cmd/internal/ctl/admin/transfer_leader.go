package admin

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func transferCommand(s *cli.Session) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "transfer-leader [NODE]",
		Short: "Transfer leadership to another node",
		Long: `Makes NODE the leader, or else the voter that is most up to date.
It waits until that node has caught up, and fails if the request's timeout comes first.
With several shards, name a node: it then leads its own shard.`,
	}
	cmd.RunE = s.Run(func(ctx context.Context, cl *client.Client, args []string) error {
		to := strings.Join(args, "")
		var result *wire.TransferResult
		err := atShardOf(ctx, s, cl, to, func(cl *client.Client) (err error) {
			result, _, err = cl.TransferLeader(ctx, to)
			return err
		})
		if err != nil {
			return err
		}
		return s.Print(result, display.Fields("leader", result.Leader))
	})
	return cmd
}
