package snapshot

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"

	"github.com/snipdb/snipdb/storage/failpoint"
)

// receiver rebuilds a snapshot's directory from its stream, which hashicorp/raft writes in
// pieces of any size. After an error the caller removes the directory.
type receiver struct {
	*io.PipeWriter
	done chan error // the result
}

// newReceiver returns a receiver for an existing, empty directory. It calls accept once, before
// it creates any file.
func newReceiver(dir string, accept func(*header) error) (*receiver, error) {
	root, err := os.OpenRoot(dir) // prevents writes outside the directory, in addition to namePattern
	if err != nil {
		return nil, fmt.Errorf("snapshot: receive into %s: %w", dir, err)
	}
	from, to := io.Pipe()
	r := &receiver{PipeWriter: to, done: make(chan error, 1)}
	go func() {
		err := receiveStream(from, root, accept)
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			err = fmt.Errorf("the stream ends early: %w", ErrCorrupt)
		}
		if err = errors.Join(err, syncPath(dir), root.Close()); err != nil {
			err = fmt.Errorf("snapshot: receive: %w", err)
		}
		_ = from.CloseWithError(err) // Write returns it
		r.done <- err
	}()
	return r, nil
}

// finish ends the stream. It returns ErrCorrupt if something is missing.
func (r *receiver) finish() error {
	_ = r.Close()
	return <-r.done
}

func (r *receiver) cancel() {
	_ = r.CloseWithError(os.ErrClosed)
	<-r.done
}

// receiveStream reads a stream. It doesn't trust the sender: memory grows with the bytes received, not
// with the numbers in them.
//
// Invariant P3: each file is complete, verified and synced before the next one starts. The stream
// must have exactly the length given by the header.
func receiveStream(from io.Reader, root *os.Root, accept func(*header) error) error {
	start := make([]byte, 16)
	if _, err := io.ReadFull(from, start); err != nil {
		return err
	}
	length, err := headerLength(start)
	if err != nil {
		return err
	}
	rest, err := io.ReadAll(io.LimitReader(from, int64(length-len(start))))
	if err != nil {
		return err
	}
	if len(rest) < length-len(start) {
		return io.ErrUnexpectedEOF
	}
	head, err := decodeHeader(append(start, rest...))
	if err != nil {
		return err
	}
	if err := accept(head); err != nil {
		return err
	}
	for _, f := range head.files {
		if err := receiveFile(from, root, f); err != nil {
			return fmt.Errorf("file %s: %w", f.Name, err)
		}
		failpoint.Hit(failpoint.ReceiveFileEnd)
	}
	if _, err := io.ReadFull(from, start[:1]); err == nil {
		return fmt.Errorf("bytes after the last file: %w", ErrCorrupt)
	} else if !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

func receiveFile(from io.Reader, root *os.Root, f File) error {
	file, err := root.OpenFile(f.Name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, fileMode)
	if err != nil {
		return err
	}
	sum := crc32.New(castagnoli)
	_, err = io.CopyN(io.MultiWriter(file, sum, partReceived{}), from, f.Size)
	var want [checksumBytes]byte
	if err == nil {
		_, err = io.ReadFull(from, want[:])
	}
	if err == nil && binary.LittleEndian.Uint32(want[:]) != sum.Sum32() {
		err = fmt.Errorf("wrong checksum: %w", ErrCorrupt)
	}
	if err == nil {
		err = file.Sync()
	}
	return errors.Join(err, file.Close())
}

// partReceived is told of each part of a file that is written.
type partReceived struct{}

func (partReceived) Write(p []byte) (int, error) {
	failpoint.Hit(failpoint.ReceiveMiddle)
	return len(p), nil
}
