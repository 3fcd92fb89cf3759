package httpapi

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/jsonbody"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

const (
	// tokenIDLength is long enough that random ids don't collide.
	tokenIDLength = 16
	// secretBytes is long enough that a secret can't be guessed.
	secretBytes = 32
	// maxTokenCollections bounds the collections of one token.
	maxTokenCollections = 100
)

// createToken makes a token. The response is the only place where its secret ever is, so the
// request can't be replayed: if the response is lost, make another token.
func createToken(c *call) (*reply, error) {
	var in struct {
		wire.TokenInput
		Collections jsonbody.Optional[[]string] `json:"collections"`
	}
	if err := c.decode(&in); err != nil {
		return nil, err
	}
	if in.Collections.Present && len(in.Collections.Value) == 0 {
		return nil, apierr.Field("collections", "is null or empty: name a collection, or leave it out for all collections")
	}
	t, err := c.newToken(&in.TokenInput, in.Collections.Value)
	if err != nil {
		return nil, err
	}
	secret := make([]byte, secretBytes)
	_, _ = rand.Read(secret) // it never fails
	text := t.GetId() + "." + base64.RawURLEncoding.EncodeToString(secret)
	hash := sha256.Sum256([]byte(text))
	t.Hash = hash[:]
	op := &command.Command_CreateToken{CreateToken: &command.CreateToken{Token: t}}
	if _, err := c.write.ProposeCommand(c.ctx(), &command.Command{Op: op}); err != nil {
		return nil, err
	}
	c.g.Writer.Header().Set("Cache-Control", "no-store")
	out := renderToken(t)
	out.Token = text
	return &reply{status: http.StatusCreated, body: out}, nil
}

// newToken checks the input and returns the token without its hash.
func (c *call) newToken(in *wire.TokenInput, collections []string) (*command.Token, error) {
	owner, err := limitingOwner(in.Owner)
	if err != nil {
		return nil, err
	}
	role, known := tokenRoles[in.Role]
	if !known {
		return nil, apierr.Field("role", "must be read, write or admin, not %.40q", in.Role)
	}
	if role == roleAdmin && (len(collections) > 0 || owner != nil) {
		return nil, apierr.Field("role",
			"admin may do everything: leave out collections and owner, or choose another role")
	}
	if len(collections) > maxTokenCollections {
		return nil, apierr.Field("collections",
			"may have %d items; without any, the token is for all collections", maxTokenCollections)
	}
	for _, name := range collections {
		if err := snippet.ValidateName("collections", name); err != nil {
			return nil, err
		}
	}
	now := c.s.opts.lifetimeStart()
	t := &command.Token{
		Id:          strings.ToLower(rand.Text()[:tokenIDLength]),
		Role:        in.Role,
		Collections: collections,
		CreatedMs:   now.UnixMilli(),
	}
	if owner != nil {
		t.Owner, err = c.write.Build.Owner(owner)
		if err != nil {
			return nil, err
		}
	}
	if in.ExpiresIn != "" {
		d, err := time.ParseDuration(in.ExpiresIn)
		if err != nil || d < time.Second {
			return nil, apierr.Field("expires_in", "must be a duration of a second or more, for example 720h")
		}
		t.ExpiresMs = now.Add(d).UnixMilli()
	}
	return t, nil
}

// listTokens waits for the consistency, so that a client sees the token that it has just made.
func listTokens(c *call, _ View) (*reply, error) {
	out := wire.TokenList{Items: []wire.Token{}}
	for _, t := range c.s.backend.Tokens() {
		out.Items = append(out.Items, renderToken(t))
	}
	return &reply{status: http.StatusOK, body: out}, nil
}

func revokeToken(c *call) (*reply, error) {
	op := &command.Command_RevokeToken{RevokeToken: &command.RevokeToken{Id: c.id}}
	_, err := c.write.ProposeCommand(c.ctx(), &command.Command{Op: op})
	refusal, isRefused := errors.AsType[*apierr.Error](err)
	switch {
	case err == nil && c.isOpenWithout(c.id):
		c.g.Writer.Header().Set(wire.HeaderWarning, "that was the last token, so "+openWarning)
	case isRefused && refusal.Code == wire.CodeNotFound && c.isOpenWithout(c.id):
		// This may be a retry whose first response was lost. It isn't replayed, because its idempotency key belonged to
		// the token. Clients show the warning header only after a success.
		refusal.Detail += ". The cluster has no tokens, so " + openWarning
	}
	return &reply{status: http.StatusNoContent}, err
}

const openWarning = "authentication is off: everybody who can connect is an administrator, even with a revoked " +
	"token. To turn it on, run `snipctl token create --role admin`. To keep it on, start the nodes with " +
	"--root-token-file"

// isOpenWithout reports whether this node needs no authentication now that a token is revoked. It is called after the
// revocation, because each of two concurrent revocations would see the other's token before.
func (c *call) isOpenWithout(revoked string) bool {
	if c.s.opts.secured() {
		return false
	}
	_ = c.awaitTokens() // after a failure, the node goes by the tokens that it knows, which may include the revoked one
	return !slices.ContainsFunc(c.s.backend.Tokens(), func(t *command.Token) bool { return t.GetId() != revoked })
}

func renderToken(t *command.Token) wire.Token {
	out := wire.Token{
		ID:          t.GetId(),
		Role:        t.GetRole(),
		Collections: t.GetCollections(),
		Owner:       renderOwner(snippet.Owner{Type: t.GetOwner().GetType(), ID: t.GetOwner().GetId()}),
		CreatedAt:   jsonbody.Time(t.GetCreatedMs()),
	}
	if t.GetExpiresMs() != 0 {
		expires := jsonbody.Time(t.GetExpiresMs())
		out.ExpiresAt = &expires
	}
	return out
}
