// Package hub finds the files of a model: in a folder, or on the Hugging Face Hub, from where each is downloaded
// once. The cache has the layout of the Python library huggingface_hub, so the two share their downloads:
//
//	models--OWNER--NAME/refs/main                the commit that the first download found; Python moves it
//	models--OWNER--NAME/blobs/CHECKSUM           a file's content
//	models--OWNER--NAME/snapshots/COMMIT/FILE    a symbolic link to the blob
//	models--OWNER--NAME/.no_exist/COMMIT/FILE    records that the model has no such file
//	models--OWNER--NAME/trees/COMMIT.json        lists the model's files; written by `hf download`
//
// A model that is in the cache needs no network, and this package never updates it: other weights would make other
// vectors.
//
// hub.go decides where a file comes from. cache.go answers from the cache alone. download.go fills the cache, with the
// requests of request.go, the attempts of retry.go and the checks of checksum.go. environment.go reads the options from
// Hugging Face's environment variables.
package hub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

// Options say where models come from. The zero value can open folders only.
type Options struct {
	// Endpoint is the hub's base URL.
	Endpoint string
	// Cache is the folder for downloads.
	Cache string
	// Token gives access to private models. It is sent only to Endpoint, and only over TLS or to loopback.
	Token string
	// Offline forbids the network. A file that is not in the cache is an error then.
	Offline bool
	// Progress, if not nil, is called while a file is downloaded, and last with done equal to total if it succeeds.
	Progress func(model, file string, done, total int64)
	// RateLimited, if not nil, is called before a download waits for the hub's rate limit.
	RateLimited func(model string, wait time.Duration)
}

// Source is where the files of one model are. It is not safe for concurrent use.
type Source struct {
	o     Options
	given string // as passed to Open
	// folder has the model's files. If it is empty, the other fields are set.
	folder string

	repository string // OWNER/NAME
	revision   string // a branch, a tag or a commit
	commit     string // of the revision; empty until it is known
	pinned     bool   // the commit is not the one that the cache has for the revision

	// tokenRefused is set once the hub has answered the token with 401. Further requests go without it.
	tokenRefused bool
	// unreachable is set once a download has failed for lack of a connection.
	unreachable bool
}

var (
	modelName  = regexp.MustCompile(`^(\w[\w.-]*/\w[\w.-]*)(?:@(\w[\w.-]*(?:/\w[\w.-]*)*))?$`)
	commitHash = regexp.MustCompile(`^[0-9a-f]{40}$`)
)

// Open returns the source of a model, without using the network. model is a folder, or else a name on the hub:
// OWNER/NAME or OWNER/NAME@REVISION.
func Open(model string, o Options) (*Source, error) {
	s := &Source{o: o, given: model}
	info, err := os.Stat(model)
	if err == nil && info.IsDir() {
		s.folder, err = filepath.Abs(model)
		return s, err
	}
	name := modelName.FindStringSubmatch(model) // the repository, and the revision if there is one
	switch {
	case err == nil:
		return nil, fmt.Errorf("model %s is a file; give the folder that has config.json and model.safetensors", model)
	case name == nil && errors.Is(err, fs.ErrPermission):
		return nil, fmt.Errorf("model %s: %w", model, err)
	case name == nil:
		return nil, fmt.Errorf("model %q is neither a folder nor a name on Hugging Face, such as "+
			"sentence-transformers/all-MiniLM-L6-v2", model)
	case o.Cache == "":
		return nil, fmt.Errorf("model %s: there is no home directory to download it to; set HF_HOME", model)
	}
	s.repository = name[1]
	s.revision = cmp.Or(name[2], "main")
	// The revision is either a commit itself, or a name whose commit an earlier download may have recorded.
	commit := s.revision
	if saved, err := os.ReadFile(s.cached("refs", s.revision)); err == nil {
		commit = strings.TrimSpace(string(saved))
	}
	if commitHash.MatchString(commit) {
		s.commit = commit
	}
	return s, nil
}

