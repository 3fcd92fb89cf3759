package httpapi

import (
	"cmp"
	"strings"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/query"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// ownerParams name the owner of the document in a path.
var ownerParams = []string{wire.ParamOwnerType, wire.ParamOwnerID}

// namesDocument reports whether the path has a collection and the id of a document.
func (r *route) namesDocument() bool { return strings.Contains(r.Path, "/:collection/docs/:id") }

// checkDocumentOwner parses the owner of the document in the path.
func (x *exchange) checkDocumentOwner() (err error) {
	if x.route.namesDocument() {
		x.documentOwner, err = x.owner()
	}
	return err
}

// renderIDs returns a collection's setting ids.
func renderIDs(perOwner bool) string {
	if perOwner {
		return wire.IDsPerOwner
	}
	return wire.IDsGlobal
}

// exportStart returns the key after which an export begins, or "". owner is the owner whose documents are exported.
func (c *call) exportStart(owner snippet.Owner) (key snippet.Key, err error) {
	after, err := c.ownerIn(wire.ParamAfterOwnerType, wire.ParamAfterOwnerID)
	if err != nil {
		return "", err
	}
	if !c.params.Has(wire.ParamAfter) {
		if !after.IsZero() {
			return "", apierr.Param(wire.ParamAfterOwnerType,
				"needs %s, the id of that owner's document", wire.ParamAfter)
		}
		return "", nil
	}
	id := c.params.Get(wire.ParamAfter)
	if err := snippet.ValidateID(wire.ParamAfter, id); err != nil {
		return "", apierr.BadParameter(wire.ParamAfter, err)
	}
	return snippet.KeyOf(id, cmp.Or(after, owner)), nil
}

// lookup says which documents the request means by their ids.
func (c *call) lookup() query.Lookup {
	return query.Lookup{Owner: cmp.Or(c.documentOwner, c.scope), NowMs: c.nowMs()}
}
