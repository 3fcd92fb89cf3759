package peers

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

// A request over a slow link takes longer than its deadline, but each part of it arrives in time.
func TestADeadlineIsForProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer near.Close()
		defer far.Close()
		s := &stream{conn: &conn{Conn: near}}
		const timeout, size = 3 * time.Second, 4 * writePart
		must(t, s.SetDeadline(time.Now().Add(timeout)))
		go func() {
			for read := 0; read < size; read += writePart {
				time.Sleep(timeout - time.Second)
				_, _ = io.ReadFull(far, make([]byte, writePart))
			}
			time.Sleep(timeout - time.Second)
			_, _ = far.Write([]byte("ok"))
		}()
		if n, err := s.Write(make([]byte, size)); n != size || err != nil {
			t.Errorf("sent %d of %d bytes: %v", n, size, err)
		}
		if _, err := s.Read(make([]byte, 2)); err != nil {
			t.Errorf("the answer: %v", err)
		}
		begin := time.Now()
		if _, err := s.Write([]byte("x")); !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(begin) != timeout {
			t.Errorf("when nobody reads: %v after %v", err, time.Since(begin))
		}
	})
}
