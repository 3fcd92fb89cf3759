package doctor

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

const (
	// MaxTokens is fsm.MaxTokens, which snipctl can't import without RocksDB. A test keeps them equal.
	MaxTokens = 10_000
	// limitWarn is the share of a limit from which the doctor warns.
	limitWarn = 0.8
	// exactScansWarn is the share of a node's time for one collection's exact scans from which the doctor warns.
	exactScansWarn = 0.25
	// maxNamed is how many collections get a finding each for one problem. More collections share one finding.
	maxNamed = 3
)

// Collections warns if the collections are near their limit, and of each change of model that waits for an operator's
// confirmation. It also lists the collections for which the nodes suggest approximate search. These get the verdict OK,
// because exact search is a valid choice.
func Collections(all []wire.Collection) []Check {
	var waiting, exact perCollection
	for i := range all {
		c := &all[i]
		if e := c.Embedding; e != nil && e.Change != nil && e.Change.NeedsConfirmation {
			waiting.add(c.Name, Check{Name: "model change", Where: "collection " + c.Name, Verdict: Warn,
				Found:  fmt.Sprintf("the switch waits, because the new model has refused %d texts", e.Change.Refused),
				Advice: confirmAdvice(c.Name)})
		}
		if c.SuggestApproximate {
			exact.add(c.Name, Check{Name: "exact search", Where: "collection " + c.Name, Verdict: OK,
				Found: fmt.Sprintf("%d vectors", c.Embedded), Advice: ApproximateAdvice(c.Name)})
		}
	}
	return slices.Concat(
		nearLimit("collections", len(all), snippet.MaxCollections,
			"Delete unused collections. Give each user or folder an owner instead of a collection."),
		waiting.summarize("cluster", "the switch waits, because the new model has refused texts",
			confirmAdvice("NAME")+listedWith("needs_confirmation")),
		exact.summarize("cluster", "there are many vectors",
			ApproximateAdvice("NAME")+listedWith("suggest_approximate")),
	)
}

// exactScans warns of the collections whose exact searches take much of a node's time.
func exactScans(node string, values map[string]float64) []Check {
	const metric = "snipdb_storage_vector_exact_scan_ratio"
	var busy perCollection
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if !strings.HasPrefix(name, metric+"{") || values[name] < exactScansWarn {
			continue
		}
		_, collection, _ := strings.Cut(name, `collection="`)
		collection, _, _ = strings.Cut(collection, `"`)
		found := fmt.Sprintf("exact searches of the collection %s have taken %.0f %% of the last minute",
			collection, 100*min(values[name], 1))
		busy.add(collection, NewCheck("exact search", node, Warn, found, ApproximateAdvice(collection)))
	}
	return busy.summarize(node, "exact searches take much time", ApproximateAdvice("NAME")+labeledIn(metric))
}

// listedWith is a sentence for the advice of a summary. It says how to find all collections that have a field set.
func listedWith(field string) string {
	return " `snipctl collection list -o json` shows all these collections with `" + field + "`."
}

// labeledIn is listedWith for the collections for which a metric isn't zero.
func labeledIn(metric string) string {
	return " The node's `/metrics` show all these collections with `" + metric + "` above 0."
}

// Tokens warns if the tokens are near their limit.
func Tokens(count int) []Check {
	return nearLimit("tokens", count, MaxTokens,
		"Revoke the tokens that have expired, because they count too. `snipctl token list` shows them.")
}

func nearLimit(name string, count, limit int, advice string) []Check {
	if float64(count) < limitWarn*float64(limit) {
		return nil
	}
	found := fmt.Sprintf("%d of at most %d; at the limit, new ones are refused", count, limit)
	return []Check{NewCheck(name, "cluster", Warn, found, advice)}
}

// perCollection has the findings of one problem, one for each collection that has it.
type perCollection struct {
	names  []string
	checks []Check
}

func (p *perCollection) add(collection string, c Check) {
	p.names = append(p.names, collection)
	p.checks = append(p.checks, c)
}

// summarize returns the findings if they are few. Otherwise it returns one for all, made of its arguments. That
// names only some collections, so the advice must say how to list the rest.
func (p *perCollection) summarize(where, problem, advice string) []Check {
	if len(p.checks) <= maxNamed {
		return p.checks
	}
	examples := strings.Join(p.names[:maxNamed], ", ")
	found := fmt.Sprintf("in %d collections, such as %s, %s", len(p.names), examples, problem)
	return []Check{{Name: p.checks[0].Name, Where: where, Verdict: p.checks[0].Verdict, Found: found, Advice: advice}}
}

func confirmAdvice(collection string) string {
	return "Run `snipctl collection reembed " + collection + "` with `--confirm` or `--cancel`."
}

// ApproximateAdvice says what a collection gains by the setting approximate, and how to set it.
func ApproximateAdvice(collection string) string {
	return "Searches of many vectors are several times faster if they may miss about 1 % of the nearest ones, and " +
		"the nodes have memory for an index: `snipctl collection update " + collection + " --approximate`."
}
