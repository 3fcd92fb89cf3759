package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/modelcontextprotocol/go-sdk/mcp"
	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

const (
	// mcpTimeout is the default of --timeout. It is short because a user is waiting for the agent, but long enough for
	// an election of about 2 s.
	mcpTimeout = 10 * time.Second
	// mcpShutdownTimeout is how long running requests may continue when the HTTP server stops.
	mcpShutdownTimeout = 5 * time.Second
)

func (a *app) mcpCommand() *cobra.Command {
	var (
		m                  memories
		owner              ownerFlag
		readOnly, insecure bool
		listen             string
	)
	cmd := &cobra.Command{
		Use:   "mcp",
		Short: "Give agents a memory, through the Model Context Protocol",
		Long: `Serves tools with which a model remembers, searches and forgets texts in a collection. A
client starts the command and talks to it over standard input and output:

  claude mcp add memory -- snipctl mcp
  {"mcpServers": {"memory": {"command": "snipctl", "args": ["mcp"]}}}

With --listen, it serves many clients over HTTP, at /mcp. Each client then sends its own
token, which the nodes check; --token is not used. The scope of a token limits what its
client can see and change.

Without --timeout, requests to the nodes take 10 s at most. Texts are found by meaning if
the collection has an embedder:

  snipctl collection create memory --embedder NAME

If several owners share the collection, create it with --ids per_owner, so that each has
its own ids.`,
	}
	f := cmd.Flags()
	f.StringVar(&m.collection, "collection", "memory", "collection with the memories; created by the first write")
	f.Var(&owner, "owner", "use only the memories of this owner, as TYPE/ID (default: all that the token may see)")
	f.BoolVar(&readOnly, "read-only", false, "offer only the tools that read")
	f.StringVar(&listen, "listen", "", "serve HTTP on this address, such as 127.0.0.1:8010, instead of standard input")
	f.BoolVar(&insecure, "insecure", false, "allow listening beyond loopback; there is no TLS, so put a proxy in front")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		m.owner = owner.one()
		if !cmd.Flags().Changed("timeout") {
			a.timeout = mcpTimeout
		}
		if listen != "" {
			return a.serveMCP(cmd.Context(), &m, readOnly, listen, insecure)
		}
		cl, err := a.client()
		if err != nil {
			return err
		}
		m.client = func(*mcp.CallToolRequest) *client.Client { return cl }
		streams := &mcp.IOTransport{Reader: io.NopCloser(a.stdin), Writer: unclosed{a.stdout}}
		err = m.server(readOnly).Run(cmd.Context(), streams)
		if cmd.Context().Err() != nil || errors.Is(err, io.EOF) {
			return nil // the client has stopped it
		}
		return err
	}
	return cmd
}

type unclosed struct{ io.Writer }

func (unclosed) Close() error { return nil }

// serveMCP serves the tools over HTTP until the context ends.
func (a *app) serveMCP(ctx context.Context, m *memories, readOnly bool, listen string, insecure bool) error {
	addr, err := net.ResolveTCPAddr("tcp", listen)
	if err != nil {
		return usagef("--listen: %v; write host and port, such as 127.0.0.1:8010", err)
	}
	if !addr.IP.IsLoopback() && !insecure {
		return usagef("--listen: %s can be reached from other machines, and tokens would travel unencrypted; "+
			"listen on 127.0.0.1 behind a proxy with TLS, or give --insecure", listen)
	}
	o := a.clientOptions()
	o.Token = ""
	if o.CertsDir != "" {
		// Don't load the client certificate: it would give its rights to every MCP client.
		if o.TLS, err = rootsOnly(o.CertsDir); err != nil {
			return err
		}
		o.CertsDir = ""
	}
	cl, err := client.New(a.endpoints, o)
	if err != nil {
		return fmt.Errorf("set up the client: %w", err)
	}
	defer cl.Close()
	m.client = func(r *mcp.CallToolRequest) *client.Client { return cl.WithToken(bearerToken(r.GetExtra().Header)) }

	listener, err := net.ListenTCP("tcp", addr)
	if err != nil {
		return err
	}
	server := m.server(readOnly)
	tools := mcp.NewStreamableHTTPHandler(func(*http.Request) *mcp.Server { return server }, &mcp.StreamableHTTPOptions{
		Stateless: true, JSONResponse: true, PropagateRequestCancellation: true,
	})
	mux := http.NewServeMux()
	mux.Handle("/mcp", m.guard(cl, tools))
	h := &http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute}
	stopped := make(chan struct{})
	defer context.AfterFunc(ctx, func() {
		defer close(stopped)
		stopping, cancel := context.WithTimeout(context.Background(), mcpShutdownTimeout)
		defer cancel()
		_ = h.Shutdown(stopping)
	})()
	fmt.Fprintf(a.stderr, "serving http://%s/mcp\n", listener.Addr())
	if err := h.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	<-stopped // Serve returns at once, and requests may go on
	return nil
}

func rootsOnly(certsDir string) (*tls.Config, error) {
	ca, err := os.ReadFile(filepath.Join(certsDir, "ca.crt"))
	if err != nil {
		return nil, fmt.Errorf("--certs-dir: %w", err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(ca) {
		return nil, fmt.Errorf("--certs-dir: ca.crt has no certificate")
	}
	return &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}, nil
}

func bearerToken(h http.Header) string {
	scheme, token, _ := strings.Cut(h.Get("Authorization"), " ")
	if !strings.EqualFold(scheme, "Bearer") {
		return ""
	}
	return strings.TrimSpace(token)
}

// guard refuses requests from web pages, which could reach this server through a local user's browser, and requests
// whose token the nodes don't accept. The SDK's handler checks the Host header on loopback, against DNS rebinding.
func (m *memories) guard(cl *client.Client, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Origin") != "" {
			http.Error(w, "web pages may not use this server", http.StatusForbidden)
			return
		}
		// Any read validates the token. Other errors are ignored here; the tool call reports them.
		_, _, err := cl.WithToken(bearerToken(r.Header)).GetDocument(r.Context(), m.collection, "-")
		if client.CodeOf(err) == wire.CodeUnauthorized {
			w.Header().Set("WWW-Authenticate", "Bearer")
			http.Error(w, message(err), http.StatusUnauthorized)
			return
		}
		next.ServeHTTP(w, r)
	})
}
