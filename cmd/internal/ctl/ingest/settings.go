package ingest

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/cmd/internal/exportfile"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// sharedID explains an owner_conflict. The usual cause is an export that has come without its settings, as on standard
// input.
const sharedID = "the id is taken by a document with another owner or none, and the collection's ids are global. " +
	"If owners share ids, as in the export of a collection with ids per owner, import into a new collection with " +
	"--ids per_owner"

// besideExport returns the name of the file that accompanies the export and has this suffix, such as the settings file.
// It returns "" if there is no such file.
func (j *Job) besideExport(suffix string) string {
	if info, err := os.Stat(j.Name); err != nil || !info.Mode().IsRegular() {
		return ""
	}
	// The user may have compressed the export, which adds an extension that the accompanying file lacks.
	for _, extension := range []string{"", ".gz", ".zst", ".zstd", ".bz2", ".xz"} {
		name := strings.TrimSuffix(j.Name, extension) + suffix
		if _, err := os.Stat(name); err == nil {
			return name
		}
	}
	return ""
}

// savedTimes returns the times in the file beside an export.
func (j *Job) savedTimes() (exportfile.Times, error) {
	name := j.besideExport(exportfile.TimesSuffix)
	if name == "" || j.DryRun {
		return nil, nil
	}
	return exportfile.ReadTimes(name)
}

func readSettings(name string) (in wire.CollectionInput, _ error) {
	text, err := os.ReadFile(name)
	if err != nil {
		return in, err
	}
	if err := remote.StrictJSON(text, &in); err != nil {
		return in, fmt.Errorf("%s is not the settings of a collection: %w", name, err)
	}
	return in, nil
}

// PreviewSettings is the dry run of importSettings, and returns the error of compareSettings. It is silent if it can't
// read the collection, because a dry run needs no cluster.
func (j *Job) PreviewSettings(ctx context.Context) error {
	name := j.besideExport(exportfile.SettingsSuffix)
	if name == "" {
		return nil
	}
	_, _, err := j.Client.GetCollection(ctx, j.Collection, remote.Linearizable)
	if err == nil || remote.IsForbidden(err) {
		return j.compareSettings(ctx, name)
	}
	if remote.IsMissing(err) && j.Embedder == "" {
		j.previewEmbedder(ctx, name)
	}
	return nil
}

// previewEmbedder warns if a new collection would lack the embedder in the settings file. It is silent if it can't
// tell, as with a token that may not read the status.
func (j *Job) previewEmbedder(ctx context.Context, file string) {
	in, err := readSettings(file)
	if err != nil || in.Embedder == nil || *in.Embedder == "" {
		return
	}
	status, _, err := j.Client.Status(ctx)
	if err != nil {
		return
	}
	for _, node := range status.Nodes {
		if slices.ContainsFunc(node.Embedders, func(e wire.Embedder) bool { return e.Name == *in.Embedder }) {
			return
		}
	}
	fmt.Fprintf(j.Stderr, "warning: unlike the original, the collection would lack the embedder %q: no node has it\n",
		*in.Embedder)
}

// importSettings creates a missing collection from the settings file beside the export, if there is such a file. Flags
// override the file's settings. importQuota sets the quota later.
func (j *Job) importSettings(ctx context.Context, flags wire.CollectionInput) error {
	name := j.besideExport(exportfile.SettingsSuffix)
	if name == "" {
		return nil
	}
	_, _, err := j.Client.GetCollection(ctx, j.Collection, remote.Linearizable)
	if err == nil || remote.IsForbidden(err) {
		// Only compare the settings: either the collection exists and keeps its own, or the token may not set any.
		return j.compareSettings(ctx, name)
	}
	if !remote.IsMissing(err) {
		return err
	}
	in, err := readSettings(name)
	if err != nil {
		return err
	}
	in.IDs = cmp.Or(flags.IDs, in.IDs)
	in.Metric = cmp.Or(flags.Metric, in.Metric)
	if flags.Embedder != nil {
		in.Embedder = flags.Embedder
		in.Dimension = nil // the chosen embedder determines the dimension
	}
	if j.Options.DropVectors {
		in.Dimension = nil // the new vectors may have a different dimension
		if valueOr(in.Embedder, "") == "" {
			in.Embedder = nil // the default embedder, if there is one, makes the new vectors
		}
	}
	j.fitToVectors(&in)
	quota := in.Quota
	in.Quota = nil
	err = j.createLike(ctx, in, flags.Embedder == nil)
	// The import must not go on without these settings. Without ids per owner, documents would be refused. Without the
	// quota, owners would have no limit. Without point_vector, Qdrant's API wouldn't see the same points.
	isEssential := in.IDs != nil && *in.IDs == wire.IDsPerOwner || quota != nil || in.PointVector != nil
	switch {
	case err == nil:
		j.quota = quota
		fmt.Fprintf(j.Stderr, "created the collection with the settings in %s\n", name)
	case client.IsAlreadyExists(err): // another client has just created it, so it keeps its settings
		return j.compareSettings(ctx, name)
	case refusesSettings(err) && !isEssential:
		fmt.Fprintf(j.Stderr, "warning: the settings in %s are not applied: %s\n", name, remote.Message(err))
	default:
		return fmt.Errorf("create the collection with the settings in %s: %w; to choose others, create it first",
			name, err)
	}
	return nil
}

