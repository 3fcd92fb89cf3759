package httpapi

import (
	"strings"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// partialView is a View of several shards, whose Documents can leave out those that are unavailable.
type partialView interface {
	AllowPartial()
	MissingShards() []string
}

// allowPartial lets a listing or an export go on without unavailable shards, if the client has asked for that.
func (c *call) allowPartial(v View) {
	if p, ok := v.(partialView); ok && c.flag(wire.ParamPartial) {
		p.AllowPartial()
	}
}

// reportMissingShards returns the shards that the view has left out, and names them in the response's header.
func (c *call) reportMissingShards(v View) (missing []string) {
	if p, ok := v.(partialView); ok {
		missing = p.MissingShards()
	}
	if len(missing) > 0 {
		c.g.Writer.Header().Set(wire.HeaderMissingShards, strings.Join(missing, ","))
	}
	return missing
}
