package node

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"

	"github.com/spf13/pflag"

	"github.com/snipdb/snipdb/cluster/embedder"
	"github.com/snipdb/snipdb/cluster/embedder/bert"
)

// RerankerConfig says which model reranks the hits of searches.
type RerankerConfig struct {
	// Source is a cross-encoder's name on Hugging Face, its folder, or the URL of a rerank API. Empty: no reranker.
	Source string
	// Model, KeyFile and KeyHeader are for a rerank API.
	Model, KeyFile, KeyHeader string
}

func (c *RerankerConfig) register(f *pflag.FlagSet) {
	f.StringVar(&c.Source, "reranker", "",
		"model that reranks the hits of searches: a name on Hugging Face, such as "+
			"cross-encoder/ms-marco-MiniLM-L6-v2, a folder, or the URL of a rerank API")
	f.StringVar(&c.Model, "reranker-model", "", "name of the model in requests to the rerank API")
	f.StringVar(&c.KeyFile, "reranker-key-file", "", "file with the key for the rerank API")
	f.StringVar(&c.KeyHeader, "reranker-key-header", "",
		"header for the key of the rerank API, such as api-key; by default the key is a bearer token")
}

func (c *RerankerConfig) isRemote() bool { return strings.Contains(c.Source, "://") }

func (c *RerankerConfig) validate(insecure bool) error {
	if c.KeyHeader != "" && c.KeyFile == "" {
		return errors.New("--reranker-key-header needs --reranker-key-file")
	}
	if err := embedder.CheckKeyHeader("--reranker-key-header", c.KeyHeader); err != nil {
		return err
	}
	if !c.isRemote() {
		if c.Model != "" || c.KeyFile != "" {
			return errors.New("--reranker-model and --reranker-key-file need --reranker with the URL of a rerank API")
		}
		return nil
	}
	if err := embedder.CheckURL(c.Source, "/v1/rerank", "--reranker-key-file"); err != nil {
		return fmt.Errorf("--reranker: %w", err)
	}
	key, err := c.key()
	if err != nil {
		return err
	}
	u, _ := url.Parse(c.Source) // CheckURL has parsed it
	crossesNetworkInClear := u.Scheme == "http" && !isLoopback(u.Hostname())
	if key != "" && crossesNetworkInClear && !insecure {
		return errors.New("--reranker: the key would be sent unencrypted; use https, or --insecure if the network " +
			"is trusted")
	}
	return nil
}

func (c *RerankerConfig) key() (string, error) {
	if c.KeyFile == "" {
		return "", nil
	}
	text, err := os.ReadFile(c.KeyFile)
	if err != nil {
		return "", fmt.Errorf("--reranker-key-file: %w", err)
	}
	key := strings.TrimSpace(string(text))
	if key == "" || strings.ContainsAny(key, "\r\n") {
		return "", fmt.Errorf("--reranker-key-file: there is no key in %s; it is one line of text", c.KeyFile)
	}
	return key, nil
}

// loadReranker sets s.reranker, if one is configured. It downloads a model that is to run in the process.
func (s *server) loadReranker(ctx context.Context) error {
	c := &s.config.Reranker
	if c.Source == "" {
		return nil
	}
	if c.isRemote() {
		key, err := c.key()
		if err != nil {
			return err
		}
		s.reranker = embedder.NewRemoteReranker(embedder.RerankerOptions{
			URL: c.Source, Model: c.Model, Key: key, KeyHeader: c.KeyHeader,
		})
		return nil
	}
	source, err := s.openModel(c.Source)
	if err != nil {
		return fmt.Errorf("--reranker: %w", err)
	}
	if err := s.reserveModelMemory(ctx, source); err != nil {
		return fmt.Errorf("--reranker: %w", err)
	}
	model, err := bert.LoadCrossEncoder(ctx, source)
	if err != nil {
		return fmt.Errorf("--reranker: %w", err)
	}
	s.log.Info("loaded a reranker", "model", model.Name(), "kernel", model.Kernel())
	s.reranker = model
	return nil
}