// fitToVectors handles an export whose vectors don't have the dimension in its settings, because somebody has replaced
// them. The collection then gets the vectors' dimension, and no embedder.
func (j *Job) fitToVectors(in *wire.CollectionInput) {
	if in.Dimension == nil || *in.Dimension == 0 {
		return
	}
	dimension := dimensionOf(j.firstSnippet(hasVector))
	if dimension == 0 || dimension == *in.Dimension {
		return
	}
	fmt.Fprintf(j.Stderr, "warning: the export's vectors don't have the dimension %d of its settings, so the "+
		"collection gets the dimension %d, and no embedder\n", *in.Dimension, dimension)
	in.Dimension = &dimension
	in.Embedder = new("")
}

// firstSnippet returns the export's first snippet that meets a condition, or the zero value. It ignores errors, which
// the import will report.
func (j *Job) firstSnippet(meets func(wire.SnippetInput) bool) wire.SnippetInput {
	source, err := j.Open(j.Options)
	if err != nil {
		return wire.SnippetInput{}
	}
	for item := range source.Items {
		if i := slices.IndexFunc(item.Doc.Snippets, meets); i >= 0 {
			return item.Doc.Snippets[i]
		}
	}
	return wire.SnippetInput{}
}

func hasVector(s wire.SnippetInput) bool { return dimensionOf(s) > 0 }

// dimensionOf returns the length of a snippet's vector, or 0 if it has none.
func dimensionOf(s wire.SnippetInput) int { return len(files.VectorOf(s)) }

// createLike creates the collection with an export's settings. The cluster may refuse them because it lacks the
// embedder or a reranker. createLike then retries, leaving out as few settings as it can, and prints a warning.
func (j *Job) createLike(ctx context.Context, in wire.CollectionInput, mayChangeEmbedder bool) error {
	create := func(in wire.CollectionInput) error {
		_, _, err := j.Client.PutCollection(ctx, j.Collection, in, client.IfAbsent())
		return err
	}
	first := create(in)
	if !refusesSettings(first) {
		return first
	}
	type attempt struct {
		in      wire.CollectionInput
		leftOut string
	}
	attempts := []attempt{{in: in}}
	if mayChangeEmbedder && in.Embedder != nil && *in.Embedder != "" {
		other := in
		other.Embedder = nil // the default embedder, if there is one, makes the vectors again
		other.Dimension = nil
		if hasClientVector(j.firstSnippet(hasClientVector)) { // such vectors may not fit the default embedder
			other.Embedder = new("")
		} else if in.Dimension != nil { // a model of another dimension may have taken over the embedder's name
			resized := in
			resized.Dimension = nil
			attempts = append(attempts, attempt{resized, fmt.Sprintf(" the dimension %d", *in.Dimension)})
		}
		attempts = append(attempts, attempt{other, fmt.Sprintf(" the embedder %q", *in.Embedder)})
	}
	if in.Rerank != nil && *in.Rerank {
		for i, a := range slices.Clone(attempts) {
			a.in.Rerank = nil
			if i > 0 {
				a.leftOut += " and"
			}
			attempts = append(attempts, attempt{a.in, a.leftOut + " reranking"})
		}
	}
	for _, a := range attempts[1:] {
		err := create(a.in)
		if err == nil {
			fmt.Fprintf(j.Stderr, "warning: unlike the original, the collection lacks%s: %s\n",
				a.leftOut, remote.Message(first))
		}
		if !refusesSettings(err) {
			return err
		}
	}
	return first
}

// refusesSettings reports whether a cluster has refused to create a collection because of its settings or the token.
func refusesSettings(err error) bool {
	return err != nil && client.CodeOf(err) != "" && !remote.IsUnavailable(err) && !client.IsAlreadyExists(err)
}

// hasClientVector reports whether a snippet of an export has a vector that no embedder has made.
func hasClientVector(s wire.SnippetInput) bool {
	return s.VectorBase64 != "" && s.EmbeddedBy != wire.EmbeddedByEmbedder
}

// importQuota sets the quota of a collection that importSettings has created. It runs after the documents are written,
// because an owner in the export may have more than the quota allows. It sets the quota even if the import was
// interrupted.
func (j *Job) importQuota(ctx context.Context) error {
	if j.quota == nil {
		return nil
	}
	in := wire.CollectionInput{Quota: j.quota}
	_, _, err := j.Client.PutCollection(context.WithoutCancel(ctx), j.Collection, in, client.IfPresent())
	if err != nil {
		return fmt.Errorf("set the quota of %s: %w", display.Quota(j.quota), err)
	}
	j.quota = nil
	return nil
}
