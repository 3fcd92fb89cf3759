package backup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/cenkalti/backoff/v7"
	"golang.org/x/oauth2"
	"golang.org/x/oauth2/google"
)

// googleBucket is a bucket of Google Cloud Storage, accessed through its JSON API. Google's client library would double
// the size of the binary.
type googleBucket struct {
	client watchdog
	host   string // with the scheme
	name   string
	pause  time.Duration // the first retry delay; later ones grow exponentially
}

const (
	// googleChunk is how much of an object is sent at once, and sent again after an error. It must be a multiple of
	// 256 KiB.
	googleChunk = 16 << 20
	googleTries = 6
)

// googleBusyError is a response after which the whole operation may succeed if it is repeated.
type googleBusyError struct{ error }

func openGoogle(ctx context.Context, name string, query url.Values, stall time.Duration) (provider, error) {
	anonymous, err := strconv.ParseBool(cmp.Or(take(query, "anonymous"), "false"))
	if err != nil {
		return nil, errors.New("anonymous must be true or false")
	}
	universe := take(query, "universe_domain")
	if zonal, _ := strconv.ParseBool(take(query, "zonal")); zonal {
		return nil, errors.New("a zonal bucket can't have backups; take one of another storage class")
	}
	b := &googleBucket{client: watchdog{withoutRedirects(nil).Do, stall}, name: name, pause: time.Second}
	if emulator := os.Getenv("STORAGE_EMULATOR_HOST"); emulator != "" {
		if !strings.Contains(emulator, "://") {
			emulator = "http://" + emulator
		}
		at, err := url.Parse(emulator)
		if err != nil {
			return nil, fmt.Errorf("STORAGE_EMULATOR_HOST: %w", err)
		}
		b.host = at.Scheme + "://" + at.Host // the variable may have a path too, which is dropped
		anonymous = true
	} else if os.Getenv("STORAGE_EMULATOR_HOST_GRPC") != "" {
		return nil, errors.New("set STORAGE_EMULATOR_HOST, too: the bucket is used by HTTP")
	}
	anonymous = take(query, "access_id") == "-" || anonymous
	query.Del("private_key_path")  // it would sign URLs
	query.Del("grpc")              // the JSON API gives the same results
	for parameter := range query { // take has removed the known ones
		return nil, fmt.Errorf("unknown parameter %q", parameter)
	}
	if anonymous {
		b.host = cmp.Or(b.host, "https://storage."+cmp.Or(universe, "googleapis.com"))
		return b, nil
	}
	// The context must outlive this call, because it refreshes the OAuth tokens.
	// A refresh ignores the context of the request that needs it, so it has a time limit of its own.
	ctx = context.WithValue(context.WithoutCancel(ctx), oauth2.HTTPClient, &http.Client{Timeout: stall})
	credentials, err := google.FindDefaultCredentials(ctx, "https://www.googleapis.com/auth/cloud-platform")
	if err != nil {
		return nil, err
	}
	domain, err := credentials.GetUniverseDomain()
	if err != nil {
		return nil, err
	}
	// The URL isn't trusted, so never send the token to a domain that it names.
	if universe != "" && universe != domain {
		return nil, fmt.Errorf("universe_domain is %s, and the credentials are for %s", universe, domain)
	}
	b.host = "https://storage." + domain
	b.client.send = withoutRedirects(&oauth2.Transport{Source: credentials.TokenSource}).Do
	return b, nil
}

// object returns the URL of an object.
func (b *googleBucket) object(key string) string {
	return b.host + "/storage/v1/b/" + url.PathEscape(b.name) + "/o/" + url.PathEscape(key)
}

// call sends a request, and retries network errors and transient statuses with exponential backoff, so the request must
// be idempotent. It returns an error unless the status is 2xx or one of accept.
func (b *googleBucket) call(
	ctx context.Context, method, url string, header http.Header, body []byte, accept ...int,
) (*http.Response, error) {
	pauses := backoff.NewExponentialBackOff()
	pauses.InitialInterval = b.pause
	response, err := backoff.Retry(ctx, func() (*http.Response, error) {
		r, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
		if err != nil {
			return nil, backoff.Permanent(err)
		}
		if header != nil {
			r.Header = header.Clone()
		}
		response, err := b.client.Do(r)
		if err != nil {
			return nil, err
		}
		if response.StatusCode/100 == 2 {
			return response, nil
		}
		if slices.Contains(accept, response.StatusCode) {
			return response, nil
		}
		err = refusal(response)
		if transientStatus(response.StatusCode) {
			return nil, googleBusyError{err}
		}
		return nil, backoff.Permanent(err)
	}, backoff.WithMaxTries(googleTries), backoff.WithBackOff(pauses))
	return response, backoff.LastError(err)
}

// refusal turns an error response into an error, and closes its body.
func refusal(response *http.Response) error {
	text, _ := io.ReadAll(io.LimitReader(response.Body, 4<<10))
	_ = response.Body.Close()
	var body struct{ Error struct{ Message string } }
	_ = json.Unmarshal(text, &body)
	err := fmt.Errorf("response from Google Cloud Storage: %s: %s",
		response.Status, cmp.Or(body.Error.Message, string(text)))
	if response.StatusCode == http.StatusNotFound {
		return fmt.Errorf("%w: %w", fs.ErrNotExist, err)
	}
	return err
}

