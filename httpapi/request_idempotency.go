package httpapi

import (
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"net/http"
	"path"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// checkKey parses the Idempotency-Key.
func (x *exchange) checkKey() error {
	values := x.g.Request.Header[http.CanonicalHeaderKey(wire.HeaderIdempotencyKey)]
	takesKey := x.route.Kind == byProposal || x.route.Kind == bySteps
	if len(values) == 0 || !takesKey {
		return nil
	}
	x.key = values[0]
	wellFormed := x.key != "" && len(x.key) <= maxKeyBytes && visible(x.key)
	if len(values) > 1 || !wellFormed {
		return apierr.Param(wire.HeaderIdempotencyKey, "must have 1 to %d visible ASCII characters", maxKeyBytes)
	}
	return nil
}

// idempotency returns what the state machine needs to apply the request once; nil
// without a key. A request of several steps can't be replayed as one.
func (c *call) idempotency() *command.Idempotency {
	if c.key == "" || c.route.Kind != byProposal {
		return nil
	}
	return &command.Idempotency{Key: c.scopedKey(), RequestHash: c.requestHash(), RequestId: c.requestID}
}

// scopedKey returns the request's key as it is stored. Each token has its own namespace of keys, so that no client gets
// the response to another client's request.
func (c *call) scopedKey() string {
	if c.who.name == "" {
		return c.key
	}
	return c.who.name + "/" + c.key
}

// requestHash distinguishes a retry from a different request under the same key. The hash is stored with the key, so
// its computation must never change. A body form has the hash of its query form.
func (c *call) requestHash() []byte {
	r := c.g.Request
	method := r.Method
	target := r.URL.EscapedPath()
	query := r.URL.Query()
	media := c.mediaType()
	if form := c.route.BodyForm; form != nil {
		method = form.method
		target = path.Join(path.Dir(target), form.segment)
		query = maps.Clone(c.params) // with the ids and the filter of the body
		if len(c.body) == 0 {        // the query form has no body then, and so no Content-Type
			media = ""
		}
	}
	query.Del(wire.ParamTimeout) // these don't change what is written
	query.Del(wire.ParamRedirect)
	query.Del(wire.ParamWait)
	// The hashes that are stored with keys leave out force_owner. If the parameter affects an upload's
	// result, upload.stepKey in package write adds it to the hash.
	query.Del(wire.ParamForceOwner)
	h := sha256.New()
	for _, part := range []string{
		method, target, query.Encode(),
		r.Header.Get("If-Match"), r.Header.Get("If-None-Match"), media,
	} {
		// With the length before each part, different requests never hash the same bytes.
		h.Write(binary.BigEndian.AppendUint64(nil, uint64(len(part))))
		h.Write([]byte(part))
	}
	h.Write(c.body)
	return h.Sum(nil)
}