// String returns the model as it was passed to Open.
func (s *Source) String() string { return s.given }

// Name returns the model's name on the hub, or the last element of its folder's path.
func (s *Source) Name() string {
	if s.folder != "" {
		return filepath.Base(s.folder)
	}
	return s.repository
}

// Folder returns the folder with the files that File has returned.
func (s *Source) Folder() string {
	if s.folder != "" {
		return s.folder
	}
	return s.cached("snapshots", s.commit)
}

// Commit returns the commit that the files come from. It is empty for a folder, and before the first download.
func (s *Source) Commit() string { return s.commit }

// Pin makes the files come from a commit that the revision pointed to earlier. Call it before File. It does nothing for
// a folder, or for a model that was opened by a commit.
func (s *Source) Pin(commit string) {
	if s.folder == "" && !commitHash.MatchString(s.revision) && commitHash.MatchString(commit) {
		s.pinned = s.pinned || commit != s.commit
		s.commit = commit
	}
}

// nameToPull returns the name under which another process gets the same files.
func (s *Source) nameToPull() string {
	if s.pinned {
		return s.repository + "@" + s.commit
	}
	return s.given
}

// cached returns a path in the model's part of the cache.
func (s *Source) cached(elements ...string) string {
	return filepath.Join(s.o.Cache, s.cacheName(), filepath.Join(elements...))
}

func (s *Source) cacheName() string { return "models--" + strings.ReplaceAll(s.repository, "/", "--") }

// File is one of a model's files on this machine.
type File struct {
	Path   string
	Size   int64
	SHA256 string // in hexadecimal
}

// missingError is fs.ErrNotExist with a text for users.
type missingError string

func (e missingError) Error() string        { return string(e) }
func (e missingError) Is(target error) bool { return target == fs.ErrNotExist }

// File returns one of the model's files, by its slash-separated path. A file of the hub is downloaded if the cache
// lacks it or has a damaged copy. If the model has no such file, the error is fs.ErrNotExist. If that
// can't be found out, it is another error, because the file might have settings.
func (s *Source) File(ctx context.Context, name string) (File, error) {
	if !fs.ValidPath(name) {
		return File{}, fmt.Errorf("%q is not the name of a file of the model", name)
	}
	if s.folder != "" {
		file, err := readFile(filepath.Join(s.folder, name), "")
		if errors.Is(err, fs.ErrNotExist) {
			err = missingError("the folder has no " + name)
		}
		return file, err
	}
	if s.commit != "" {
		file, err := s.fromCache(name)
		if err == nil {
			return file, nil
		}
		if s.o.Offline && !errors.Is(err, fs.ErrNotExist) {
			return file, err // the copy is damaged or unreadable, and no download can replace it
		}
		if s.isKnownAbsent(name) {
			return File{}, missingError("it has no " + name)
		}
	}
	// A guess is good enough only if the hub can't be asked.
	withoutHub := s.o.Offline || s.unreachable
	if withoutHub && s.isProbablyAbsent(name) {
		return File{}, missingError("it has no " + name)
	}
	if s.o.Offline {
		return File{}, fmt.Errorf("%s is not in the cache %s, and HF_HUB_OFFLINE is set. Run `snipdb pull %s` once "+
			"with a network", name, s.o.Cache, s.nameToPull())
	}
	file, err := s.download(ctx, name)
	// A canceled request fails in the same way, but says nothing about the network.
	s.unreachable = errors.Is(err, errUnreachable) && ctx.Err() == nil
	if s.unreachable && s.isProbablyAbsent(name) {
		return File{}, missingError("it has no " + name)
	}
	return file, err
}

// fromCache returns a file of the commit, checked against the checksum that its blob is named after.
func (s *Source) fromCache(name string) (File, error) {
	path := s.cached("snapshots", s.commit, name)
	blob, _ := os.Readlink(path) // a copy of a cache may have plain files, whose checksums are unknown
	return readFile(path, filepath.Base(blob))
}