func (b *googleBucket) list(ctx context.Context, prefix string) ([]object, error) {
	var all []object
	query := url.Values{"prefix": {prefix}, "fields": {"kind,nextPageToken,items(name,size,updated)"}}
	for {
		response, err := b.call(ctx, http.MethodGet, strings.TrimSuffix(b.object(""), "/")+"?"+query.Encode(), nil, nil)
		if err != nil {
			return nil, err
		}
		var page struct {
			Kind          string
			NextPageToken string
			Items         []struct {
				Name    string
				Size    int64 `json:",string"`
				Updated time.Time
			}
		}
		err = json.NewDecoder(response.Body).Decode(&page)
		if err := errors.Join(err, response.Body.Close()); err != nil {
			return nil, fmt.Errorf("list the bucket %s: %w", b.name, err)
		}
		// Google leaves out the items of an empty page. Only the kind tells that page from any other JSON.
		if page.Items == nil && page.Kind != "storage#objects" {
			return nil, errIncompleteList
		}
		for _, o := range page.Items {
			all = append(all, object{key: o.Name, size: o.Size, modified: o.Updated})
		}
		if page.NextPageToken == "" {
			return all, nil
		}
		query.Set("pageToken", page.NextPageToken)
	}
}

func (b *googleBucket) open(ctx context.Context, key string, offset int64) (io.ReadCloser, error) {
	header := http.Header{}
	if offset > 0 {
		header.Set("Range", fmt.Sprintf("bytes=%d-", offset))
	}
	response, err := b.call(ctx, http.MethodGet, b.object(key)+"?alt=media", header, nil)
	if err != nil {
		return nil, err
	}
	if response.StatusCode != http.StatusPartialContent { // the response has the whole object, not just a range
		return skip(response.Body, offset)
	}
	return response.Body, nil
}

func (b *googleBucket) transient(err error) bool { return errors.As(err, new(googleBusyError)) }

// put sends the object in chunks, as a resumable upload. The object appears when the last chunk has arrived. Google
// removes an unfinished upload after a week.
func (b *googleBucket) put(ctx context.Context, key string, from source) error {
	query := url.Values{"uploadType": {"resumable"}, "name": {key}}
	header := http.Header{"X-Upload-Content-Type": {contentType}}
	to := b.host + "/upload/storage/v1/b/" + url.PathEscape(b.name) + "/o?" + query.Encode()
	response, err := b.call(ctx, http.MethodPost, to, header, nil)
	if err != nil {
		return err
	}
	_ = response.Body.Close()
	to = response.Header.Get("Location")

	r := from()
	chunk := new(bytes.Buffer)
	var offset int64 // how many bytes the server has stored
	stalled := 0     // how many requests have stored nothing
	for {
		_, err := io.CopyN(chunk, r, googleChunk-int64(chunk.Len()))
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		// The total size is unknown until the last chunk, where giving it completes the upload.
		end := offset + int64(chunk.Len())
		total := "*"
		if errors.Is(err, io.EOF) {
			total = strconv.FormatInt(end, 10)
		}
		part := fmt.Sprintf("bytes %d-%d/%s", offset, end-1, total)
		if chunk.Len() == 0 {
			part = "bytes */" + total
		}
		header := http.Header{"Content-Range": {part}}
		response, err := b.call(ctx, http.MethodPut, to, header, chunk.Bytes(),
			http.StatusPermanentRedirect, http.StatusGone, http.StatusNotFound)
		if err != nil {
			return err
		}
		// Google has lost the upload's session, or has let it expire. Only a new upload can succeed.
		if response.StatusCode == http.StatusGone || response.StatusCode == http.StatusNotFound {
			return googleBusyError{refusal(response)}
		}
		_ = response.Body.Close()
		if response.StatusCode != http.StatusPermanentRedirect { // in this protocol, 308 means "resume incomplete"
			return nil
		}
		stored := int64(0) // the server may have stored only a prefix of the chunk
		if _, last, found := strings.Cut(response.Header.Get("Range"), "-"); found {
			if stored, err = strconv.ParseInt(last, 10, 64); err != nil {
				return fmt.Errorf("unknown range in the response from Google Cloud Storage: %q",
					response.Header.Get("Range"))
			}
			stored++ // the range includes its last byte
		}
		if stored == offset {
			stalled++
		}
		if stored < offset || stored > end || stalled == googleTries {
			return fmt.Errorf("upload to Google Cloud Storage: it stored %d bytes of %s, but %d were sent",
				stored, key, end)
		}
		// net/http may still be reading a request's body after the response has arrived, so the next chunk gets a
		// buffer of its own.
		rest := chunk.Bytes()[stored-offset:]
		chunk = bytes.NewBuffer(append(make([]byte, 0, googleChunk+bytes.MinRead), rest...))
		offset = stored
	}
}

func (b *googleBucket) remove(ctx context.Context, key string) error {
	response, err := b.call(ctx, http.MethodDelete, b.object(key), nil, nil, http.StatusNotFound)
	if err != nil {
		return err
	}
	return response.Body.Close()
}

// uploads returns none, because Google removes unfinished uploads itself.
func (b *googleBucket) uploads(context.Context, string) ([]upload, error) { return nil, nil }

func (b *googleBucket) abort(context.Context, upload) error { return nil }
