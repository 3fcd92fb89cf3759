package content

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"html"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/cmd/internal/ctl/period"
	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// shownText is how many characters of a hit the table shows, about two lines of a terminal.
const shownText = 160

func searchCommand(s *cli.Session) *cobra.Command {
	var (
		read            cli.ReadFlags
		in              wire.SearchInput
		vectorFile      string
		filter          jsonFlag
		owners          repeatableOwnerFlag
		limit           int
		leastSimilarity float64
		ranking         rankingFlags
		like            exampleFlags
	)
	cmd := &cobra.Command{
		Use:   "search COLLECTION [TEXT...]",
		Short: "Search snippets by keyword, by vector, or both",
		Long: `Searches by the words of TEXT, by the vector in --vector-file, or by both. If the
collection has an embedder, TEXT also searches by meaning.

  snipctl search notes raft log                    # any word; more words rank higher
  snipctl search notes '+raft -paxos "log index"'  # required, excluded, a phrase
  snipctl search notes 'repl*'                     # a prefix
  snipctl search notes --syntax plain 'rm -rf'     # no operators
  snipctl search notes --like raft.md              # what is similar to a document
  snipctl search notes raft --explain              # why each hit has its place
  snipctl search notes holiday --around 2026-03    # prefer what was created then
  snipctl search chats 'What did we decide yesterday?' --now "$(date -Iseconds)"

At a terminal, each hit has its document, its line, page or slide, its headings, and the
passage with the words found. NO_COLOR=1 turns the colours off. In a pipe, and with -o table,
each hit is a row of a table, whose SCORE only orders the hits of one search.

The relevance goes from 0 to 1, and means the same in every search. Below 0.5 a hit is weak:
it may be unrelated, or the answer in other words.`,
	}
	f := cmd.Flags()
	f.StringVar(&vectorFile, "vector-file", "",
		"file with the vector to search for, as a JSON array or little-endian float32; - for standard input")
	f.Var(&owners, "owner", "only snippets of this owner, as TYPE/ID; repeatable")
	addOwners(cmd)
	f.Var(&filter, "filter", `metadata filter, such as '{"lang":"en","year":{"$gte":2020}}'`)
	f.Var(timeFlag{&in.CreatedSince}, "created-since",
		"only documents created at or after this time, such as 2026-01-31T12:00:00Z")
	f.Var(timeFlag{&in.CreatedBefore}, "created-before", "only documents created before this time")
	f.Var(timeFlag{&in.UpdatedSince}, "updated-since", "only documents changed at or after this time")
	f.Var(timeFlag{&in.UpdatedBefore}, "updated-before", "only documents changed before this time")
	f.StringVar(&in.Mode, "mode", "", "text, vector or hybrid (default: depends on the input)")
	f.StringVar(&in.Syntax, "syntax", "operators", `operators, or plain to take +, -, * and " as ordinary text`)
	f.IntVar(&limit, "limit", 10, "number of hits")
	f.IntVar(&in.Offset, "offset", 0, "skip this many hits")
	f.StringVar(&in.GroupBy, "group-by", "", "set to \"document\" for at most one hit per document")
	f.IntVar(&in.Neighbors, "neighbors", 0, "also show this many snippets before and after each hit, up to 10")
	f.BoolVar(&in.Exact, "exact", false, "compare all vectors, even if the collection allows approximate searches")
	f.Float64Var(&leastSimilarity, "min-similarity", 0, "drop hits with a lower vector similarity")
	f.BoolVar(&in.Explain, "explain", false, "show how each hit came by its score")
	like.add(f)
	addPartialFlag(cmd, &in.Partial)
	ranking.add(f, &in)
	read.Add(cmd, client.LevelLinearizable)
	cmd.RunE = s.Run(func(ctx context.Context, cl *client.Client, args []string) error {
		opts := read.Options()
		in.Text = strings.Join(args[1:], " ")
		if err := like.apply(f, &in); err != nil {
			return err
		}
		if hasQuery := in.Text != "" || vectorFile != ""; hasQuery == (in.Like != nil) {
			return cli.Usagef("give a text, --vector-file, or both; or else --like")
		}
		if vectorFile != "" {
			var err error
			if in.Vector, err = vectorInput(s, vectorFile); err != nil {
				return err
			}
		}
		listed, err := ownersOf(cmd)
		if err != nil {
			return err
		}
		if named := append(listed, owners.OwnerFlag...); named != nil {
			in.Owners = client.Only(named)
		}
		in.Filter = json.RawMessage(filter)
		in.MinSimilarity = ifGiven(f, "min-similarity", leastSimilarity)
		if err := ranking.apply(f, &in); err != nil {
			return err
		}
		in.Limit = &limit
		in.Highlight = in.Text != "" || in.Like != nil
		s.ExplainsWarnings = true
		found, meta, err := cl.Search(ctx, args[0], in, opts...)
		if err != nil {
			return err
		}
		warnOfMissingShards(s.Printer, found.MissingShards)
		if s.Output == "json" {
			return s.PrintJSON(found)
		}
		switch {
		case len(found.Hits) == 0:
			fmt.Fprintln(s.Stderr, "no hits")
		case display.IsTerminal(s.Stdout) && !cmd.Flags().Changed("output"):
			page := hitPage{columns: display.TerminalWidth(s.Stdout), colors: s.Colors()}
			page.owners = len(in.Owners.Items()) != 1
			err = page.render(s.Stdout, found.Hits)
		default:
			err = hitTable(s.Printer, found.Hits, needsOwners(ctx, cl, args[0], &in, found, opts))
		}
		if err != nil {
			return err
		}
		printSearchNotes(s.Printer, found, in.Now)
		var reasons []string
		switch {
		case len(found.MissingShards) > 0: // the requests below would wait for those shards
		case len(found.Hits) == 0:
			reasons = whyNoHits(ctx, cl, args[0], &in, found, opts)
		case !byMeaning(found.Hits) && found.Warning == "" && found.Unembedded == 0:
			reasons = whyWordsOnly(ctx, cl, args[0], &in, opts)
		}
		if len(reasons) == 0 && meta.Warning != "" { // a token for one owner can't read the settings
			reasons = []string{display.Clean(meta.Warning)}
		}
		for _, reason := range reasons {
			fmt.Fprintln(s.Stderr, reason)
		}
		return nil
	})
	return cmd
}

