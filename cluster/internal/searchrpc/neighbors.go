package searchrpc

import (
	"cmp"

	"github.com/snipdb/snipdb/cluster/internal/searchpb"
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

// placeFromProto returns the page or slide of a hit. A node of an older release sends neither, so the place is then
// taken from the snippet's heading, if the document's metadata says that it is a PDF file or a presentation.
func placeFromProto(m *searchpb.Hit) snippet.Place {
	sent := snippet.Place{Page: int(m.Page), Slide: int(m.Slide)}
	return cmp.Or(sent, snippet.PlaceOf(m.Metadata, m.Content))
}
