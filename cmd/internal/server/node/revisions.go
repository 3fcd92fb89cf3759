package node

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"runtime"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/cluster/embedder"
	"github.com/snipdb/snipdb/cluster/embedder/bert"
	"github.com/snipdb/snipdb/cluster/embedder/hub"
	"github.com/snipdb/snipdb/storage/atomicfile"
	"github.com/snipdb/snipdb/storage/snippet"
)

// revisions pins each of a node's models to the commit that it has used before. The Hugging Face cache can't do that:
// Python's libraries share it, and move its branches to the newest commit whenever they load a model.
type revisions struct {
	path string
	// recorded has the commits of the last start, and sources the models of this one, by their names in the
	// configuration.
	recorded map[string]string
	sources  map[string]*hub.Source
}

func readRevisions(path string) (*revisions, error) {
	r := &revisions{path: path, sources: map[string]*hub.Source{}}
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	} else if err == nil {
		err = json.Unmarshal(text, &r.recorded)
	}
	if err != nil {
		return nil, fmt.Errorf("read the commits of the models from %s: %w; remove that file", path, err)
	}
	return r, nil
}

// pin gives a source the commit that the node has used before.
func (r *revisions) pin(source *hub.Source) {
	source.Pin(r.recorded[source.String()])
	r.sources[source.String()] = source
}

// pinToVectors looks in the cache for the commit that has made the stored vectors, if none is recorded, as after an
// upgrade or a restore. If the record has the model under another revision, the operator has just changed the revision,
// and that choice wins.
func (r *revisions) pinToVectors(ctx context.Context, source *hub.Source, o embedder.Options, stored []string) {
	for model := range r.recorded {
		if name, _, _ := strings.Cut(model, "@"); name == source.Name() {
			return
		}
	}
	var weights []string
	for _, model := range stored {
		if fingerprint := embedder.WeightsOf(model); fingerprint != "" {
			weights = append(weights, fingerprint)
		}
	}
	if len(weights) == 0 {
		return
	}
	commits := bert.FindWeights(source, weights)
	for _, commit := range commits {
		// Several commits may have the same weights and differ in their settings. Only loading a commit tells its
		// settings, which isn't worth it if there is no choice.
		candidate := *source
		candidate.Pin(commit)
		if len(commits) == 1 || hasMade(ctx, &candidate, o, stored) {
			source.Pin(commit)
			return
		}
	}
	if len(commits) > 0 { // no commit has the stored settings, so take one that at least has the weights
		source.Pin(commits[0])
	}
}

// hasMade reports whether some stored vectors have a model's weights, and all of those have its settings too.
func hasMade(ctx context.Context, source *hub.Source, o embedder.Options, stored []string) (found bool) {
	defer runtime.GC() // the weights are outside Go's heap, so nothing else would free them before the next are loaded
	encoder, err := bert.LoadFormerEncoder(ctx, source)
	if err == nil {
		o, err = o.WithLocal(encoder)
	}
	if err != nil {
		return false
	}
	for _, model := range stored {
		if embedder.WeightsOf(model) == embedder.WeightsOf(o.Model) {
			if !o.HasMade(model) {
				return false
			}
			found = true
		}
	}
	return found
}

// explain extends the error of a model that can't be loaded: it names the pinned commit, and says how to use another.
func (r *revisions) explain(model string, err error) error {
	if commit := r.recorded[model]; commit != "" {
		return fmt.Errorf("%w. This node keeps the commit %s, as %s records; for another one, name the model as "+
			"OWNER/NAME@COMMIT", err, commit, r.path)
	}
	return err
}

// record stores the commits of the models that have been loaded.
func (r *revisions) record() error {
	commits := map[string]string{}
	for model, source := range r.sources {
		if commit := source.Commit(); commit != "" {
			commits[model] = commit
		}
	}
	if maps.Equal(commits, r.recorded) {
		return nil
	}
	text, _ := json.MarshalIndent(commits, "", "  ") // strings can always be encoded
	err := atomicfile.Write(r.path, bytes.NewReader(append(text, '\n')), atomicfile.Options{Mode: 0o600})
	if err != nil {
		return fmt.Errorf("record the commits of the models: %w", err)
	}
	return nil
}

// storedModels returns the models that have made the vectors in the node's state, by the name of the embedder.
func (s *server) storedModels() (map[string][]string, error) {
	view, err := s.store.View()
	if err != nil {
		return nil, err
	}
	defer view.Close()
	collections, err := view.Collections("", 0)
	models := map[string][]string{}
	for _, c := range collections {
		if c.Changing() { // both models are needed until the switch
			if c.Embedder == c.Next.Embedder {
				c.Embedder = "" // the embedder's name now refers to the new model
			}
			c.Next = snippet.NextGeneration{}
			collections = append(collections, c)
		}
	}
	for _, c := range lastingGenerations(collections) {
		if c.Model != "" && !slices.Contains(models[c.Embedder], c.Model) {
			models[c.Embedder] = append(models[c.Embedder], c.Model)
		}
	}
	return models, err
}
