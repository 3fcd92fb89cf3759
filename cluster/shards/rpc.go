package shards

import (
	"context"
	"errors"
	"net/http"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/internal/outbox"
	"github.com/snipdb/snipdb/cluster/internal/peers"
	"github.com/snipdb/snipdb/fsm/command"
)

// The RPCs between nodes of different shards. The strings are part of the protocol between releases, and so are the
// JSON names of the requests' and responses' fields. They never change, even where the Go name differs.
const (
	routeName   = "name"   // returns the name and format level of the node's shard; also serves as a ping
	routeClose  = "close"  // releases views that the node keeps for the caller
	routeStatus = "status" // returns the status of the node and its shard
	routeUsage  = "use"    // reports how much of their rate limits clients have used in the caller's shard
	routePurge  = "purge"  // carries the RPCs of a purge, also within a shard: see purge.go

	// These RPCs are frequent, so they share one multiplexed connection per node.
	routeCatalog    = "catalog" // returns the catalog; only nodes of the default shard serve it
	routePropose    = "propose" // proposes commands in the node's shard, encoded as in package outbox
	routeRead       = "read"    // reads from a view of the node's shard
	routeGossip     = "gossip"  // exchanges catalogs, for nodes that can't reach the default shard
	routeActiveTxns = "doing"   // returns the ids of the transactions that the node is coordinating

	// routeCollections returns a page of the names of the shard's collections, also over the multiplexed connection.
	routeCollections = "collections"
	// routeWatch is a long poll for the events of the shard's change feed: see feed_wait.go.
	routeWatch = "watch"
	// routeBackup carries the RPCs with which the shards are backed up together: see backup_rpc.go.
	routeBackup = "backup"

	// One step of a distributed search, also over the multiplexed connection: see search_rpc.go.
	routeSearch = "search"
)

type empty struct{}

type nameResponse struct {
	Shard string `json:"shard"`
	// Level is the shard's format level.
	Level uint32 `json:"level,omitempty"`
}

// routes returns the handlers of the RPCs that are HTTP requests of their own.
func (s *Shards) routes() *http.ServeMux {
	mux := http.NewServeMux()
	peers.Handle(mux, routeName, s.onName)
	peers.Handle(mux, routeClose, s.onClose)
	peers.Handle(mux, routeStatus, s.onStatus)
	s.conns.Register(mux)
	peers.Handle(mux, routeUsage, s.onUsage)
	peers.Handle(mux, routePurge, s.onPurge)
	return mux
}

// muxHandlers returns the handlers of the RPCs on multiplexed connections, by route.
func (s *Shards) muxHandlers() map[string]func(context.Context, []byte) ([]byte, error) {
	return map[string]func(context.Context, []byte) ([]byte, error){
		routeName:        peers.JSON(routeName, s.onName),
		routeCatalog:     peers.JSON(routeCatalog, s.onCatalog),
		routeGossip:      peers.JSON(routeGossip, s.onGossip),
		routePropose:     s.onPropose,
		routeRead:        s.onRead,
		routeSearch:      s.onSearch,
		routeActiveTxns:  peers.JSON(routeActiveTxns, s.onActiveTxns),
		routeCollections: peers.JSON(routeCollections, s.onCollections),
		routeWatch:       peers.JSON(routeWatch, s.onWatch),
		routeBackup:      peers.JSON(routeBackup, s.onBackup),
	}
}

func (s *Shards) onName(context.Context, *empty) (*nameResponse, error) {
	level, _ := s.o.State.Level()
	return &nameResponse{Shard: s.o.Name, Level: level}, nil
}

// onCatalog serves a poll for the catalog. It first applies what the caller reports about its own shard, so the same
// RPC also registers a shard, updates its members and completes its migration. A *contract.MembershipError means that
// the caller's shard is rejected.
func (s *Shards) onCatalog(ctx context.Context, in *catalogRequest) (*catalogResponse, error) {
	if s.o.Name != Default || s.ClusterID() == "" {
		return nil, contract.ErrNotReady
	}
	if err := s.admitRecovered(ctx, in.State, len(in.Shard) > 0); err != nil {
		return nil, err
	}
	if len(in.Copy) > 0 {
		if err := s.adoptCatalog(ctx, in.Copy); err != nil {
			return nil, err
		}
	}
	// The nodes of a removed shard only get the catalog, which excludes them even after a restart.
	removed := in.State != nil && isRemoved(findShard(s.catalog(), in.State.Name))
	if len(in.Shard) > 0 && !removed {
		shard := new(command.Shard)
		if err := proto.Unmarshal(in.Shard, shard); err != nil {
			return nil, err
		}
		if err := s.updateShardEntry(ctx, shard, in.Migrated); err != nil {
			return nil, err
		}
	}
	g, err := s.servingGroup()
	if err != nil {
		return nil, err
	}
	// A node that is cut off from its leader, or still catching up, may lack a revocation. The caller must poll another
	// node, unless it has no copy at all.
	if err := g.Ready(); err != nil && !errors.Is(err, contract.ErrNoVote) && in.Digest != "" && !removed {
		return nil, err
	}
	c := proto.CloneOf(s.catalogOrInitial(g))
	c.ClusterId, c.Tokens, c.RateLimits, c.DefaultQuota = s.ClusterID(), s.Tokens(), s.Limits(), s.DefaultQuota()
	raw, err := encode(c)
	if err != nil || digestOf(raw) == in.Digest {
		return &catalogResponse{}, err
	}
	return &catalogResponse{Catalog: raw}, nil
}

// onPropose proposes commands from another shard's node in this shard. A follower forwards them to its leader. The
// response is one byte with the length of the leader's node id, the id, and the results as package outbox encodes them.
// The caller sends its next commands straight to that leader.
func (s *Shards) onPropose(ctx context.Context, body []byte) ([]byte, error) {
	g, err := s.servingGroup()
	if err != nil {
		return nil, err
	}
	list, err := outbox.DecodeRequest(body)
	if err != nil {
		return nil, err
	}
	leads := g.Leader().Self
	if leads {
		if err := g.ProposeHere(ctx, list); err != nil {
			return nil, err
		}
	}
	var wait sync.WaitGroup
	for i := range list {
		r := &list[i]
		var notLeader *contract.NotLeaderError // this node has just lost the leadership
		if (leads || r.Err != nil) && !errors.As(r.Err, &notLeader) {
			continue
		}
		wait.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, r.Left)
			defer cancel()
			if r.Command == nil {
				r.Err = g.CheckAdmission(ctx, r.Write)
				return
			}
			r.Result, r.Err = g.ProposeFor(ctx, r.Write, r.Command)
		})
	}
	wait.Wait()
	leader := g.Leader().ID
	return append(append([]byte{byte(len(leader))}, leader...), outbox.EncodeResponse(list)...), nil
}
