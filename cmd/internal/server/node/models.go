package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/term"

	"github.com/snipdb/snipdb/cluster/embedder"
	"github.com/snipdb/snipdb/cluster/embedder/bert"
	"github.com/snipdb/snipdb/cluster/embedder/hub"
	"github.com/snipdb/snipdb/cmd/internal/cgroup"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// loadModels downloads and loads the models that run in the process, and sets s.embedderOptions and s.reranker.
func (s *server) loadModels(ctx context.Context) error {
	stored, err := s.storedModels()
	if err != nil {
		return err
	}
	s.revisions, err = readRevisions(s.dir.Models())
	if err != nil {
		return err
	}
	bert.SetCPUQuota(cgroup.CPUQuota("/"))
	s.embedderOptions = map[string]embedder.Options{}
	for name, c := range s.config.allEmbedders() {
		options := c.options
		if c.isLocal() {
			models := stored[name]
			// An embedder that no collection names may still be meant to serve some collection's old vectors during a
			// change of model. So consider the models of all collections.
			if len(models) == 0 {
				models = slices.Concat(slices.Collect(maps.Values(stored))...)
			}
			options, err = s.loadEmbedder(ctx, name, c, models)
			if err != nil {
				return err
			}
			options = s.checkVectors(ctx, name, options)
			options.OnlyAsLeader = !s.config.EmbedForLeader
		}
		s.embedderOptions[name] = options
	}
	if err := s.loadReranker(ctx); err != nil {
		return s.revisions.explain(s.config.Reranker.Source, err)
	}
	// Record the commits last, so that a model that can't be loaded is never pinned.
	return s.revisions.record()
}

// loadEmbedder loads a local model. stored has the models of the vectors that the embedder has made so far.
func (s *server) loadEmbedder(ctx context.Context, name string, c *EmbedderConfig, stored []string) (
	options embedder.Options, err error,
) {
	source, err := s.openModel(c.Model)
	if err != nil {
		return options, err
	}
	s.revisions.pinToVectors(ctx, source, c.options, stored)
	if err := s.reserveModelMemory(ctx, source); err != nil {
		return options, s.revisions.explain(c.Model, err)
	}
	encoder, err := bert.LoadEncoder(ctx, source)
	if errors.Is(err, bert.ErrSetting) && len(stored) > 0 {
		// The model has a setting that can't be applied. An earlier release may have ignored it and made the stored
		// vectors with these weights. Those collections must keep working, so the model then runs as it did there.
		former, _ := bert.LoadFormerEncoder(ctx, source) // if it fails too, the first error says more
		hasItsWeights := func(model string) bool { return embedder.WeightsOf(model) == former.Fingerprint() }
		if former != nil && slices.ContainsFunc(stored, hasItsWeights) {
			encoder = former
			err = nil
		}
	}
	if err != nil {
		return options, s.revisions.explain(c.Model, err)
	}
	options, err = c.options.WithLocal(encoder)
	if err == nil {
		options, err = options.WithMeasuredBaseline(ctx)
	}
	if err != nil {
		return options, fmt.Errorf("embedder %s: %w", name, err)
	}
	s.log.Info("loaded a model", "embedder", name, "model", options.Model, "commit", source.Commit(),
		"dimensions", options.Dimensions, "max_tokens", options.MaxTokens, "baseline_cosine", options.BaselineCosine,
		"kernel", encoder.Kernel())
	if ignored := encoder.Ignored(); len(ignored) > 0 {
		s.log.Warn("the model runs without some of its settings, as in earlier releases",
			"embedder", name, "settings", ignored)
	}
	if err := encoder.Unchecked(); err != nil {
		s.log.Warn("the model runs without a file that may have settings", "embedder", name, "error", err)
	}
	return options, nil
}

// openModel returns the source of a model, which is a folder or a name on Hugging Face, at the commit that the node
// has recorded.
func (s *server) openModel(model string) (*hub.Source, error) {
	bar := s.output
	if s.config.LogFormat == "json" { // a progress bar would break the lines of JSON
		bar = nil
	}
	source, err := hub.Open(model, hubOptions(s.config.environ, bar, s.log))
	if err == nil {
		s.revisions.pin(source)
	}
	return source, err
}

func hubOptions(environ []string, output io.Writer, log *slog.Logger) hub.Options {
	options := hub.FromEnvironment(environ)
	options.Progress = downloadProgress(output, log)
	options.RateLimited = func(model string, wait time.Duration) {
		log.Warn("waiting for the rate limit of Hugging Face", "model", model, "wait", wait)
	}
	return options
}

// Pull downloads a model, checks that it can run, and returns its folder. It shows the progress on output.
func Pull(ctx context.Context, model string, environ []string, output io.Writer) (folder string, err error) {
	source, err := hub.Open(model, hubOptions(environ, output, slog.New(slog.NewTextHandler(output, nil))))
	if err != nil {
		return "", err
	}
	reranks, err := bert.IsCrossEncoder(ctx, source)
	if err != nil {
		return "", err
	}
	if reranks {
		_, err = bert.LoadCrossEncoder(ctx, source)
		return source.Folder(), err
	}
	encoder, err := bert.LoadEncoder(ctx, source)
	if err == nil && encoder.Unchecked() != nil {
		fmt.Fprintf(output, "warning: a file that may have settings is missing: %v\n", encoder.Unchecked())
	}
	return source.Folder(), err
}

// downloadProgress returns a function that shows the progress of large downloads: as a bar if output is a terminal,
// and otherwise in the log.
func downloadProgress(output io.Writer, log *slog.Logger) func(model, file string, done, total int64) {
	const (
		large = 1 << 20 // bytes
		cells = 20      // of the bar
	)
	terminal, isTerminal := output.(*os.File)
	isTerminal = isTerminal && term.IsTerminal(int(terminal.Fd()))
	interval := 10 * time.Second
	if isTerminal {
		interval = 100 * time.Millisecond
	}
	var shown time.Time
	return func(model, file string, done, total int64) {
		if total < large {
			return
		}
		// The end of a download is always shown, because it completes the bar's line.
		if done < total && time.Since(shown) < interval {
			return
		}
		shown = time.Now()
		if !isTerminal {
			log.Info("downloading a model", "model", model, "file", file, "bytes", done, "total_bytes", total)
			return
		}
		// The line fits into 80 columns, because a carriage return doesn't go back over a wrapped one.
		fmt.Fprintf(terminal, "\r%.38s  [%-*s] %d of %d MB", path.Base(model),
			cells, strings.Repeat("=", int(cells*done/total)), done/1e6, total/1e6)
		if done == total {
			fmt.Fprintln(terminal)
		}
	}
}

// describeEmbedders returns the node's embedders for its status, sorted by name.
func (s *server) describeEmbedders() (list []wire.Embedder) {
	for _, name := range slices.Sorted(maps.Keys(s.embedderOptions)) {
		one := s.embedderOptions[name].Describe(name)
		one.Default = name == s.config.DefaultEmbedder
		list = append(list, one)
	}
	return list
}