// exampleFlags are the flags of a search by example.
type exampleFlags struct {
	id    string
	owner cli.OwnerFlag
	index int
}

func (e *exampleFlags) add(f *pflag.FlagSet) {
	f.StringVar(&e.id, "like", "", "search for what is similar to the document with this id, and leave it out")
	f.Var(&e.owner, "like-owner", "with --like: that document's owner (default: it must be the search's --owner)")
	f.IntVar(&e.index, "like-index", 0, "with --like: take only this snippet as the example")
}

func (e *exampleFlags) apply(f *pflag.FlagSet, in *wire.SearchInput) error {
	if !f.Changed("like") {
		if f.Changed("like-owner") || f.Changed("like-index") {
			return cli.Usagef("--like-owner and --like-index need --like")
		}
		return nil
	}
	in.Like = &wire.Example{ID: e.id, Owner: e.owner.One()}
	in.Like.Index = ifGiven(f, "like-index", e.index)
	return nil
}

// rankingFlags are the flags of search that change which hits come first.
type rankingFlags struct {
	alpha         float64
	rerank, typos bool
	understand    bool
	around, now   string
}

func (r *rankingFlags) add(f *pflag.FlagSet, in *wire.SearchInput) {
	f.Float64Var(&in.MinRelevance, "min-relevance", 0, "drop hits with a lower relevance, from 0 to 1")
	f.Float64Var(&r.alpha, "alpha", 0, "weight of the vector in a hybrid search, from 0 to 1 (default: the collection's)")
	f.BoolVar(&r.rerank, "rerank", false, "rerank the best hits; --rerank=false for never (default: the collection's)")
	f.BoolVar(&r.typos, "typos", true, "correct words that the texts don't have; --typos=false for never")
	f.BoolVar(&r.understand, "understand", true,
		"prefer the speaker and the period that the text names; --understand=false for never")
	f.StringVar(&in.Recency, "recency", "", "prefer new documents, with a half-life such as 30d")
	f.StringVar(&r.around, "around", "",
		"prefer documents created in this period, such as 2026-03, 2026-03-14 or 2026-03-01..2026-03-15")
	f.StringVar(&r.now, "now", "",
		"the user's time with its offset, such as 2026-01-31T18:00:00-08:00; dates and --around are then the user's days")
}

// apply sets the fields of the flags that were given. The others stay absent, so the collection's settings hold.
func (r *rankingFlags) apply(f *pflag.FlagSet, in *wire.SearchInput) error {
	in.Alpha = ifGiven(f, "alpha", r.alpha)
	in.Rerank = ifGiven(f, "rerank", r.rerank)
	in.Typos = ifGiven(f, "typos", r.typos)
	in.Understand = ifGiven(f, "understand", r.understand)
	now := time.Now()
	parseAround := period.Parse
	if f.Changed("now") {
		var err error
		// With time.Parse, an offset that this machine has too would bring along its rules for summer time.
		in.Now, err = time.ParseInLocation(time.RFC3339, r.now, time.UTC)
		if err != nil {
			return cli.Usagef("--now is %.80q; write a time with the user's offset, such as 2026-01-31T18:00:00-08:00",
				r.now)
		}
		now = in.Now
		parseAround = period.ParseLocal
	}
	if r.around == "" {
		return nil
	}
	p, err := parseAround(r.around, now)
	if err != nil {
		return cli.Usagef("--around %v", err)
	}
	in.Around = p.Around()
	return nil
}

