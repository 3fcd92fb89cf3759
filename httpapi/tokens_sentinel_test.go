package httpapi

import (
	"context"
	"crypto/sha256"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// storeAdmins stores administrators' tokens whose secrets the test knows.
func (n *node) storeAdmins(t *testing.T, count int) (ids []string) {
	t.Helper()
	var commands []*command.Command
	for i := range count {
		id := fmt.Sprintf("%0*d", tokenIDLength, i)
		hash := sha256.Sum256([]byte(id + ".secret"))
		token := &command.Token{Id: id, Hash: hash[:], Role: "admin"}
		commands = append(commands,
			&command.Command{Op: &command.Command_CreateToken{CreateToken: &command.CreateToken{Token: token}}})
		ids = append(ids, id)
	}
	if _, err := n.apply(commands...); err != nil {
		t.Fatal(err)
	}
	return ids
}

func asStoredAdmin(id string) []string { return []string{"Authorization", "Bearer " + id + ".secret"} }

func TestConcurrentRevocationsNeverLeaveTheClusterWithoutAToken(t *testing.T) {
	n := startNode(t, nil)
	ids := n.storeAdmins(t, 2)
	// Each request has seen the other's token by the time that either is revoked.
	var proposing, requests sync.WaitGroup
	proposing.Add(len(ids))
	n.onPropose = func(_ context.Context, c *command.Command) error {
		if c.GetRevokeToken() != nil {
			proposing.Done()
			proposing.Wait()
		}
		return nil
	}
	for _, id := range ids {
		requests.Go(func() {
			a := n.do(t, "DELETE", "/v1/tokens/"+id, "", append(asStoredAdmin(id), wire.HeaderIdempotencyKey, "k")...)
			if a.status != 204 {
				t.Errorf("status %d: %s", a.status, a.body)
			}
		})
	}
	requests.Wait()
	n.want(t, 401, nil, "GET", "/v1/collections", "")
	for _, id := range ids {
		n.want(t, 401, nil, "GET", "/v1/collections", "", asStoredAdmin(id)...)
	}
}

func TestNothingIsRevokedWithoutTheSentinel(t *testing.T) {
	n := startNode(t, nil)
	id := n.storeAdmins(t, 1)[0]
	n.onPropose = func(_ context.Context, c *command.Command) error {
		if c.GetCreateToken() != nil {
			return &contract.OutcomeUnknownError{Cause: context.DeadlineExceeded}
		}
		return nil
	}
	a := n.do(t, "DELETE", "/v1/tokens/"+id, "", asStoredAdmin(id)...)
	if a.status < 500 || !strings.Contains(string(a.body), `"not_applied"`) {
		t.Errorf("status %d: %s", a.status, a.body)
	}
	n.want(t, 401, nil, "GET", "/v1/collections", "")
}

func TestTheSentinelComesWithTheFirstRevocationAndIsHidden(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 404, nil, "DELETE", "/v1/tokens/aaaaaaaaaaaaaaaa", "")
	var admin wire.Token
	n.want(t, 201, &admin, "POST", "/v1/tokens", `{"role":"admin"}`)
	asAdmin := []string{"Authorization", "Bearer " + admin.Token}
	var reader wire.Token
	n.want(t, 201, &reader, "POST", "/v1/tokens", `{"role":"read"}`, asAdmin...)
	n.want(t, 204, nil, "DELETE", "/v1/tokens/"+reader.ID, "", asAdmin...)
	n.want(t, 404, nil, "DELETE", "/v1/tokens/"+command.SentinelTokenID, "", asAdmin...)
	var list wire.TokenList
	n.want(t, 200, &list, "GET", "/v1/tokens", "", asAdmin...)
	if len(list.Items) != 1 {
		t.Errorf("the tokens are %+v", list.Items)
	}
	if _, err := n.apply(command.Revocation(admin.ID)); err != nil { // the API would store the sentinel now
		t.Fatal(err)
	}
	n.want(t, 401, nil, "GET", "/v1/collections", "")
}

func TestTheSentinelTakesNoTokensPlace(t *testing.T) {
	n := startNode(t, nil)
	ids := n.storeAdmins(t, fsm.MaxTokens)
	admin := asStoredAdmin(ids[0])
	n.want(t, 204, nil, "DELETE", "/v1/tokens/"+ids[1], "", admin...) // there is no room for the sentinel yet
	n.want(t, 204, nil, "DELETE", "/v1/tokens/"+ids[2], "", admin...)
	for _, status := range []int{201, 201, 422} {
		n.want(t, status, nil, "POST", "/v1/tokens", `{"role":"read"}`, admin...)
	}
}
