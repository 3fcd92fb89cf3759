package ndjson

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"time"

	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/budget"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// read cuts the body into lines and starts each. It returns io.EOF at the end of the body, nil if the import was
// stopped, or else the error of the read. Blank lines are skipped, but have a number.
func (im *importRun) read(ctx, waits context.Context, body *bufio.Reader) error {
	for number := 1; ; number++ {
		// Under a rate limit, don't read the next line while the window is full. The line would hold memory for a long
		// time.
		if im.limited() {
			im.awaitWindow()
		}
		account := im.opts.Accounts.Open(fair.OwnerOf(ctx))
		if im.newest != nil {
			account.After = im.newest.linked // a line waits for the earlier ones to be built
		}
		text, err := im.readLine(body, &account)
		im.received += int64(len(text))
		whole := err == nil || errors.Is(err, io.EOF) // after another error, it may be half of a line
		text = bytes.TrimSpace(text)
		started := whole && len(text) > 0 && !im.stopped() && im.start(ctx, waits, number, text, &account)
		if !started {
			account.Release()
		}
		if !started && im.stopped() {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// awaitWindow waits until the window is not full, or the import ends.
func (im *importRun) awaitWindow() {
	err := im.memory.Acquire(im.reading, 1)
	if err == nil {
		im.memory.Release(1)
	}
}

// A line is in memory lineCopies times: as text, decoded, and as a command. Its goroutine takes lineBytes.
const lineCopies, lineBytes = 3, 4 << 10

// readLine reads a line like wire.ReadLine, and charges for it as it arrives. So imports slow down when their lines
// fill the node's memory.
func (im *importRun) readLine(body *bufio.Reader, account *budget.Account) ([]byte, error) {
	var line []byte
	var deadline *time.Timer
	for {
		piece, readErr := body.ReadSlice('\n')
		length := len(line) + len(piece)
		if length > im.opts.MaxLineBytes {
			return nil, wire.ErrLineTooLong
		}
		more := errors.Is(readErr, bufio.ErrBufferFull)
		broken := readErr != nil && !more && !errors.Is(readErr, io.EOF)
		if length == 0 || broken {
			return line, readErr
		}
		size := len(piece)
		if !more { // the copies are charged last, so that a slow client holds only what it has sent
			size += (lineCopies-1)*length + lineBytes
		}
		if err := account.Charge(im.reading, "the next line", int64(size)); err != nil {
			return nil, apierr.Translate(err)
		}
		line = append(line, piece...)
		if !more {
			return line, readErr
		}
		if account.Overdrawn() && deadline == nil {
			// This line holds the overdraft, so all other large requests wait for this client. The rest of the line
			// must therefore arrive within MaxTimeout, the longest time that any other body may take.
			deadline = time.AfterFunc(im.opts.MaxTimeout, im.endSlowLine)
			defer deadline.Stop()
		}
	}
}

func (im *importRun) endSlowLine() {
	im.end(apierr.New(wire.CodeTimeout, "", "a long line took more than %v to arrive while the node was short of "+
		"memory; send it faster, or raise --memory-limit", im.opts.MaxTimeout))
}