// timeFlag sets an optional time.
type timeFlag struct{ value **wire.Time }

func (f timeFlag) Set(text string) error {
	t, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return errors.New("must be a time such as 2026-01-31T12:00:00Z")
	}
	*f.value = &wire.Time{Time: t}
	return nil
}

func (f timeFlag) String() string {
	if *f.value == nil {
		return ""
	}
	return (*f.value).Format(time.RFC3339Nano)
}

func (timeFlag) Type() string { return "time" }

// whyNoHits returns likely reasons why a search found nothing. The search itself has succeeded, so errors of these
// extra requests are ignored.
func whyNoHits(
	ctx context.Context, cl *client.Client, collection string, in *wire.SearchInput, found *wire.SearchResult,
	opts []client.ReadOption,
) (reasons []string) {
	if len(in.Filter) > 0 && len(in.Owners.Items()) < 2 && found.Warning == "" {
		query := client.ListQuery{Match: string(in.Filter), Limit: 1}
		if len(in.Owners.Items()) == 1 {
			query.Owner = &in.Owners.Items()[0]
		}
		if page, _, err := cl.ListDocuments(ctx, collection, query, opts...); err == nil && len(page.Items) == 0 {
			return []string{"the filter matches no document"}
		}
	}
	if in.MinRelevance > 0 {
		reasons = append(reasons, fmt.Sprintf("--min-relevance drops hits below %v", in.MinRelevance))
	}
	return append(reasons, whyWordsOnly(ctx, cl, collection, in, opts)...)
}

// byMeaning reports whether any hit has a vector similarity.
func byMeaning(hits []wire.Hit) bool {
	return slices.ContainsFunc(hits, func(hit wire.Hit) bool { return hit.Similarity != nil })
}

// whyWordsOnly returns the reasons why a text query was matched by keyword only.
func whyWordsOnly(
	ctx context.Context, cl *client.Client, collection string, in *wire.SearchInput, opts []client.ReadOption,
) (reasons []string) {
	if in.Mode == "text" {
		return nil
	}
	c, _, err := cl.GetCollection(ctx, collection, opts...)
	switch {
	case err != nil:
	case c.Snippets == 0:
		reasons = append(reasons, "the collection is empty")
	case len(in.Vector) == 0 && c.Embedder == "" && c.Embedded > 0:
		reasons = append(reasons, fmt.Sprintf(
			"the collection has no embedder, so only the words were searched, not their meaning\n"+
				"if the nodes' --model is the one that has made its vectors, run: "+
				"snipctl collection update %[1]s --embedder local\n"+
				"otherwise, to delete the vectors and embed all %[2]d snippets again: "+
				"snipctl collection reembed %[1]s --embedder local", collection, c.Snippets))
	case len(in.Vector) == 0 && c.Embedder == "":
		reasons = append(reasons, "the collection has no embedder, so only the words were searched, not their meaning\n"+
			"to search by meaning, start the nodes with --model, and run: snipctl collection update "+collection+
			" --embedder local")
	case c.Embedded == 0:
		reasons = append(reasons, "the collection has no vectors yet")
	}
	return reasons
}

// vectorInput reads a vector from a file. Input without control characters must be JSON,
// because the bytes of float32 values practically always have some.
func vectorInput(s *cli.Session, name string) (wire.Floats, error) {
	raw, err := s.Input(name)
	if err != nil {
		return nil, err
	}
	var v wire.Floats
	if bytes.IndexFunc(raw,
		func(r rune) bool { return r < ' ' && r != '\n' && r != '\r' && r != '\t' || r >= 0x7f }) < 0 {
		if err := json.Unmarshal(raw, &v); err != nil {
			return nil, fmt.Errorf("%s is not a JSON vector such as [0.1, -0.2]: %w", name, err)
		}
	} else {
		if len(raw)%4 != 0 {
			return nil, fmt.Errorf("%s is not a vector: its %d bytes are not a multiple of 4", name, len(raw))
		}
		v = make(wire.Floats, len(raw)/4)
		for i := range v {
			v[i] = math.Float32frombits(binary.LittleEndian.Uint32(raw[4*i:]))
		}
	}
	if len(v) == 0 {
		return nil, fmt.Errorf("%s has an empty vector", name)
	}
	return v, nil
}

