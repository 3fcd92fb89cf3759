package hub

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
)

// This file answers what the cache knows without the network.

// partialSuffix ends the name of a blob that is being downloaded.
const partialSuffix = ".incomplete"

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// listing returns the files of the commit as `hf download` has recorded them, or nil if it hasn't.
func (s *Source) listing() map[string]struct{} {
	var tree struct {
		Version int                 `json:"format_version"`
		Files   map[string]struct{} `json:"files"`
	}
	if s.commit == "" {
		return nil
	}
	text, err := os.ReadFile(s.cached("trees", s.commit+".json"))
	if err != nil || json.Unmarshal(text, &tree) != nil || tree.Version != 1 {
		return nil
	}
	return tree.Files
}

// Lists reports whether the cache has a listing of the model's files that includes name.
func (s *Source) Lists(name string) bool {
	_, listed := s.listing()[name]
	return listed
}

// isKnownAbsent reports whether the hub has said earlier that the commit lacks a file.
func (s *Source) isKnownAbsent(name string) bool {
	unlisted := s.listing() != nil && !s.Lists(name)
	return unlisted || exists(s.cached(".no_exist", s.commit, name))
}

// isProbablyAbsent reports whether a finished download of the whole repository lacks a file. Older versions of
// `hf download` leave no listing, but they leave .gitattributes, which no library fetches to load a model.
func (s *Source) isProbablyAbsent(name string) bool {
	blobs, _ := os.ReadDir(s.cached("blobs"))
	isPartial := func(blob os.DirEntry) bool { return strings.HasSuffix(blob.Name(), partialSuffix) }
	finished := s.Has(".gitattributes") && !slices.ContainsFunc(blobs, isPartial)
	// With a listing there is no need to guess: isKnownAbsent has the answer.
	return finished && s.listing() == nil && !s.Has(name)
}

// Has reports whether the cache has a file of the model. It is false for a folder.
func (s *Source) Has(name string) bool {
	return s.commit != "" && exists(s.cached("snapshots", s.commit, name))
}

// FindCommits returns the commits in the cache whose copy of a file is the wanted one, with the source's own first. It
// returns none if Pin would do nothing.
func (s *Source) FindCommits(name string, wanted func(File) bool) []string {
	if s.folder != "" || commitHash.MatchString(s.revision) {
		return nil
	}
	commits := []string{s.commit}
	snapshots, _ := os.ReadDir(s.cached("snapshots"))
	for _, snapshot := range snapshots {
		if snapshot.Name() != s.commit {
			commits = append(commits, snapshot.Name())
		}
	}
	return slices.DeleteFunc(commits, func(commit string) bool {
		other := *s
		other.commit = commit
		file, err := other.fromCache(name)
		return err != nil || !wanted(file)
	})
}
