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

// The requests between nodes of different shards.
const (
	routeName   = "name"   // returns the node's shard
	routeClose  = "close"  // states that the node need not keep any more
	routeStatus = "status" // of the node and its shard
	routeUsage  = "use"    // what clients' writes have taken from their rate limits in the caller's shard

	// These go over peers.Multiplexer, because there are many.
	routeCatalog    = "catalog" // to a node of the default shard
	routePropose    = "propose" // commands of clients for the shard of the node, as in package outbox
	routeRead       = "read"    // something in a state of the node's shard
	routeAsk        = "ask"     // a question that Group.Answer answers
	routeActiveTxns = "doing"   // returns the joint writes that the node is doing
)

type empty struct{}

type nameResponse struct {
	Shard string `json:"shard"`
}

func (s *Shards) routes() *http.ServeMux {
	mux := http.NewServeMux()
	peers.Handle(mux, routeName, s.onName)
	peers.Handle(mux, routeClose, s.onClose)
	peers.Handle(mux, routeStatus, s.onStatus)
	s.lines.Register(mux)
	peers.Handle(mux, routeUsage, s.onUsage)
	return mux
}

func (s *Shards) muxHandlers() map[string]func(context.Context, []byte) ([]byte, error) {
	return map[string]func(context.Context, []byte) ([]byte, error){
		routeName:       peers.JSON(routeName, s.onName),
		routeCatalog:    peers.JSON(routeCatalog, s.onCatalog),
		routePropose:    s.onPropose,
		routeRead:       s.onRead,
		routeAsk:        s.onAsk,
		routeActiveTxns: peers.JSON(routeActiveTxns, s.onActiveTxns),
	}
}

func (s *Shards) onName(context.Context, *empty) (*nameResponse, error) {
	return &nameResponse{Shard: s.o.Name}, nil
}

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
	if len(in.Shard) > 0 {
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
	c := proto.CloneOf(s.catalogOrInitial(g))
	c.ClusterId, c.Tokens, c.RateLimits = s.ClusterID(), s.Tokens(), s.Limits()
	raw, err := encode(c)
	if err != nil || digestOf(raw) == in.Digest {
		return &catalogResponse{}, err
	}
	return &catalogResponse{Catalog: raw}, nil
}

// onPropose brings the commands of another shard's clients into the log of this one. They usually come to the leader,
// because each answer begins with its id, after a byte with the length of that.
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
		var notLeader *contract.NotLeaderError // just now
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
