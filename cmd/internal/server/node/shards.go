package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"

	"github.com/snipdb/snipdb/cluster"
	"github.com/snipdb/snipdb/cluster/raftlog"
	"github.com/snipdb/snipdb/cluster/shards"
	"github.com/snipdb/snipdb/httpapi"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// openShards opens the router that sends this node's requests to the cluster's shards. A cluster of one shard has it
// too.
func (s *server) openShards(ctx context.Context) (err error) {
	if err := s.checkShard(); err != nil {
		return err
	}
	// This name can't collide with a Raft group's endpoint, which is named after its shard, because no shard's name has
	// a slash.
	endpoint := s.host.NewEndpoint("/shards")
	s.ping = endpoint.Ping
	s.shards, err = shards.Open(ctx, shards.Options{
		Name:         s.config.Shard,
		NodeID:       s.config.NodeID,
		File:         s.dir.Catalog(),
		Join:         s.config.Join,
		MayBootstrap: s.config.BootstrapExpect > 0,
		Identify:     discoverer(s.certs),
		State:        s.fsm,
		Endpoint:     endpoint,
		Logger:       s.log,
		Registerer:   cluster.GroupRegisterer(s.registry, s.config.Shard),
		CheckModel:   s.checkModel,
		Now:          s.expiryTime,
		MeterRead: httpapi.MeterPeerReads(httpapi.Options{
			Registerer:    s.registry,
			RequestMemory: s.budget().requests,
			MemoryLimit:   int64(s.config.memoryLimit()),
			HasMemory:     s.governor.MakeRoom,
		}),
	})
	return err
}

// answerWhileEmpty answers requests while an empty node of a new shard waits in openShards for the default shard. That
// shard may be waiting too, to learn who is at its join addresses. The node poses as a learner, because it can't form a
// cluster yet. A node with data stays silent: it must not let an emptied default shard form a second cluster.
func (s *server) answerWhileEmpty(log raftlog.Store) (stop func() error) {
	last, err := log.LastIndex()
	hasData := err != nil || last > 0 || s.fsm.ClusterID() != ""
	if hasData || s.config.Shard == shards.Default {
		return func() error { return nil }
	}
	id := wire.Identity{
		NodeID: s.config.NodeID, RaftAddr: s.host.RaftAddr(), HTTPAddr: s.config.HTTPAdvertise, Shard: s.config.Shard,
		Version: s.version, Learner: true,
	}
	return httpapi.ServeWhileWaiting(s.listener.(*net.TCPListener), s.hostOptions().TLS, id,
		"this node waits for a node of the default shard at its join addresses; ask another node")
}

// checkShard returns an error if the data directory belongs to another shard than the one in --shard.
func (s *server) checkShard() error {
	has, _ := s.fsm.Shard()
	if has == "" && s.fsm.ClusterID() != "" {
		// The state names no shard yet. Only nodes outside the default shard keep a copy of the catalog, and they
		// store it before their shard is bootstrapped, so that file tells the two cases apart.
		if _, err := os.Stat(s.dir.Catalog()); errors.Is(err, fs.ErrNotExist) {
			has = shards.Default
		} else if s.config.Shard == shards.Default {
			return fmt.Errorf("%s has the data of a shard other than %s: start the node with the --shard that it had",
				s.config.DataDir, shards.Default)
		}
	}
	if has == "" || has == s.config.Shard { // "": the directory is new, or doesn't say yet which shard it is of
		return nil
	}
	return fmt.Errorf("%s has the data of shard %s: start the node with --shard %[2]s, or with an empty data "+
		"directory for shard %[3]s. If you meant to restore shard %[3]s, empty the directory and run snipdb restore "+
		"with that shard's --cluster", s.config.DataDir, has, s.config.Shard)
}
