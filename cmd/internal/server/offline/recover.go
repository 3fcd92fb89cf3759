package offline

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cluster"
	"github.com/snipdb/snipdb/cmd/internal/server/node"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/failpoint"
)

// RecoverCommand returns the command `snipdb recover`.
func RecoverCommand() *cobra.Command {
	var (
		f      nodeFlags
		path   string
		dryRun bool
		accept bool
	)
	cmd := &cobra.Command{
		Use:   "recover {--config FILE | --data-dir DIR}",
		Short: "Start over from one node after a permanent loss of the majority",
		Long: `Turns a stopped node into a new cluster of one, for when more than half of the voters
are lost for good. Writes that only the lost nodes had are gone.

  1. Run "snipdb inspect" on all remaining nodes and pick the one whose last log entry
     has the highest term, and among those the highest index.
  2. Run "snipdb recover" there and start the node as before.
  3. Start the others with empty data directories and its address in --join. They copy the data.

Members of the old cluster that come back stop serving when they meet the new one. If the old
cluster has had a leader all the time, it goes on instead, and the new one stops. To replace a
cluster that is in use, stop all its nodes first: this command refuses to run while another
member answers that it is ready.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if f.config != "" && !cmd.Flags().Changed("data-dir") {
				config, err := node.ReadFile(f.config, os.Environ())
				if err != nil {
					return err
				}
				path = config.DataDir
			}
			return recoverNode(path, f, dryRun, accept, cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	f.register(cmd.Flags(), "--data-dir")
	cmd.Flags().StringVar(&path, "data-dir", "data", "data directory of a stopped node")
	cmd.Flags().BoolVar(&accept, "accept-diverged", false, "accept a node that has diverged, if no other is left")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "print what would be done, without doing it")
	return cmd
}

func recoverNode(path string, f nodeFlags, dryRun, accept bool, output, warnings io.Writer) (err error) {
	if err := failpoint.Arm(os.Environ()); err != nil {
		return err
	}
	logger := quiet(warnings)
	node, err := openStopped(path, f.storageSettings(warnings), logger)
	if err != nil {
		return err
	}
	applied, term := node.fsm.Applied()
	id, err := cluster.Inspect(node.dir.Node(), applied, term, nil, node.snapshots, node.log)
	if err != nil {
		return errors.Join(err, node.close())
	}
	others := slices.Clone(node.fsm.Members())
	if id.ReplacedAddr != "" {
		others = append(others, &command.Member{NodeId: id.ReplacedNode, HttpAddr: id.ReplacedAddr})
	}
	if err := clusterIsGone(id.NodeID, others); err != nil {
		return errors.Join(err, node.close())
	}
	parts := node.parts()
	node.log = nil // Recover closes it
	err = cluster.Recover(cluster.RecoverOptions{
		NodeID:         id.NodeID,
		DataDir:        node.dir.Node(),
		DryRun:         dryRun,
		AcceptDiverged: accept,
		Shard:          recoveredShard(node.fsm, 0, 0),
		Out:            output,
		Logger:         logger,
	}, parts)
	if err == nil && !dryRun && storesTokens(node.fsm) {
		printTokens(output, node.fsm.Tokens(), time.Now())
	}
	return errors.Join(err, node.close())
}

// Limits of the readiness probe of another member.
const (
	probeTimeout = 2 * time.Second
	probeBytes   = 64 << 10
)

// clusterIsGone returns an error if another member is ready, which means that the cluster has a
// leader. Then the recovered node would stop.
func clusterIsGone(self string, members []*command.Member) error {
	client := &http.Client{
		Timeout: probeTimeout,
		// Whoever answers as a member counts as one. An expired certificate must not
		// make a living cluster look dead.
		Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}},
	}
	defer client.CloseIdleConnections()
	alive := make(chan string, len(members))
	var asked sync.WaitGroup
	for _, m := range members {
		if m.GetNodeId() != self && m.GetHttpAddr() != "" {
			asked.Go(func() {
				if memberIsReady(client, m) {
					alive <- fmt.Sprintf("%s at %s", m.GetNodeId(), m.GetHttpAddr())
				}
			})
		}
	}
	asked.Wait()
	close(alive)
	if node, ok := <-alive; ok {
		return fmt.Errorf("the cluster of this node is alive: node %s is ready. Start this node normally, if necessary "+
			"with an empty data directory. To replace the cluster with this node's data, stop the others first", node)
	}
	return nil
}

func memberIsReady(client *http.Client, m *command.Member) bool {
	response, err := client.Get(strings.TrimRight(m.GetHttpAddr(), "/") + "/readyz")
	if err != nil {
		return false
	}
	defer response.Body.Close()
	var ready wire.Ready
	err = json.NewDecoder(io.LimitReader(response.Body, probeBytes)).Decode(&ready)
	// Another node may have taken over the address.
	return err == nil && response.StatusCode == http.StatusOK && ready.Node == m.GetNodeId()
}
