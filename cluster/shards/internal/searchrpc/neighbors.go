package searchrpc

import (
	"github.com/snipdb/snipdb/cluster/shards/internal/searchpb"
	"github.com/snipdb/snipdb/storage/snippet"
)

func neighborToProto(n snippet.Neighbor) *searchpb.Neighbor {
	return &searchpb.Neighbor{
		Index: int64(n.Index), Content: n.Content, Page: int64(n.Place.Page), Slide: int64(n.Place.Slide),
	}
}

func neighborFromProto(m *searchpb.Neighbor) snippet.Neighbor {
	place := snippet.Place{Page: int(m.Page), Slide: int(m.Slide)}
	return snippet.Neighbor{Index: int(m.Index), Content: m.Content, Place: place}
}
