package transport

import (
	"bufio"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"
)

func TestLongHeadersWaitForASlot(t *testing.T) {
	s := NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if CheckHeaderSize(r) != nil {
			w.WriteHeader(http.StatusRequestURITooLong)
		}
	}), Options{
		MaxConnections: 8,
		MaxTimeout:     time.Minute,
		Logger:         slog.New(slog.DiscardHandler),
		Metrics:        NewMetrics(nil),
	})
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- s.Serve(listener) }()
	defer func() {
		if err := errors.Join(s.Shutdown(t.Context()), <-served); err != nil {
			t.Error(err)
		}
	}()
	for range LongHeaderSlots {
		s.longHeaders <- struct{}{}
	}
	short, err := http.Get("http://" + listener.Addr().String()) // a short header needs none
	if err != nil || short.StatusCode != http.StatusOK {
		t.Fatalf("%v, %v", short, err)
	}
	short.Body.Close()
	conn, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	go io.WriteString(conn, "GET /livez?"+strings.Repeat("x", 2*LongHeaderBytes)+" HTTP/1.1\r\nHost: localhost\r\n\r\n")
	reader := bufio.NewReader(conn)
	_ = conn.SetReadDeadline(time.Now().Add(200 * time.Millisecond))
	if _, err := reader.Peek(1); err == nil {
		t.Fatal("the header was read without a slot")
	}
	<-s.longHeaders
	_ = conn.SetReadDeadline(time.Now().Add(10 * time.Second))
	response, err := http.ReadResponse(reader, nil)
	if err != nil || response.StatusCode != http.StatusRequestURITooLong {
		t.Fatalf("%v, %v", response, err)
	}
	response.Body.Close()
}
