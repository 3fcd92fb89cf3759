package backup

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sync/errgroup"
)

// parallelFetches is how many files are downloaded at once. Object stores limit the speed of each connection.
const parallelFetches = 4

// Fetch copies the files of a backup into a directory, which it creates, and checks them. progress is told how many
// bytes have arrived, by one goroutine at a time.
func (s *Store) Fetch(ctx context.Context, m *Manifest, to string, progress func(done int64)) error {
	if err := os.Mkdir(to, dirMode); err != nil {
		return fmt.Errorf("backup: %w", err)
	}
	arrived := &byteCounter{report: progress}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelFetches)
	for _, f := range m.Files {
		group.Go(func() error {
			if err := ctx.Err(); err != nil {
				return err
			}
			err := s.read(ctx, f, func(r io.Reader) error {
				return writeFile(filepath.Join(to, f.Name), io.TeeReader(r, arrived))
			})
			if err != nil {
				return fmt.Errorf("backup: fetch %s of %s: %w", f.Name, m.ID, err)
			}
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	return SyncDir(to)
}

// byteCounter reports how many bytes were written to it.
type byteCounter struct {
	mu     sync.Mutex // guards total, and serializes the calls of report
	total  int64
	report func(total int64)
}

func (c *byteCounter) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.total += int64(len(p))
	c.report(c.total)
	return len(p), nil
}
