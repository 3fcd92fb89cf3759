package transport

import (
	"crypto/tls"
	"io"
	"log"
	"net"
	"net/http"
	"time"
)

// Borrow serves a handler on a listener until giveBack is called, which leaves the listener open for a Server. Without
// TLS, config is nil.
func Borrow(l *net.TCPListener, config func() *tls.Config, handler http.Handler) (giveBack func() error) {
	s := &http.Server{Handler: handler, ReadTimeout: readHeaderTimeout, ErrorLog: log.New(io.Discard, "", 0)}
	s.SetKeepAlivesEnabled(false)
	var borrowed net.Listener = onceClosed{l, func() error { return l.SetDeadline(time.Now()) }}
	if config != nil {
		borrowed = tls.NewListener(borrowed, serverTLS(config))
	}
	returned := make(chan struct{})
	go func() {
		defer close(returned)
		_ = s.Serve(borrowed) // if the listener fails, the Server reports that
	}()
	return func() error {
		_ = s.Close()
		<-returned
		return l.SetDeadline(time.Time{})
	}
}
