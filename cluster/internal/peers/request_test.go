package peers

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
)

type echoRequest struct {
	Text string `json:"text"`
	// Extra is a field that a newer release may add.
	Extra string `json:"extra,omitempty"`
}

type echoResponse struct {
	Text string `json:"text"`
	From string `json:"from"`
}

// peerPair starts a server with routes, and returns a function that calls it from another node.
func peerPair(t *testing.T, routes func(*http.ServeMux)) (call func(ctx context.Context, node, route string, req, resp any) error) {
	t.Helper()
	b, a := start(t, "n2", "c1"), start(t, "n1", "c1")
	h := http.NewServeMux()
	routes(h)
	b.Serve(h)
	t.Cleanup(func() {
		a.Close()
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		if err := b.Shutdown(ctx); err != nil {
			t.Errorf("shutdown: %v", err)
		}
	})
	return func(ctx context.Context, node, route string, req, resp any) error {
		return a.Call(ctx, b.Addr(), node, route, req, resp)
	}
}

func echoRoute(h *http.ServeMux) {
	Handle(h, "echo", func(ctx context.Context, req *echoRequest) (*echoResponse, error) {
		return &echoResponse{Text: req.Text, From: Caller(ctx)}, nil
	})
}

func TestManyCallsAtOnce(t *testing.T) {
	call := peerPair(t, echoRoute)
	var wg sync.WaitGroup
	for i := range 50 {
		wg.Go(func() {
			text, resp := fmt.Sprint("call ", i), echoResponse{}
			node := []string{"n2", ""}[i%2]
			if err := call(t.Context(), node, "echo", echoRequest{Text: text}, &resp); err != nil {
				t.Error(err)
			}
			if resp.Text != text || resp.From != "n1" {
				t.Errorf("call %d: answer %+v", i, resp)
			}
		})
	}
	wg.Wait()
}

func TestACallReachesOnlyTheRightNode(t *testing.T) {
	call := peerPair(t, echoRoute)
	// This connection was made without naming a node, so the next call can't use it.
	must(t, call(t.Context(), "", "echo", echoRequest{}, &echoResponse{}))
	if err := call(t.Context(), "n3", "echo", echoRequest{}, &echoResponse{}); !errors.Is(err, ErrWrongNode) {
		t.Errorf("error is %v; want %v", err, ErrWrongNode)
	}
}

func TestErrorsOfACallKeepTheirCode(t *testing.T) {
	call := peerPair(t, func(h *http.ServeMux) {
		Handle(h, "coded", func(context.Context, *echoRequest) (*echoResponse, error) {
			return nil, fmt.Errorf("wrapped: %w", newRemoteError("not_leader", "ask %s", "n3"))
		})
		Handle(h, "plain", func(context.Context, *echoRequest) (*echoResponse, error) {
			return nil, errors.New("disk on fire")
		})
		Handle(h, "panic", func(context.Context, *echoRequest) (*echoResponse, error) {
			panic("a bug")
		})
		Handle(h, "large", func(context.Context, *echoRequest) (*echoResponse, error) {
			return &echoResponse{Text: strings.Repeat("x", maxRequestBytes)}, nil
		})
	})
	for _, c := range []struct {
		route, code, text string
		request           any
	}{
		{"coded", "not_leader", "ask n3", echoRequest{}},
		{"plain", codeInternal, "disk on fire", echoRequest{}},
		{"panic", codeInternal, "the handler failed", echoRequest{}},
		{"large", codeInternal, "response of", echoRequest{}},
		{"absent", codeNoRoute, "older release", echoRequest{}},
		{"coded", codeBadRequest, "cannot unmarshal", []int{1}},
	} {
		err := call(t.Context(), "n2", c.route, c.request, &echoResponse{})
		var remote *RemoteError
		if !errors.As(err, &remote) || remote.Code != c.code || !strings.Contains(remote.Message, c.text) {
			t.Errorf("%s: error is %v; want code %s and %q", c.route, err, c.code, c.text)
		}
	}
}

