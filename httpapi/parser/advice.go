package parser

import "strings"

// forAPI rewrites the importer's advice, which names flags of snipctl, for a client of the HTTP API. Where the API has
// no such parameter, the advice is to change the file.
var forAPI = strings.NewReplacer(
	"name its encoding with --encoding", "save it as UTF-8",
	"name the file's encoding with --encoding", "save it as UTF-8",
	"rename it, or name its format with --kind", "send it with a name that has the right extension",
	"say --kind text", "send it with a name that ends in .txt",
	"say --dates ", "write dates as 2024-01-31, or send dates=",
	"say --decimals ", "write numbers as 1234.5, or send decimals=",
	"say --text ", "send text_fields=",
	"--dates ", "dates=",
	"--decimals ", "decimals=",
	"--prefix NAME", "id_prefix",
	" --text", " text_fields",
	" --title", " title_field",
	" --id", " id_field",
)
