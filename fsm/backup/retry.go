package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"time"
)

const (
	// retryLimit is how long an operation is retried, counted from its first failure.
	retryLimit = time.Minute
	// The first repetition follows at once. The pauses then double from minPause to maxPause.
	minPause = 100 * time.Millisecond
	maxPause = 5 * time.Second
)

// provider is a bucket of an object store. It retries a request that gets no response or a transient status a few
// times, so that one bad part doesn't restart a large upload.
type provider interface {
	bucket
	// transient reports whether err is an error response from the store after which a retry may succeed.
	transient(err error) bool
}

func transientStatus(status int) bool {
	switch status {
	case http.StatusRequestTimeout, http.StatusTooManyRequests, http.StatusInternalServerError,
		http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return true
	}
	return false
}

// retrying retries the operations that a provider gives up on, and resumes broken downloads. A retry is safe even if
// the earlier attempt succeeded and only its response was lost: no write is conditional, and a repeated write stores
// the same bytes.
type retrying struct {
	provider provider
	reached  atomic.Bool // an operation has succeeded
}

func (r *retrying) do(ctx context.Context, attempt func() error) error {
	err := attempt()
	deadline := time.Now().Add(retryLimit)
	for pause := time.Duration(0); err != nil; pause = min(max(2*pause, minPause), maxPause) {
		if ctx.Err() != nil || !r.worthRepeating(err) || time.Until(deadline) < pause {
			return err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return fmt.Errorf("%w (%w)", err, ctx.Err())
		}
		err = attempt()
	}
	r.reached.Store(true)
	return nil
}

func (r *retrying) worthRepeating(err error) bool {
	failed, ok := errors.AsType[*networkError](err)
	switch {
	case !ok:
		return r.provider.transient(err)
	case failed.phase == receiving:
		return true
	case errors.Is(err, errStalled): // the provider has already spent long enough retrying the stalled request
		return false
	}
	// Retry a failure to connect only if the store has been reached before. Otherwise its address or certificate is
	// probably wrong, and the user should see the error at once.
	return failed.phase == sending || r.reached.Load()
}

func (r *retrying) list(ctx context.Context, prefix string) (all []object, err error) {
	err = r.do(ctx, func() error {
		all, err = r.provider.list(ctx, prefix)
		return err
	})
	return all, err
}

func (r *retrying) put(ctx context.Context, key string, from source) error {
	return r.do(ctx, func() error { return r.provider.put(ctx, key, from) })
}

func (r *retrying) remove(ctx context.Context, key string) error {
	return r.do(ctx, func() error { return r.provider.remove(ctx, key) })
}

func (r *retrying) uploads(ctx context.Context, prefix string) (all []upload, err error) {
	err = r.do(ctx, func() error {
		all, err = r.provider.uploads(ctx, prefix)
		return err
	})
	return all, err
}

func (r *retrying) abort(ctx context.Context, u upload) error {
	return r.do(ctx, func() error { return r.provider.abort(ctx, u) })
}

func (r *retrying) open(ctx context.Context, key string, offset int64) (io.ReadCloser, error) {
	d := &download{ctx: ctx, bucket: r, key: key, offset: offset}
	if err := r.do(ctx, d.connect); err != nil {
		return nil, err
	}
	return d, nil
}

// download reads an object. Its connection may break any number of times, as long as bytes arrive in between.
type download struct {
	ctx    context.Context //nolint:containedctx // of open
	bucket *retrying
	key    string
	offset int64
	body   io.ReadCloser // nil after the connection has broken
}

func (d *download) connect() error {
	if d.body != nil {
		return nil
	}
	// Resume one byte early. The connection may have broken after the object's last byte, and stores refuse a request
	// for an empty range.
	overlap := min(d.offset, 1)
	body, err := d.bucket.provider.open(d.ctx, d.key, d.offset-overlap)
	if err != nil {
		return err
	}
	d.body, err = skip(body, overlap)
	return err
}

func (d *download) Read(p []byte) (n int, err error) {
	var end error
	err = d.bucket.do(d.ctx, func() error {
		err := d.connect()
		if err != nil {
			return err
		}
		n, err = d.body.Read(p)
		d.offset += int64(n)
		if err == nil || errors.Is(err, io.EOF) {
			end = err
			return nil
		}
		_ = d.Close()
		if n > 0 { // return the bytes that did arrive; the next Read reconnects
			return nil
		}
		return err
	})
	if err != nil {
		return 0, err
	}
	return n, end
}

func (d *download) Close() error {
	body := d.body
	if body == nil {
		return nil
	}
	d.body = nil
	return body.Close()
}

// skip discards the first bytes of a body. It closes the body if that fails.
func skip(body io.ReadCloser, bytes int64) (io.ReadCloser, error) {
	if _, err := io.CopyN(io.Discard, body, bytes); err != nil {
		return nil, errors.Join(err, body.Close())
	}
	return body, nil
}
