// Package prepare is the command `snipdb prepare`. It keeps a cluster's folder, on a machine that isn't a node:
//
//	ca/                   ca.crt and ca.key; no other folder has that key
//	nodes.yaml            the inventory: each node's id, shard and address
//	settings.yaml         the user's settings for all nodes; settings-ID.yaml has those for one
//	ID/                   for a node: snipdb.yaml, ca.crt, node.crt, node.key
//	admin/                for snipctl: snipctl.yaml, ca.crt, client.crt, client.key
//	snipdb-certs.yaml     only for Kubernetes: the Secret; one more for each further shard
//
// The first three are the sources. A run checks everything, changes the sources, and then derives the rest from them.
// Each file is replaced atomically and no key is ever replaced, so a run can be interrupted and repeated at any point.
//
//   - command.go has the flags, and member.go parses a node's id and address.
//   - inventory.go applies a request to the list of nodes, and decides which of them may bootstrap a shard.
//   - settings.go makes the settings files, and kubernetes.go the Secrets.
//   - folder.go plans a run and writes the files, and instructions.go says what to do with them.
//   - warnings.go finds the changes of settings that may do harm.
package prepare

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cluster/shards"
	"github.com/snipdb/snipdb/fsm/backup"
	"github.com/snipdb/snipdb/storage/snippet"
)

// request is the command line of one run.
type request struct {
	dir        folder
	nodes      []member
	shard      string // of the nodes
	add        bool
	remove     []string
	renew      bool
	hosts      []string
	kubernetes bool
	backupTo   string
	model      string
}

// Command returns the command `snipdb prepare`.
func Command() *cobra.Command {
	var r request
	cmd := &cobra.Command{
		Use:   "prepare DIR [ID=ADDRESS...]",
		Short: "Write the settings and certificates of a cluster's nodes",
		Long: `Writes a folder with settings and certificates for each node, and one for the administrator, into DIR.
It prints what to copy where, and what to run. Keep DIR, away from the nodes: it has the CA's key.

  snipdb prepare prod n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3              # a new cluster
  snipdb prepare prod --add n4=10.0.0.4 --remove n3                    # replace a node
  snipdb prepare prod --shard b n5=10.0.0.5 n6=10.0.0.6 n7=10.0.0.7    # a new shard
  snipdb prepare prod --renew                                          # new certificates
  snipdb prepare prod                                                  # after an edit of prod/settings.yaml
  snipdb prepare k8s --kubernetes                                      # the Secret for deploy/kubernetes.yaml

ADDRESS is HOST, HOST:PORT or HOST:PORT:RAFT_PORT, where HOST is a name or an IP address. With a port,
write IPv6 as [fd00::1]:8002. The API's port is 8001 by default, and Raft's is 1000 below it.

The command contacts no node and overwrites no key. It is safe to run it again.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := r.complete(args); err != nil {
				return err
			}
			return run(&r, cmd.OutOrStdout())
		},
	}
	f := cmd.Flags()
	f.BoolVar(&r.add, "add", false, "the nodes join a cluster or shard that exists, and can't form a new one")
	f.StringSliceVar(&r.remove, "remove", nil, "id of a node that leaves the cluster; repeatable")
	f.StringVar(&r.shard, "shard", "", "shard of the nodes; without --add, they form it (default: the shard default)")
	f.BoolVar(&r.renew, "renew", false, "renew all certificates, with the keys that they have")
	f.StringSliceVar(&r.hosts, "host", nil,
		"further name or address at which clients reach the nodes, such as a load balancer's; repeatable")
	f.BoolVar(&r.kubernetes, "kubernetes", false, "write the Secret for the manifests, instead of the nodes' settings")
	f.StringVar(&r.backupTo, "backup-to", "",
		"URL of the store for scheduled backups, such as file:///mnt/backups or s3://bucket/folder")
	f.StringVar(&r.model, "model", "",
		"embedding model that the nodes run, such as sentence-transformers/all-MiniLM-L6-v2")
	return cmd
}

// complete adds the arguments to the flags, and checks what doesn't depend on the cluster's folder.
func (r *request) complete(args []string) error {
	if len(args) == 0 || args[0] == "" || looksLikeNode(args[0]) {
		return errors.New("name a folder for the cluster first, as in: " +
			"snipdb prepare prod n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3")
	}
	r.dir = folder(args[0])
	var errs []error
	for _, arg := range args[1:] {
		m, err := parseMember(arg)
		if err == nil && find(r.nodes, m.ID) != nil {
			err = fmt.Errorf("%s is named twice; give each node an id of its own", m.ID)
		}
		if err != nil {
			errs = append(errs, err)
			continue
		}
		r.nodes = append(r.nodes, m)
	}
	for i, host := range r.hosts {
		var err error
		if r.hosts[i], err = parseHost(host); err != nil {
			errs = append(errs, fmt.Errorf("--host: %w", err))
		}
	}
	if r.shard != "" {
		errs = append(errs, snippet.ValidateName("--shard", r.shard))
	}
	if r.backupTo != "" {
		errs = append(errs, backup.CheckURL(r.backupTo))
	}
	if r.add && len(args) == 1 {
		errs = append(errs, errors.New("--add needs a node, as in: --add n4=10.0.0.4"))
	}
	return errors.Join(errs...)
}

// looksLikeNode tells ID=ADDRESS from a path that has an equals sign.
func looksLikeNode(arg string) bool {
	id, _, found := strings.Cut(arg, "=")
	return found && !strings.Contains(id, "/")
}

// targetShard returns the shard of the request's nodes.
func (r *request) targetShard() string {
	if r.shard == "" {
		return shards.Default
	}
	return r.shard
}
