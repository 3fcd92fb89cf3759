package admin

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cmd/internal/ctl/bench"
	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/client"
)

func benchSearch(s *cli.Session) *cobra.Command {
	var (
		common           bench.Search
		v                bench.SearchVectors
		owners           []string
		texts, questions string
		alphas           []float64
		read             cli.ReadFlags
	)
	cmd := &cobra.Command{
		Use:   "search",
		Short: "Measure latency and quality of searches",
		Long: `Writes clustered vectors and searches them, by owner and across all, comparing the
results with a full scan. Then it deletes and updates some documents and measures again.
With --texts it writes and searches the lines of a file instead.

With --questions it writes nothing, and measures how well each search mode ranks the right
document of an existing --collection. The file has one query per line; it needs no vectors
if the collection has an embedder:

  {"text": "how do leaders change", "vector": [0.1, …], "id": "raft"}

MRR is the mean of 1/rank. Fails if a search fails or returns a wrong answer.`,
	}
	env := benchFlags(s, cmd, &common.Target)
	f := cmd.Flags()
	f.StringSliceVar(&owners, "owners", []string{"100x1000", "1x10000"},
		"owners and vectors per owner, as OWNERSxVECTORS")
	f.IntVar(&v.Dimension, "dim", 1024, "dimensions of a vector")
	f.IntVar(&v.Snippets, "snippets", 10, "snippets per document")
	f.Float64Var(&v.Changes, "changes", 0.3,
		"share of documents to delete, and to update, before a second measurement; 0: none")
	f.BoolVar(&v.Approximate, "approximate", false, "allow searches of all vectors to be approximate")
	f.StringVar(&texts, "texts", "", "measure keyword search on the lines of this file")
	f.StringVar(&questions, "questions", "", "measure ranking quality with the queries in this file")
	f.Float64SliceVar(&alphas, "alpha", []float64{0.5},
		"weights of the vector in hybrid searches, with --questions; one row per number")
	f.IntVar(&common.Writers, "writers", 4, "concurrent imports")
	f.IntSliceVar(&common.Clients, "clients", []int{1}, "concurrent clients; one run per number")
	f.DurationVar(&common.Duration, "duration", 5*time.Second, "length of each measurement")
	read.Add(cmd, client.LevelSession)
	cmd.MarkFlagsMutuallyExclusive("texts", "questions")

	load := func() (run func(context.Context, *bench.Env) (*bench.SearchResult, error), err error) {
		switch {
		case questions != "" && common.Collection == "":
			return nil, cli.Usagef("--questions needs a --collection")
		case questions != "":
			list, err := readQuestions(s, questions)
			return bench.SearchQuestions{Search: common, Alphas: alphas, Questions: list}.Run, err
		case texts != "":
			lines, err := inputLines(s, texts)
			return bench.SearchTexts{Search: common, Texts: lines}.Run, err
		case !(v.Changes >= 0 && v.Changes <= 0.5):
			return nil, cli.Usagef("--changes must be from 0 to 0.5")
		}
		v.Search = common
		v.Owners, err = ownerGroups(owners)
		return v.Run, err
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		common.Consistency = read.Level()
		workers := append(common.Clients, common.Writers)
		err = errors.Join(checkWorkers(workers...), above0(cmd, "duration", "dim", "snippets"))
		if err != nil {
			return err
		}
		run, err := load()
		if err != nil {
			return err
		}
		results, err := sweep(cmd.Context(), []int{1}, func(int) (*bench.SearchResult, error) {
			return run(cmd.Context(), env)
		})
		if len(results) == 0 {
			return err
		}
		return errors.Join(printSearch(s.Printer, results[0]), err)
	}
	return cmd
}

// ownerGroups parses "100x1000": 100 owners with 1,000 vectors each.
func ownerGroups(list []string) ([]bench.OwnerGroup, error) {
	const most = 10_000_000
	var groups []bench.OwnerGroup
	for _, text := range list {
		var g bench.OwnerGroup
		if n, err := fmt.Sscanf(text+" ", "%dx%d ", &g.Owners, &g.Vectors); n < 2 || err != nil ||
			min(g.Owners, g.Vectors) < 1 || max(g.Owners, g.Vectors) > most {
			return nil, cli.Usagef("--owners must be like 100x1000 (100 owners of 1000 vectors each), not %q", text)
		}
		groups = append(groups, g)
	}
	if len(groups) == 0 {
		return nil, cli.Usagef("--owners is empty")
	}
	return groups, nil
}

// inputLines returns the lines of a file that aren't empty.
func inputLines(s *cli.Session, name string) ([]string, error) {
	raw, err := s.Input(name)
	if err != nil {
		return nil, err
	}
	var lines []string
	for line := range strings.Lines(string(raw)) {
		line = strings.TrimSpace(line)
		if line != "" {
			lines = append(lines, line)
		}
	}
	if len(lines) == 0 {
		return nil, fmt.Errorf("%s is empty", name)
	}
	return lines, nil
}

func readQuestions(s *cli.Session, name string) ([]bench.Question, error) {
	lines, err := inputLines(s, name)
	list := make([]bench.Question, len(lines))
	for i, line := range lines {
		q := &list[i]
		if err := remote.StrictJSON([]byte(line), q); err != nil {
			return nil, fmt.Errorf("%s: question %d: %w", name, i+1, err)
		}
		switch {
		case q.Text == "" || q.ID == "":
			return nil, fmt.Errorf(`%s: question %d needs a "text", and the "id" of the document that answers it`, name, i+1)
		case q.HasVector() != list[0].HasVector():
			return nil, fmt.Errorf("%s: either all questions have a vector or none; question %d differs from the first",
				name, i+1)
		}
	}
	return list, err
}

func printSearch(p *display.Printer, r *bench.SearchResult) error {
	t := display.NewTable("AFTER", "SEARCH", ">SNIPPETS", ">CLIENTS", ">PER SECOND", ">P50", ">P99", ">MAX", ">CPU",
		">RECALL", "EXACT", ">FAILED")
	for _, s := range r.Searches {
		recall := "-"
		if s.Recall != nil {
			recall = fmt.Sprintf("%.3f", *s.Recall)
		}
		t.Add(s.After, s.What, s.Snippets, s.Clients, display.Rate(s.PerSecond), ms(s.P50), ms(s.P99), ms(s.Max),
			ms(s.CPU/1000), recall, s.Exact, s.Failed)
	}
	if len(r.Rankings) > 0 {
		t = display.NewTable("MODE", "FUSION", ">ALPHA", ">MRR@10", ">FIRST", ">RECALL@10", ">P50", ">P99", ">FAILED")
	}
	for _, w := range r.Rankings {
		alpha := ""
		if w.Alpha != nil {
			alpha = fmt.Sprint(*w.Alpha)
		}
		t.Add(w.Mode, w.Fusion, alpha, fmt.Sprintf("%.3f", w.MRR), fmt.Sprintf("%.3f", w.First),
			fmt.Sprintf("%.3f", w.Found), ms(w.P50), ms(w.P99), w.Failed)
	}
	var notes []string
	for _, w := range r.Writes {
		notes = append(notes, fmt.Sprintf("%s: %d snippets in %.1f s, %.0f/s, %.0f µs of CPU time each",
			w.What, w.Snippets, w.Seconds, w.PerSecond, w.CPU))
	}
	err := printResult(p, r, t, append(notes, failureNotes(r.Failures)...))
	if len(r.Errors) > 0 {
		err = errors.Join(err, fmt.Errorf("searches failed or had wrong answers: %v", r.Errors))
	}
	return err
}