func TestUnknownFieldsAreIgnored(t *testing.T) {
	call := peerPair(t, func(h *http.ServeMux) {
		Handle(h, "echo", func(_ context.Context, req *struct{ Text string }) (*echoRequest, error) {
			return &echoRequest{Text: req.Text, Extra: "news"}, nil
		})
	})
	var resp echoResponse
	if err := call(t.Context(), "n2", "echo", echoRequest{Text: "a", Extra: "news"}, &resp); err != nil ||
		resp.Text != "a" {
		t.Errorf("answer %+v, %v", resp, err)
	}
}

func TestALargeRequestIsRefused(t *testing.T) {
	call := peerPair(t, echoRoute)
	err := call(t.Context(), "n2", "echo", echoRequest{Text: strings.Repeat("x", maxRequestBytes)}, &echoResponse{})
	if err == nil || !strings.Contains(err.Error(), "at most") {
		t.Errorf("error is %v", err)
	}
}

func TestTheHandlerHasTheDeadlineOfTheCall(t *testing.T) {
	left := make(chan time.Duration, 2)
	call := peerPair(t, func(h *http.ServeMux) {
		Handle(h, "wait", func(ctx context.Context, _ *echoRequest) (*echoResponse, error) {
			deadline, _ := ctx.Deadline()
			left <- time.Until(deadline)
			<-ctx.Done()
			return nil, ctx.Err()
		})
	})
	const limit = time.Second
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	start := time.Now()
	err := call(ctx, "n2", "wait", echoRequest{}, &echoResponse{})
	// Both sides time out at the same moment, so either error may come first.
	var remote *RemoteError
	if !errors.Is(err, context.DeadlineExceeded) && !(errors.As(err, &remote) && remote.Code == codeTimeout) {
		t.Errorf("error is %v", err)
	}
	if d := time.Since(start); d > 5*time.Second {
		t.Errorf("the call took %v", d)
	}
	if d := <-left; d > limit {
		t.Errorf("the handler had %v left of %v", d, limit)
	}
}

func TestACancelledCallEndsTheHandler(t *testing.T) {
	started, ended := make(chan struct{}), make(chan struct{})
	call := peerPair(t, func(h *http.ServeMux) {
		Handle(h, "wait", func(ctx context.Context, _ *echoRequest) (*echoResponse, error) {
			close(started)
			<-ctx.Done()
			close(ended)
			return nil, ctx.Err()
		})
	})
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		<-started
		cancel()
	}()
	if err := call(ctx, "n2", "wait", echoRequest{}, &echoResponse{}); !errors.Is(err, context.Canceled) {
		t.Errorf("error is %v", err)
	}
	select {
	case <-ended:
	case <-time.After(10 * time.Second):
		t.Error("the handler goes on after the call was cancelled")
	}
}

func TestShutdownEndsASlowHandler(t *testing.T) {
	b, a := start(t, "n2", "c1"), start(t, "n1", "c1")
	h := http.NewServeMux()
	started := make(chan struct{})
	var cut atomic.Bool
	Handle(h, "wait", func(ctx context.Context, _ *echoRequest) (*echoResponse, error) {
		close(started)
		<-ctx.Done()
		cut.Store(true)
		return nil, ctx.Err()
	})
	b.Serve(h)
	result := make(chan error, 1)
	go func() {
		result <- a.Call(t.Context(), b.Addr(), "", "wait", echoRequest{}, &echoResponse{})
	}()
	<-started
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := b.Shutdown(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("shutdown: %v", err)
	}
	if err := <-result; err == nil {
		t.Error("the call succeeded")
	}
	within(t, "the handler's context ends", cut.Load)
}

