package node

import (
	"context"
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
	"github.com/snipdb/snipdb/httpapi/wire"
)

// loadModels downloads and loads the models that run in the process, and sets s.embedderOptions.
func (s *server) loadModels(ctx context.Context) error {
	s.embedderOptions = map[string]embedder.Options{}
	for name, c := range s.config.allEmbedders() {
		options := c.options
		if c.isLocal() {
			source, err := s.openModel(c.Model)
			if err != nil {
				return err
			}
			encoder, err := bert.LoadEncoder(ctx, source)
			if err != nil {
				return err
			}
			if options, err = options.WithLocal(encoder); err == nil {
				options, err = options.WithMeasuredBaseline(ctx)
			}
			if err != nil {
				return fmt.Errorf("embedder %s: %w", name, err)
			}
			s.log.Info("loaded a model", "embedder", name, "model", options.Model, "dimensions", options.Dimensions,
				"max_tokens", options.MaxTokens, "baseline_cosine", options.BaselineCosine, "kernel", encoder.Kernel())
		}
		s.embedderOptions[name] = options
	}
	return nil
}

// openModel returns the source of a model, which is a folder or a name on Hugging Face.
func (s *server) openModel(model string) (*hub.Source, error) {
	options := hub.FromEnvironment(s.config.environ)
	bar := s.output
	if s.config.LogFormat == "json" {
		bar = nil
	}
	options.Progress = downloadProgress(bar, s.log)
	return hub.Open(model, options)
}

// Pull downloads a model, checks that it can run, and returns its folder. It shows the progress on output.
func Pull(ctx context.Context, model string, environ []string, output io.Writer) (folder string, err error) {
	options := hub.FromEnvironment(environ)
	options.Progress = downloadProgress(output, slog.New(slog.NewTextHandler(output, nil)))
	source, err := hub.Open(model, options)
	if err != nil {
		return "", err
	}
	reranks, err := bert.IsCrossEncoder(ctx, source)
	if err != nil {
		return "", err
	}
	if reranks {
		_, err = bert.LoadCrossEncoder(ctx, source)
	} else {
		_, err = bert.LoadEncoder(ctx, source)
	}
	return source.Folder(), err
}

// downloadProgress returns a function that shows the progress of large downloads: as a bar if output is a terminal,
// and otherwise in the log.
func downloadProgress(output io.Writer, log *slog.Logger) func(model, file string, done, total int64) {
	const large, cells = 1 << 20, 20
	terminal, isTerminal := output.(*os.File)
	isTerminal = isTerminal && term.IsTerminal(int(terminal.Fd()))
	interval := 10 * time.Second
	if isTerminal {
		interval = 100 * time.Millisecond
	}
	var shown time.Time
	return func(model, file string, done, total int64) {
		if total < large || done < total && time.Since(shown) < interval {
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
