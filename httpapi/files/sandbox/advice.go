package sandbox

import (
	"regexp"
	"strings"
)

// forAPI rewrites the importer's advice, which names flags of snipctl, for a client of the HTTP API. Where the API has
// no such parameter, the advice is to change the file.
var forAPI = strings.NewReplacer(
	"name its encoding with --encoding", "name its encoding with the parameter encoding",
	"rename it, or name its format with --kind", "send it with a name that has the right extension",
	"say --kind text", "send it with a name that ends in .txt",
	"say --dates ", "write dates as 2024-01-31, or send dates=",
	"say --decimals ", "write numbers as 1234.5, or send decimals=",
	"say --text ", "send text_fields=",
	"--dates ", "dates=",
	"--decimals ", "decimals=",
	"--prefix NAME", "id_prefix",
	`snipctl collection create NAME --embedder ""`, `create it with the embedder ""`,
	"--force-owner needs --owner", "force_owner needs owner_type and owner_id",
	"name the vectors' metric with --metric", "create the collection first, with the embedder \"\" and the metric",
	"add --force-owner", "send force_owner=true",
	"leave out --owner", "upload it for no owner",
	"--exclude ", "", // a node reads no folder, so it never says this
	" --text", " text_fields",
	" --title", " title_field",
	" --vector", " vector_field",
	" --owner-field", " owner_field",
	" --id", " id_field",
)

// tableFlag finds the flags for tables and records, which differ from file to file.
var tableFlag = regexp.MustCompile(` --(text|title|id|vector|dates|decimals)\b`)

// parameterIn returns the parameter for tables that a message of the importer advises, or "".
func parameterIn(message string) string {
	flags := tableFlag.FindAllString(message, -1) // the advice comes last, after any quoted text of the file
	if flags == nil {
		return ""
	}
	return strings.Trim(forAPI.Replace(flags[len(flags)-1]+" "), " =")
}

// advise rewrites a message of the importer with forAPI. The clients take the parameters for tables only for a single
// file, so the message for a file of a folder also says how to pass them.
func advise(message string, inFolder bool) string {
	if inFolder && tableFlag.MatchString(message) {
		message += ". A folder has no such option: send this file by itself with put_file or putFile, " +
			"or use snipctl import"
	}
	return forAPI.Replace(message)
}
