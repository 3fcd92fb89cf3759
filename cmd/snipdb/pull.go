package main

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cmd/internal/server/node"
)

func pullCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "pull MODEL",
		Short: "Download a model, check that it can run, and print its folder",
		Long: `Downloads an embedding model or a reranker from Hugging Face, unless it is in the cache,
checks that it can run, and prints its folder. "snipdb serve" downloads its models by itself;
use this to do it ahead of time, or for machines without a network:

  cp -rL "$(snipdb pull sentence-transformers/all-MiniLM-L6-v2)" all-MiniLM-L6-v2

HF_HOME, HF_ENDPOINT, HF_TOKEN and HTTPS_PROXY are honoured.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			folder, err := node.Pull(cmd.Context(), args[0], os.Environ(), cmd.ErrOrStderr())
			if err != nil {
				return err
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), folder)
			return err
		},
	}
}
