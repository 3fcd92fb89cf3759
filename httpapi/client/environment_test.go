package client_test

import (
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/snipdb/snipdb/httpapi/client"
)

func TestUntrustedCertificateIsTriedOnceAtEachNode(t *testing.T) {
	var urls []string
	for range 2 {
		node := httptest.NewUnstartedServer(http.NotFoundHandler())
		node.Config.ErrorLog = log.New(io.Discard, "", 0)
		node.StartTLS()
		defer node.Close()
		urls = append(urls, node.URL)
	}
	db, err := client.New(urls, client.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	_, err = db.DeleteCollection(t.Context(), "notes")
	if e, ok := errors.AsType[*client.Error](err); !ok || e.Attempts != 2 || client.OutcomeUnknown(err) {
		t.Errorf("got %v, want two attempts and the outcome not_applied", err)
	}
}

func TestOwnHeaders(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Tenant") != "harbour" || r.Header.Get("Authorization") != "Bearer token" {
			t.Errorf("the request has the header %v", r.Header)
		}
		w.WriteHeader(http.StatusNoContent)
	}))
	defer node.Close()
	header := http.Header{"x-tenant": {"harbour"}, "authorization": {"Basic other"}}
	db, err := client.New([]string{node.URL}, client.Options{Token: "token", Header: header})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if _, err := db.DeleteCollection(t.Context(), "notes"); err != nil {
		t.Error(err)
	}
	if (client.Options{Header: http.Header{"idempotency-key": {"k"}}}).Validate() == nil {
		t.Error("one idempotency key for all calls was accepted")
	}
}
