package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/contract"
)

// maxEmbedResponse bounds the vectors of one batch, in bytes.
const maxEmbedResponse = 64 << 20

// EmbedHandler serves another node's CallEmbed. Package embedder defines the bodies.
type EmbedHandler func(ctx context.Context, request []byte) ([]byte, error)

// ServeEmbed lets the other members use this node's models.
func (g *Group) ServeEmbed(f EmbedHandler) { g.embed.Store(&f) }

// CallEmbed calls the EmbedHandler of another member.
func (g *Group) CallEmbed(ctx context.Context, to contract.Member, request []byte) ([]byte, error) {
	return g.endpoint.CallBytes(ctx, to.RaftAddr, to.ID, routeEmbed, request, maxEmbedResponse)
}

func (g *Group) onEmbed(ctx context.Context, request []byte) ([]byte, error) {
	if f := g.embed.Load(); f != nil {
		return (*f)(ctx, request)
	}
	return nil, contract.ErrNotReady // the node is starting, or has no embedder
}

// AnsweringMembers returns the other members that answer this leader's heartbeats.
func (g *Group) AnsweringMembers() []contract.Member {
	return slices.DeleteFunc(g.Members(), func(m contract.Member) bool {
		return !g.contacts.answers(raft.ServerID(m.ID), time.Now())
	})
}
