package admin

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cmd/internal/ctl/bench"
	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/httpapi/client"
)

func benchGrowth(s *cli.Session) *cobra.Command {
	var (
		g    bench.Growth
		read cli.ReadFlags
	)
	cmd := &cobra.Command{
		Use:   "growth",
		Short: "Measure the same calls in a small and a large collection",
		Long: `Fills a collection of each size and measures calls in it. A call should cost more in a larger
collection only if it returns or ranks more: here, searches of all vectors and for common words.
Each document has one vector, and each owner has ten documents.

  snipctl bench growth --sizes 100000,1000000 --restart "systemctl restart snipdb"`,
	}
	env := benchFlags(s, cmd, &g.Target)
	f := cmd.Flags()
	f.IntSliceVar(&g.Sizes, "sizes", []int{10_000, 100_000}, "documents; one collection per number")
	f.IntVar(&g.Dimension, "dim", 384, "dimensions of a vector")
	f.StringVar(&g.Restart, "restart", "", "shell command that restarts all nodes, to measure that as well")
	f.IntVar(&g.Writers, "writers", 4, "concurrent imports")
	f.IntSliceVar(&g.Clients, "clients", []int{1}, "concurrent clients")
	f.DurationVar(&g.Duration, "duration", 3*time.Second, "length of each measurement")
	read.Add(cmd, client.LevelSession)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		g.Consistency = read.Level()
		workers := append(slices.Clone(g.Clients), g.Writers)
		if err := errors.Join(checkWorkers(workers...), above0(cmd, "duration", "dim")); err != nil {
			return err
		}
		if len(g.Sizes) == 0 || slices.Min(g.Sizes) < 100 {
			return cli.Usagef("--sizes must be 100 documents or more")
		}
		if len(g.Clients) > 1 || g.Collection != "" {
			return cli.Usagef("bench growth takes one number of --clients, and makes its own collections")
		}
		result, err := g.Run(cmd.Context(), env)
		if result == nil {
			return err
		}
		return errors.Join(printGrowth(s.Printer, result), err)
	}
	return cmd
}

func printGrowth(p *display.Printer, r *bench.GrowthResult) error {
	header := []string{"CALL"}
	for _, size := range r.Sizes {
		header = append(header, fmt.Sprintf(">P50 AT %d", size), ">CPU")
	}
	t := display.NewTable(append(header, ">CPU GREW")...)
	for _, row := range r.Rows {
		cells := []any{row.What}
		for _, cost := range row.Costs {
			cells = append(cells, ms(cost.P50), ms(cost.CPU/1000))
		}
		for len(cells) < len(header) { // a run that has failed lacks the later sizes
			cells = append(cells, "")
		}
		first := row.Costs[0].CPU
		last := row.Costs[len(row.Costs)-1].CPU
		t.Add(append(cells, fmt.Sprintf("%.1f×", last/max(first, 1)))...)
	}
	err := printResult(p, r, t, []string{fmt.Sprintf("errors: %v", r.Errors)})
	if len(r.Errors) > 0 {
		err = errors.Join(err, fmt.Errorf("calls failed: %v", r.Errors))
	}
	return err
}
