package hub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/cenkalti/backoff/v7"
)

const (
	// stallTimeout is how long the hub may send nothing. A mirror may first have to fetch the file itself.
	stallTimeout = time.Minute
	maxRedirects = 10
)

var (
	errUnreachable = errors.New("the connection failed")
	errStalled     = fmt.Errorf("no response for %v", stallTimeout)
)

// newClient returns a client that honours HTTPS_PROXY, HTTP_PROXY and NO_PROXY.
func newClient() *http.Client {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.DisableCompression = true // sizes, ranges and ETags must be those of the file itself
	return &http.Client{Transport: transport, CheckRedirect: func(next *http.Request, via []*http.Request) error {
		if len(via) >= maxRedirects {
			return errors.New("too many redirects")
		}
		if first := via[0].URL; next.URL.Host != first.Host || next.URL.Scheme != first.Scheme {
			// Large files are on a CDN, which must not get the token. Their checksum is in the hub's redirect.
			if next.Method == http.MethodHead && next.Response.Header.Get("X-Linked-Etag") != "" {
				return http.ErrUseLastResponse
			}
			next.Header.Del("Authorization")
		}
		return nil
	}}
}

// host names the hub in errors. Its URL might have a password.
func (s *Source) host() string {
	if u, err := url.Parse(s.o.Endpoint); err == nil && u.Host != "" {
		return u.Host
	}
	return "HF_ENDPOINT"
}

func (s *Source) request(ctx context.Context, client *http.Client, method, name string, header http.Header) (
	*http.Response, error,
) {
	u, err := url.Parse(s.o.Endpoint)
	if err != nil || !isHTTP(u) {
		return nil, backoff.Permanent(errors.New("it must be a URL such as https://huggingface.co"))
	}
	// A revision such as refs/pr/1 is one element of the path.
	u = u.JoinPath(s.repository, "resolve", url.PathEscape(cmp.Or(s.commit, s.revision)), name)
	request, err := http.NewRequestWithContext(ctx, method, u.String(), nil)
	if err != nil {
		return nil, unreachable(ctx, err)
	}
	request.Header = header
	header.Set("User-Agent", "snipdb")
	confidential := u.Scheme == "https" || u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback()
	withToken := s.o.Token != "" && confidential && !s.tokenRefused
	if withToken {
		header.Set("Authorization", "Bearer "+s.o.Token)
	}
	response, err := client.Do(request)
	if err != nil {
		return nil, unreachable(ctx, err)
	}
	if withToken && response.StatusCode == http.StatusUnauthorized {
		// The hub refuses an expired token even for a public model, which needs none.
		response.Body.Close()
		s.tokenRefused = true
		header.Del("Authorization")
		return s.request(ctx, client, method, name, header)
	}
	return response, nil
}

func isHTTP(u *url.URL) bool { return (u.Scheme == "https" || u.Scheme == "http") && u.Host != "" }

// unreachable returns the error for a failed connection, without the URL, which may be a signed one.
func unreachable(ctx context.Context, err error) error {
	if withURL, ok := errors.AsType[*url.Error](err); ok {
		err = withURL.Err
	}
	return fmt.Errorf("%w: %v", errUnreachable, cmp.Or(context.Cause(ctx), err))
}

// remoteFile is what the hub says about a file.
type remoteFile struct {
	commit, checksum string
	size             int64 // -1 if it is unknown
}

// describe asks the hub about a file. If the model lacks it, the error is fs.ErrNotExist.
func (s *Source) describe(ctx context.Context, client *http.Client, name string) (remoteFile, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, stallTimeout, errStalled)
	defer cancel()
	response, err := s.request(ctx, client, http.MethodHead, name, http.Header{})
	if err != nil {
		return remoteFile{}, err
	}
	response.Body.Close()
	// header returns a header of the response, or else of the redirects that led to it.
	header := func(name string) string {
		for r := response; r != nil; r = r.Request.Response {
			if value := r.Header.Get(name); value != "" {
				return value
			}
		}
		return ""
	}
	remote := remoteFile{size: -1}
	if commit := header("X-Repo-Commit"); commitHash.MatchString(commit) {
		remote.commit = commit
	}
	if response.StatusCode == http.StatusNotFound {
		// The error code tells a missing file from a missing model. A mirror may send none, but if the commit is known,
		// the model exists.
		code := header("X-Error-Code")
		fileIsMissing := code == "EntryNotFound" || code == "" && s.commit != ""
		if fileIsMissing {
			return remote, backoff.Permanent(missingError("it has no " + name))
		}
	}
	if response.StatusCode >= http.StatusBadRequest {
		return remoteFile{}, s.statusError(response)
	}
	// For a large file the response is a redirect to the CDN, and the X-Linked headers describe the file itself.
	etag := cmp.Or(header("X-Linked-Etag"), header("Etag"))
	remote.checksum = strings.Trim(strings.TrimPrefix(etag, "W/"), `"`)
	if cmp.Or(remote.commit, s.commit) == "" || !checksumForm.MatchString(remote.checksum) {
		return remoteFile{}, backoff.Permanent(errors.New("the response has no commit or no checksum, so the file " +
			"can't be checked. Check HF_ENDPOINT, or copy the model's files into a folder and give that"))
	}
	if size, err := strconv.ParseInt(header("X-Linked-Size"), 10, 64); err == nil {
		remote.size = size
	} else if response.StatusCode == http.StatusOK {
		remote.size = response.ContentLength
	}
	return remote, nil
}

// statusError explains a response that isn't the file. The error is permanent unless a retry may help.
func (s *Source) statusError(response *http.Response) error {
	err := fmt.Errorf("status %d", response.StatusCode)
	switch status := response.StatusCode; {
	case status == http.StatusUnauthorized && s.tokenRefused:
		return backoff.Permanent(fmt.Errorf("%w: the token has expired or is wrong, and there is no public model of "+
			"this name. Check the name; for a private or gated model, set HF_TOKEN or run `hf auth login`", err))
	case status == http.StatusUnauthorized, status == http.StatusForbidden, status == http.StatusNotFound:
		// The hub doesn't tell a private model from one that doesn't exist.
		return backoff.Permanent(fmt.Errorf("%w: there is no such folder here, and no such model or revision there. "+
			"Check the name; a private or gated model needs a valid HF_TOKEN", err))
	case status == http.StatusTooManyRequests:
		return &rateLimitError{reset: resetAfter(response.Header)}
	case status >= http.StatusInternalServerError:
		return err
	}
	return backoff.Permanent(err)
}
