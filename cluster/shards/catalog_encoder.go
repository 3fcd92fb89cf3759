package shards

import (
	"slices"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/fsm/command"
)

// catalogEncoder memoizes the encoding of the catalog. Both sides of a poll need its digest several times a second, and
// with thousands of tokens, encoding would be most of an idle node's work.
type catalogEncoder struct {
	last atomic.Pointer[encodedCatalog]
}

// encodedCatalog is a result of catalogEncoder.encode, with its arguments. It is immutable.
type encodedCatalog struct {
	catalog *command.Catalog
	tokens  []*command.Token
	raw     []byte
	digest  string
}

// encode encodes a catalog with the given tokens in place of its own. The caller must not modify either afterwards.
func (e *catalogEncoder) encode(c *command.Catalog, tokens []*command.Token) (*encodedCatalog, error) {
	// Comparing the tokens' pointers is enough, because a token is replaced and never modified. A stored copy, which
	// contains the tokens, is the same pointer too, for which proto.Equal returns at once.
	if last := e.last.Load(); last != nil && slices.Equal(last.tokens, tokens) && proto.Equal(last.catalog, c) {
		return last, nil
	}
	whole := proto.CloneOf(c)
	whole.Tokens = tokens
	raw, err := encode(whole)
	if err != nil {
		return nil, err
	}
	encoded := &encodedCatalog{catalog: c, tokens: tokens, raw: raw, digest: digestOf(raw)}
	e.last.Store(encoded)
	return encoded, nil
}
