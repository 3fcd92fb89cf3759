package hub

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/cenkalti/backoff/v7"
	"golang.org/x/sys/unix"

	"github.com/snipdb/snipdb/storage/atomicfile"
)

// lockPoll is how often a process checks whether another one has finished the same download.
const lockPoll = 100 * time.Millisecond

// download brings a file into the cache.
func (s *Source) download(ctx context.Context, name string) (File, error) {
	client := newClient()
	defer client.CloseIdleConnections()
	file, err := s.retry(ctx, func(reached *int64) (File, error) { return s.tryDownload(ctx, client, name, reached) })
	var missing missingError
	var onDisk *fs.PathError
	switch {
	case err == nil:
		return file, nil
	case errors.As(err, &missing):
		return File{}, missing
	case errors.As(err, &onDisk):
		// Not wrapped: a missing folder must not pass for a file that the model lacks.
		return File{}, fmt.Errorf("store %s: %v. Set HF_HOME to a folder that is writable and has room", name, err)
	case errors.Is(err, errUnreachable):
		return File{}, fmt.Errorf("download %s from %s: %w. Check the network, HTTPS_PROXY and HF_ENDPOINT, "+
			"or copy the model's files into a folder and give that", name, s.host(), err)
	}
	return File{}, fmt.Errorf("download %s from %s: %w", name, s.host(), err)
}

// tryDownload is one attempt. It resumes a partial download, and sets reached to the size of that if it fails.
func (s *Source) tryDownload(ctx context.Context, client *http.Client, name string, reached *int64) (File, error) {
	remote, err := s.describe(ctx, client, name)
	if s.commit == "" && remote.commit != "" {
		// Record the commit even if it lacks this file. All other files must come from it, though the branch may move.
		if err := replaceFile(s.cached("refs", s.revision), remote.commit); err != nil {
			return File{}, backoff.Permanent(err)
		}
		s.commit = remote.commit
	}
	if errors.Is(err, fs.ErrNotExist) && s.commit != "" {
		_ = replaceFile(s.cached(".no_exist", s.commit, name), "") // if this fails, the next start asks again
	}
	if err != nil {
		return File{}, err
	}

	// Several nodes on one machine may start at the same time. One downloads, and the others find its blob.
	unlock, err := lock(ctx, filepath.Join(s.o.Cache, ".locks", s.cacheName(), remote.checksum+".lock"))
	if err != nil {
		return File{}, backoff.Permanent(err)
	}
	defer unlock()
	blob := s.cached("blobs", remote.checksum)
	file, err := readFile(blob, remote.checksum)
	if err != nil { // the blob is missing or damaged
		file, err = s.downloadBlob(ctx, client, name, remote, blob)
		if err != nil {
			if partial, err := os.Stat(blob + partialSuffix); err == nil {
				*reached = partial.Size()
			}
			return File{}, err
		}
	}
	file.Path = s.cached("snapshots", s.commit, name)
	return file, link(blob, file.Path)
}

// downloadBlob downloads a file to the path blob, where it appears only when it is complete and checked.
func (s *Source) downloadBlob(ctx context.Context, client *http.Client, name string, remote remoteFile, blob string) (
	File, error,
) {
	partial, err := create(blob + partialSuffix)
	if err != nil {
		return File{}, backoff.Permanent(err)
	}
	defer partial.Close()
	if err := s.fetch(ctx, client, name, remote.size, partial); err != nil {
		return File{}, err
	}
	file, err := readFile(partial.Name(), remote.checksum)
	if errors.Is(err, errChecksum) {
		// Remove the file, or the next attempt would resume it.
		return File{}, errors.Join(errChecksum, os.Remove(partial.Name()))
	}
	if err != nil {
		return File{}, err
	}
	// There is no sync: a blob that a crash has damaged fails its check, and is downloaded again.
	return file, os.Rename(partial.Name(), blob)
}

// fetch appends the missing bytes to a partial download. size is the whole file's, or -1 if that is unknown.
func (s *Source) fetch(ctx context.Context, client *http.Client, name string, size int64, to *os.File) error {
	done, err := to.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	if done > 0 && done == size {
		return nil // an earlier attempt downloaded everything, but ended before the rename
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stalled := time.AfterFunc(stallTimeout, func() { cancel(errStalled) })
	defer stalled.Stop()
	header := http.Header{}
	if done > 0 && done < size {
		header.Set("Range", fmt.Sprintf("bytes=%d-", done))
	}
	response, err := s.request(ctx, client, http.MethodGet, name, header)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	switch response.StatusCode {
	case http.StatusPartialContent:
	case http.StatusOK:
		// This is the whole file, because no range was asked for, or the server has ignored it. Start over.
		if _, err := to.Seek(0, io.SeekStart); err != nil {
			return err
		}
		if err := to.Truncate(0); err != nil {
			return err
		}
		done = 0
	default:
		return s.statusError(response)
	}
	buffer := make([]byte, 256<<10)
	for {
		n, readErr := response.Body.Read(buffer)
		stalled.Reset(stallTimeout)
		done += int64(n)
		if size >= 0 && done > size {
			return fmt.Errorf("it is longer than the %d bytes that the hub announced", size)
		}
		if _, err := to.Write(buffer[:n]); err != nil {
			return backoff.Permanent(err)
		}
		if n > 0 && size > 0 && s.o.Progress != nil {
			s.o.Progress(s.repository, name, done, size)
		}
		if readErr == io.EOF {
			return nil
		} else if readErr != nil {
			return unreachable(ctx, readErr)
		}
	}
}

// create opens a file for writing, and creates it and its folder if they are missing.
func create(path string) (*os.File, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, err
	}
	return os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o644)
}

// replaceFile writes a small file of the cache, which other nodes on the machine may write at the same time.
func replaceFile(path, content string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return atomicfile.Write(path, strings.NewReader(content), atomicfile.Options{Mode: 0o644, Shared: true})
}

// link makes path a relative symbolic link to a blob, so that the cache can be moved. The blob's lock must be held.
func link(blob, path string) error {
	target, err := filepath.Rel(filepath.Dir(path), blob)
	if err != nil {
		return err
	}
	if existing, _ := os.Readlink(path); existing == target {
		return nil // another process may be reading through it
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	_ = os.Remove(path) // if something stays there, Symlink says so
	if err := os.Symlink(target, path); err != nil {
		return &fs.PathError{Op: "link", Path: path, Err: errors.Unwrap(err)}
	}
	return nil
}

// lock takes the lock file that huggingface_hub takes too. It needs no timeout of its own, because the holder either
// makes progress or times out. It polls, because a blocking flock can't be canceled.
func lock(ctx context.Context, path string) (unlock func(), err error) {
	f, err := create(path)
	if err != nil {
		return nil, err
	}
	for {
		switch err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err {
		case nil:
			return func() { f.Close() }, nil
		case unix.EWOULDBLOCK, unix.EINTR:
		default:
			f.Close()
			return nil, &fs.PathError{Op: "lock", Path: path, Err: err}
		}
		select {
		case <-ctx.Done():
			f.Close()
			return nil, ctx.Err()
		case <-time.After(lockPoll):
		}
	}
}
