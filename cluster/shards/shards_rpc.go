package shards

import (
	"context"
	"net/http"

	"github.com/snipdb/snipdb/cluster/internal/peers"
)

// The RPCs between nodes of different shards. The strings are part of the protocol between releases, and so are the
// JSON names of the requests' and responses' fields. They never change, even where the Go name differs.
const (
	routeName   = "name"   // returns the name and format level of the node's shard; also serves as a ping
	routeClose  = "close"  // releases views that the node keeps for the caller
	routeStatus = "status" // returns the status of the node and its shard
	routeUsage  = "use"    // reports how much of their rate limits clients have used in the caller's shard
	routePurge  = "purge"  // carries the RPCs of a purge, also within a shard: see shards_jobs.go

	// These RPCs are frequent, so they share one multiplexed connection per node.
	routeCatalog    = "catalog" // returns the catalog; only nodes of the default shard serve it
	routePropose    = "propose" // proposes commands in the node's shard, encoded as in package outbox
	routeRead       = "read"    // reads from a view of the node's shard
	routeGossip     = "gossip"  // exchanges catalogs, for nodes that can't reach the default shard
	routeActiveTxns = "doing"   // returns the ids of the transactions that the node is coordinating

	// routeCollections returns a page of the names of the shard's collections, also over the multiplexed connection.
	routeCollections = "collections"
	// routeRevocation makes a node catch up with the revocation of a token: see catalog_revocation.go.
	routeRevocation = "revocation"
	// routeWatch is a long poll for the events of the shard's change feed: see feed_wait.go.
	routeWatch = "watch"
	// routeBackup carries the RPCs with which the shards are backed up together: see shards_jobs.go.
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
	peers.Handle(mux, routeClose, s.reads.onClose)
	peers.Handle(mux, routeStatus, s.onStatus)
	s.conns.Register(mux)
	peers.Handle(mux, routeUsage, s.onUsage)
	peers.Handle(mux, routePurge, s.purges.serve)
	return mux
}

// muxHandlers returns the handlers of the RPCs on multiplexed connections, by route.
func (s *Shards) muxHandlers() map[string]func(context.Context, []byte) ([]byte, error) {
	return map[string]func(context.Context, []byte) ([]byte, error){
		routeName:        peers.JSON(routeName, s.onName),
		routeCatalog:     peers.JSON(routeCatalog, s.syncer.onCatalog),
		routeGossip:      peers.JSON(routeGossip, s.syncer.onGossip),
		routePropose:     s.client.onPropose,
		routeRead:        s.reads.onRead,
		routeSearch:      s.reads.onSearch,
		routeActiveTxns:  peers.JSON(routeActiveTxns, s.txns.onActiveTxns),
		routeCollections: peers.JSON(routeCollections, s.ids.onCollections),
		routeWatch:       peers.JSON(routeWatch, s.reads.onWatch),
		routeRevocation:  peers.JSON(routeRevocation, s.onRevocation),
		routeBackup:      peers.JSON(routeBackup, s.backups.serve),
	}
}