// needsOwners reports whether the ids of the hits don't tell the user which documents they are.
func needsOwners(
	ctx context.Context, cl *client.Client, collection string, in *wire.SearchInput, found *wire.SearchResult,
	opts []client.ReadOption,
) bool {
	hasOwner := func(hit wire.Hit) bool { return hit.Owner != nil }
	if len(in.Owners.Items()) == 1 || !slices.ContainsFunc(found.Hits, hasOwner) {
		return false
	}
	if len(found.MissingShards) > 0 { // the collection's settings can't be read
		return true
	}
	perOwner, err := remote.HasIDsPerOwner(ctx, cl, collection, opts...)
	return perOwner || err != nil
}

func hitTable(p *display.Printer, hits []wire.Hit, withOwners bool) error {
	t := display.NewTable(">SCORE", "DOCUMENT", ">INDEX", ">RELEVANCE", "TEXT")
	const ownerColumn = 2
	if withOwners {
		t.Header = slices.Insert(t.Header, ownerColumn, "OWNER")
	}
	bold := display.IsTerminal(p.Stdout) && p.Colors()
	for _, hit := range hits {
		text := hitText(&hit, bold)
		addRow := func(score string, index int, relevance string, text display.Styled) {
			row := []any{score, display.Whole(hit.ID), index, relevance, text}
			if withOwners {
				row = slices.Insert(row, ownerColumn, any(display.Whole(display.OrDash(display.Owner(hit.Owner)))))
			}
			t.Add(row...)
		}
		for _, neighbor := range hit.Before {
			addRow("-", neighbor.Index, "-", textBeginning(neighbor.Content))
		}
		addRow(fmt.Sprintf("%.4f", hit.Score), hit.Index, fmt.Sprintf("%.2f", hit.Relevance), text)
		for _, reason := range explanationRows(hit.Explain) {
			addRow("-", hit.Index, "-", display.Styled(reason))
		}
		for _, neighbor := range hit.After {
			addRow("-", neighbor.Index, "-", textBeginning(neighbor.Content))
		}
	}
	return t.Render(p.Stdout)
}

// printSearchNotes says what the search has made of the query, and what it may have missed.
func printSearchNotes(p *display.Printer, found *wire.SearchResult, userTime time.Time) {
	var signed []string
	if len(found.Required) > 0 {
		signed = append(signed, "required "+quoteAll(found.Required))
	}
	if len(found.Excluded) > 0 {
		signed = append(signed, "excluded "+quoteAll(found.Excluded))
	}
	if signed != nil {
		fmt.Fprintf(p.Stderr, "%s; --syntax plain searches without operators\n", strings.Join(signed, " and "))
	}
	for _, c := range found.Corrections {
		fmt.Fprintf(p.Stderr, "searched for %q instead of %q; --typos=false searches as typed\n", c.To, c.From)
	}
	if found.Understood != nil {
		understood := period.Describe(found.Understood, userTime)
		fmt.Fprintf(p.Stderr, "understood %s; --understand=false searches without\n", understood)
	}
	if found.Warning != "" {
		fmt.Fprintln(p.Stderr, "warning:", found.Warning)
	}
	if found.Unembedded > 0 {
		fmt.Fprintf(p.Stderr, "%d snippets have no vector yet, so searches by meaning miss them\n", found.Unembedded)
	}
	if !found.Exact && len(found.MissingShards) == 0 {
		fmt.Fprintln(p.Stderr, "the search was approximate: better hits may be missing; --exact misses none")
	}
}

func quoteAll(words []string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = strconv.Quote(word)
	}
	return strings.Join(quoted, ", ")
}

// textBeginning returns as much of a text as the table shows.
func textBeginning(content string) display.Styled {
	return display.Styled(display.Clean(display.Clip(display.OneSpace(content), shownText)))
}

// hitText returns what the table shows of a hit: the highlighted passages, or the beginning of
// the text. Highlights are HTML with the words in <em>.
func hitText(hit *wire.Hit, bold bool) display.Styled {
	if len(hit.Highlights) == 0 {
		return textBeginning(hit.Content)
	}
	passages := strings.ReplaceAll(display.OneSpace(strings.Join(hit.Highlights, " ")), " … … ", " … ")
	var b strings.Builder
	left := shownText
	for i, part := range strings.Split(passages, "<em>") {
		word, rest, closed := strings.Cut(part, "</em>")
		if i == 0 || !closed {
			word, rest = "", part
		}
		for _, piece := range []struct {
			text string
			bold bool
		}{{word, bold}, {rest, false}} {
			// Unescape first, so that clean sees the actual characters.
			text := display.Clean(html.UnescapeString(piece.text))
			if text == "" || left == 0 {
				continue
			}
			text = display.Clip(text, left)
			left -= len([]rune(text))
			if piece.bold {
				text = "\x1b[1m" + text + "\x1b[0m"
			}
			b.WriteString(text)
		}
	}
	return display.Styled(b.String())
}
