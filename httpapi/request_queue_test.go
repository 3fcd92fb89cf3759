package httpapi

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestAWriteIsQueuedForTheOwnerInItsBody(t *testing.T) {
	n := startShared(t, func(*settings) {})
	application := n.token(t, `{"role":"write"}`)
	id, _, _ := strings.Cut(application, ".")
	var mu sync.Mutex
	var queues []fair.Owner
	n.onPropose = func(ctx context.Context, _ *command.Command) error {
		mu.Lock()
		defer mu.Unlock()
		queues = append(queues, fair.OwnerOf(ctx))
		return nil
	}
	const ana, ben = `"owner":{"type":"user","id":"ana"}`, `"owner":{"type":"user","id":"ben"}`
	const lines = `{"id":"i1",` + ana + "}\n" + `{"id":"i2",` + ben + "}\n"
	batch := func(second string) string {
		return `{"operations":[{"op":"put_doc","id":"b1","doc":{` + ana + `}},` + second + `]}`
	}
	for _, row := range []struct {
		name, token, method, path, contentType, body string
		want                                         fair.Owner
	}{
		{"a put", application, "PUT", "/docs/a", wire.TypeJSON, "{" + ana + "}", "user/ana"},
		{"a put without an owner", application, "PUT", "/docs/b", wire.TypeJSON, "{}", fair.Token(id)},
		{"a fact", application, "POST", "/remember", wire.TypeJSON, `{"text":"x",` + ana + "}", "user/ana"},
		{"a batch for one owner", application, "POST", "/batch", wire.TypeJSON,
			batch(`{"op":"delete_doc","id":"b"}`), "user/ana"},
		{"a batch for two", application, "POST", "/batch", wire.TypeJSON,
			batch(`{"op":"delete_owner",` + ben + "}"), fair.Token(id)},
		{"an owner's token", n.busy, "PUT", "/docs/c", wire.TypeJSON, "{}", "user/busy"},
		{"an import", application, "POST", "/import", wire.TypeNDJSON, lines, fair.Token(id) + " import user/ana"},
		{"an owner's import", n.busy, "POST", "/import", wire.TypeNDJSON, `{"id":"i3"}`, "user/busy"},
	} {
		queues = nil
		got := n.do(t, row.method, "/v1/collections/notes"+row.path, row.body,
			append(n.as(row.token), "Content-Type", row.contentType)...)
		if !slices.Equal(slices.Compact(queues), []fair.Owner{row.want}) {
			t.Errorf("%s was queued for %q, want %q: %s", row.name, queues, row.want, got.body)
		}
	}
}

// originRecorder is a backend that only notes who proposes.
type originRecorder struct {
	Backend
	origin contract.Write
}

func (r *originRecorder) ProposeFor(_ context.Context, w contract.Write, _ *command.Command) (*command.Result, error) {
	r.origin = w
	return nil, nil
}

func TestTheLeaderIsToldWhoseQueueAWriteUses(t *testing.T) {
	put := &command.PutDocument{Owner: &command.Owner{Type: "user", Id: "ana"}}
	c := &command.Command{Op: &command.Command_Mutation{Mutation: &command.Mutation{
		Op: &command.Mutation_PutDocument{PutDocument: put},
	}}}
	ofUpload := fair.WithOwner(t.Context(), "token")
	for want, ctx := range map[string]context.Context{
		"token":    ofUpload,
		"user/ana": context.WithValue(ofUpload, queuedByBodyKey{}, true),
	} {
		var backend originRecorder
		_, _ = operationsNode{&backend}.ProposeFor(ctx, contract.Write{}, c)
		if backend.origin.Owner != want {
			t.Errorf("the leader is told %q, want %q", backend.origin.Owner, want)
		}
	}
}
