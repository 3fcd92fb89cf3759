package client

import (
	"context"
	"net/http"
	"strings"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// File is a file for ImportFile.
type File struct {
	// Name tells the format, and is the id of a document that has none. It may be a path.
	Name string
	Data []byte
	// Owner is the default for documents that name no owner.
	Owner *wire.Owner
	// IDPrefix is put in front of every id.
	IDPrefix string
	// IDField, TitleField and TextFields name the fields of records. If they are empty, common names are tried.
	IDField, TitleField string
	TextFields          []string
	// VectorField names the field with the vector, and OwnerField that with the owner's id, as "TYPE/FIELD", or "FIELD"
	// for the type "user".
	VectorField, OwnerField string
	// Sync deletes the documents of an earlier file with this name that this one doesn't have.
	Sync bool
	// Dates ("day-first", "month-first") and Decimals ("point", "comma") say how a table's ambiguous values, such as
	// 01/02/2024 and 1,234, are read. "text" keeps them as they are.
	Dates, Decimals string
}

// ImportFile has a node parse a file and store its documents. Some of them may be refused without an error: check the
// result's Failed. A file that is slow to parse or store needs a longer Options.AttemptTimeout, of up to a minute.
func (c *Client) ImportFile(
	ctx context.Context, coll string, f File, opts ...WriteOption,
) (*wire.FileResult, Meta, error) {
	query := Filter{Owner: f.Owner}.values()
	for name, value := range map[string]string{
		wire.ParamName: f.Name, wire.ParamIDPrefix: f.IDPrefix, wire.ParamIDField: f.IDField,
		wire.ParamTitleField: f.TitleField, wire.ParamTextFields: strings.Join(f.TextFields, ","),
		wire.ParamDates: f.Dates, wire.ParamDecimals: f.Decimals,
		wire.ParamVectorField: f.VectorField, wire.ParamOwnerField: f.OwnerField,
	} {
		if value != "" {
			query.Set(name, value)
		}
	}
	if f.Sync {
		query.Set(wire.ParamSync, "true")
	}
	r := &request{
		method: http.MethodPost, path: path("collections", coll, "files"), query: query, keyed: true,
		body: f.Data, contentType: wire.TypeFile,
	}
	return send[wire.FileResult](ctx, c, r, nil, opts)
}