func TestACallEndsWithItsContextWhenTheBodyDoesNotCome(t *testing.T) {
	release := make(chan struct{})
	call := peerPair(t, func(h *http.ServeMux) {
		h.HandleFunc("POST "+routePrefix+"stall", func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Length", "100")
			_, _ = io.WriteString(w, "{")
			_ = http.NewResponseController(w).Flush()
			select {
			case <-release:
			case <-r.Context().Done():
			}
		})
	})
	defer close(release)
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if err := call(ctx, "n2", "stall", echoRequest{}, &echoResponse{}); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("error is %v", err)
	}
}

// FuzzAnswers decodes any answer with an error. Only the code for an unknown outcome may become
// one.
func FuzzAnswers(f *testing.F) {
	f.Add(409, "application/json", []byte(`{"code":"no_leader","message":"x"}`))
	f.Add(404, "text/plain", []byte(`404`))
	f.Add(500, "application/json", []byte(`{"code":"outcome_unknown"}`))
	f.Add(400, "application/json", []byte(`{"code":1}`))
	f.Fuzz(func(t *testing.T, status int, media string, body []byte) {
		response := &http.Response{StatusCode: status, Status: http.StatusText(status),
			Header: http.Header{"Content-Type": {media}}}
		err := remoteError(response, body)
		var e *RemoteError
		if !errors.As(err, &e) || e.Code == "" {
			t.Fatalf("%d %q is the error %v", status, body, err)
		}
		got := DecodeError(err)
		if got == nil || got.Error() == "" && e.Message != "" {
			t.Fatalf("%d %q is %v for the caller", status, body, got)
		}
		var unknown *contract.OutcomeUnknownError
		if errors.As(got, &unknown) != (e.Code == codeUnknown) {
			t.Errorf("the code %q is %v", e.Code, got)
		}
	})
}

func TestErrorsKeepTheirMeaningBetweenNodes(t *testing.T) {
	for _, err := range []error{contract.ErrNoLeader, contract.ErrNotReady, contract.ErrExpired, contract.ErrTooLarge,
		contract.ErrToken, contract.ErrOldRelease} {
		if got := DecodeError(EncodeError(err)); !errors.Is(got, err) {
			t.Errorf("%v became %v", err, got)
		}
	}
	if got := DecodeError(EncodeError(&contract.NotLeaderError{})); !errors.Is(got, contract.ErrNoLeader) {
		t.Errorf("not leader became %v", got)
	}
	for _, found := range []bool{true, false} {
		var m *contract.MembershipError
		if got := DecodeError(EncodeError(&contract.MembershipError{NotFound: found, Detail: "x"})); !errors.As(got, &m) ||
			m.NotFound != found || m.Detail != "x" {
			t.Errorf("membership error became %v", got)
		}
	}
	got := DecodeError(EncodeError(&contract.OutcomeUnknownError{Cause: errors.New("x")}))
	if contract.Outcome(got) != contract.OutcomeUnknown {
		t.Errorf("unknown became %v", got)
	}
}

// http.Transport pools a connection that it dialled for a request that was then served by another connection. If the
// server closed the unused connection first, a write sent at that instant would have an unknown outcome.
func TestAConnectionThatWasNeverUsedStaysOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		routes := http.NewServeMux()
		echoRoute(routes)
		server, listener := newServer(routes, slog.New(slog.DiscardHandler)), newAcceptor("n2")
		server.ConnContext = nil // a pipe has had no handshake
		go func() { _ = server.Serve(listener) }()
		defer server.Close()
		near, far := net.Pipe()
		defer near.Close()
		listener.deliver(far, time.Second)

		time.Sleep(idleClient) // of synctest's clock
		request, _ := http.NewRequest(http.MethodPost, "http://snipdb"+routePrefix+"echo", strings.NewReader("{}"))
		if err := request.Write(near); err != nil {
			t.Fatal(err)
		}
		answer, err := http.ReadResponse(bufio.NewReader(near), request)
		if err != nil || answer.StatusCode != http.StatusOK {
			t.Fatalf("%v, %v", answer, err)
		}
	})
}
