package main

import (
	"fmt"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cluster/certs"
	"github.com/snipdb/snipdb/cmd/internal/settings"
)

func certCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "cert",
		Short: "Make the certificates of a cluster",
		Long: `Makes the certificates with which nodes and clients prove who they are, one at a time.
"snipdb prepare" makes all of them at once, together with the nodes' settings.

  snipdb cert create-ca --certs-dir certs --ca-key ca.key
  snipdb cert create-node n1 db1.example.com 10.0.0.1 --certs-dir certs --ca-key ca.key
  snipdb cert create-client admin --certs-dir certs --ca-key ca.key

Whoever has ca.key can become any node or client. Keep it away from the nodes.`,
	}
	cmd.AddCommand(
		certSubcommand("create-ca", "Make the CA that signs all other certificates", cobra.NoArgs, certs.CALifetime,
			func(o certOptions, _ []string) (file string, until time.Time, err error) {
				return "ca.crt", time.Now().Add(o.expires), certs.CreateCA(o.dir, o.caKey, o.expires)
			}),
		certSubcommand("create-node ID HOST...", "Make or renew a node's certificate; hosts are all its names and addresses",
			cobra.MinimumNArgs(2), certs.LeafLifetime,
			func(o certOptions, args []string) (file string, until time.Time, err error) {
				if err := settings.CheckNodeID(args[0]); err != nil {
					return "", until, err
				}
				until, err = certs.CreateNode(o.dir, o.caKey, args[0], args[1:], o.expires)
				return "node.crt", until, err
			}),
		certSubcommand("create-client NAME", "Make or renew a client's certificate", cobra.ExactArgs(1), certs.LeafLifetime,
			func(o certOptions, args []string) (file string, until time.Time, err error) {
				until, err = certs.CreateClient(o.dir, o.caKey, args[0], o.expires)
				return "client.crt", until, err
			}),
	)
	return cmd
}

type certOptions struct {
	dir, caKey string
	expires    time.Duration
}

func certSubcommand(
	use, short string, args cobra.PositionalArgs, lifetime time.Duration,
	create func(o certOptions, args []string) (file string, until time.Time, err error),
) *cobra.Command {
	var o certOptions
	cmd := &cobra.Command{
		Use:   use,
		Short: short,
		Args:  args,
		RunE: func(cmd *cobra.Command, args []string) error {
			if o.expires <= 0 {
				return fmt.Errorf("--expires is %v; it must be above 0", o.expires)
			}
			file, until, err := create(o, args)
			if err != nil {
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s is valid until %s\n",
				filepath.Join(o.dir, file), until.Format(time.DateOnly))
			return err
		},
	}
	cmd.Flags().StringVar(&o.dir, "certs-dir", "certs", "directory of the certificates")
	cmd.Flags().StringVar(&o.caKey, "ca-key", "", "the CA's key")
	cmd.Flags().DurationVar(&o.expires, "expires", lifetime, "how long the certificate is valid")
	_ = cmd.MarkFlagRequired("ca-key")
	return cmd
}
