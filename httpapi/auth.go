package httpapi

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/cluster/localuser"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/qdrantname"
	"github.com/snipdb/snipdb/httpapi/internal/query"
	"github.com/snipdb/snipdb/httpapi/internal/transport"
	"github.com/snipdb/snipdb/httpapi/internal/write"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// tokenRoles are the roles that a token can have.
var tokenRoles = map[string]role{"admin": roleAdmin, "write": roleWrite, "read": roleRead}

// principal is the sender of a request and what it may do.
type principal struct {
	// name is the token's id, "admin" for the certificate, "root" for the token in --root-token-file, or
	// empty without authentication.
	name        string
	role        role
	collections []string      // empty: all
	owner       snippet.Owner // zero: everybody's documents
}

const (
	// nodeOrganization is in the certificates of nodes (see package cluster/certs).
	nodeOrganization = "snipdb-nodes"
	// authWait bounds how long a node waits to find out whether a token is new.
	authWait = 2 * time.Second
	// lookupsPerSecond bounds how often a node asks whether unknown tokens are new. It is also the burst.
	lookupsPerSecond = 20
)

// tokenForm matches the beginning of our tokens. A cluster without tokens ignores other keys, because the clients of
// Qdrant and OpenAI demand one.
var tokenForm = regexp.MustCompile(fmt.Sprintf(`^[a-z0-9]{%d}\.`, tokenIDLength))

// failedTries says when an address that sends wrong tokens is told to slow down.
var failedTries = []*command.RateLimit{
	{Scope: transport.ScopeToken, Name: transport.EachOne, WritesPerSecond: 1, Burst: 20},
}

// secured reports whether callers must authenticate.
func (x *exchange) secured() bool {
	return x.s.opts.secured() || len(x.s.backend.Tokens()) > 0
}

// authenticate identifies the sender of the request.
func (x *exchange) authenticate() error {
	if x.route.Role == roleNone {
		return nil
	}
	token := x.bearerToken()
	switch {
	case !x.secured() && !tokenForm.MatchString(token):
		if err := localuser.Refusal(x.g.Request.Context()); err != nil {
			return apierr.New(wire.CodeUnauthorized, "",
				"without a token, %v. Other users need one from `snipctl token create`, or a node with --insecure", err)
		}
		x.who = principal{role: roleAdmin} // without authentication, every client is an administrator
		return nil
	case token == "" && hasAdminCertificate(x.g.Request.TLS):
		x.who = principal{name: transport.AdminName, role: roleAdmin}
		return nil
	case token == "":
		return apierr.New(wire.CodeUnauthorized, "",
			"this node needs a token: send Authorization: Bearer TOKEN. "+
				"If no administrator has one, restart a node with --root-token-file")
	}
	who, err := x.s.identify(token)
	if err == nil {
		x.who = who
		return nil
	}
	// The token may be so new that this node has not applied its creation yet.
	if err := x.s.lookups.share(x.s); err != nil {
		return err
	}
	x.who, err = x.s.identify(token)
	if err == nil {
		return nil
	}
	host, _, _ := net.SplitHostPort(x.g.Request.RemoteAddr)
	if wait := x.s.tries.Take(failedTries, contract.Write{Token: host, Operations: 1}, true); wait > 0 {
		x.g.Header("WWW-Authenticate", "Bearer") // tells this refusal from the rate limit of a valid token
		return &contract.OverloadError{
			Reason:     contract.RateLimited,
			RetryAfter: wait,
			Detail:     "too many requests with a wrong token came from this address; right ones are still served",
		}
	}
	if !x.secured() {
		// The sender relies on the token's limits, and must not become an administrator instead.
		return apierr.New(wire.CodeUnauthorized, "", "this cluster has no tokens, so the token is of another cluster, "+
			"or a restore has lost it: send none, or run `snipctl token create` without it")
	}
	return err
}

// tokenLookups bounds the work that unknown tokens cause on other nodes. A wrong token looks like a new one until this
// node has caught up, so no request is refused before that. Instead, the waiting requests share one lookup.
type tokenLookups struct {
	pace *rate.Limiter

	mu   sync.Mutex   // guards next
	next func() error // the lookup that hasn't begun yet; nil if nobody waits
}

// share is awaitTokens, by a lookup that begins after the call.
func (l *tokenLookups) share(s *service) error {
	l.mu.Lock()
	if l.next == nil {
		l.next = sync.OnceValue(func() error {
			now := s.opts.Now()
			time.Sleep(l.pace.ReserveN(now, 1).DelayFrom(now))
			l.mu.Lock()
			l.next = nil
			l.mu.Unlock()
			return s.awaitTokens(context.Background()) // one client that hangs up must not fail the others
		})
	}
	lookup := l.next
	l.mu.Unlock()
	return lookup()
}

// awaitTokens waits until this node knows of all tokens that have been created or revoked.
func (s *service) awaitTokens(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, authWait)
	defer cancel()
	newest := contract.Consistency{Level: contract.Linearizable}
	if err := s.awaitState(ctx, newest); err != nil {
		return err
	}
	return query.Waited(newest, s.backend.RefreshTokens(ctx)) // the state has only the tokens of this node's shard
}

// identify returns the owner of a token. A slow hash is not necessary, because tokens have 32 random bytes.
func (s *service) identify(text string) (principal, error) {
	hash := sha256.Sum256([]byte(text))
	root := sha256.Sum256([]byte(s.opts.RootToken))
	if s.opts.RootToken != "" && subtle.ConstantTimeCompare(hash[:], root[:]) == 1 {
		return principal{name: transport.RootName, role: roleAdmin}, nil
	}
	id, _, _ := strings.Cut(text, ".")
	t := transport.FindToken(s.backend.Tokens(), id)
	nobody := principal{role: roleNone}
	if t == nil || subtle.ConstantTimeCompare(hash[:], t.GetHash()) != 1 {
		return nobody, apierr.New(wire.CodeUnauthorized, "", "the token is wrong, or was revoked")
	}
	s.recorder.TokenUsed(t, s.opts.Now())
	if transport.Expired(t, s.opts.expiryTime()) {
		nobody.name = t.GetId() // for the audit log
		return nobody, apierr.New(wire.CodeUnauthorized, "", "the token has expired")
	}
	role, known := tokenRoles[t.GetRole()]
	if !known {
		return nobody, apierr.New(wire.CodeUnauthorized, "", "this release does not know the role of the token")
	}
	owner := write.OwnerOf(t.GetOwner())
	return principal{name: t.GetId(), role: role, collections: t.GetCollections(), owner: owner}, nil
}

// hasAdminCertificate reports whether a client has the administrator's certificate, or a node's. Nodes
// forward the administrator's requests with their own certificates.
func hasAdminCertificate(state *tls.ConnectionState) bool {
	if state == nil || len(state.VerifiedChains) == 0 {
		return false
	}
	subject := state.VerifiedChains[0][0].Subject
	return subject.CommonName == transport.AdminName || slices.Contains(subject.Organization, nodeOrganization)
}

// authorize checks that the caller may use the route and the collection. From here on, scope limits the request to
// the documents of the token's owner, or of the owner in the path.
func (x *exchange) authorize() error {
	who, r := &x.who, x.route
	switch {
	case who.role > r.Role:
		return apierr.New(wire.CodeForbidden, "", "the token's role does not allow this")
	case len(who.collections) > 0 && x.collection != "" && !slices.Contains(who.collections, x.collection):
		if r.API == apiQdrant && qdrantname.Shown(x.collection) != x.collection {
			return apierr.New(wire.CodeForbidden, "",
				"the token is not for this collection, which is stored as %s: a token must have that name",
				x.collection)
		}
		return apierr.New(wire.CodeForbidden, "", "the token is not for this collection")
	case r.Whole && (!who.owner.IsZero() || len(who.collections) > 0 && x.collection == ""):
		return apierr.New(wire.CodeForbidden, "", "this is about more than the token's collections and owner")
	}
	x.scope = who.owner
	if x.pathOwner.IsZero() {
		return nil
	}
	err := x.allowOwner(x.pathOwner)
	x.scope = x.pathOwner
	return err
}

// allowOwner refuses an owner whose documents the request may not touch.
func (c *call) allowOwner(o snippet.Owner) error { return apierr.AllowOwner(c.scope, o) }

// nowMs returns the time against which a read checks the expiry of documents.
func (c *call) nowMs() int64 { return c.s.opts.expiryTime().UnixMilli() }

// audit logs what was denied, and what administrators changed.
func (x *exchange) audit() {
	r, status := x.g.Request, x.g.Writer.Status()
	denied := status == http.StatusUnauthorized || status == http.StatusForbidden
	changes := x.route.Role == roleAdmin && isWrite(r.Method)
	if !denied && !changes {
		return
	}
	x.s.auditLog.Info("request", "who", x.who.name, "remote", r.RemoteAddr, "method", r.Method,
		"path", fmt.Sprintf("%.300s", r.URL.EscapedPath()), "status", status, "request_id", x.requestID)
}

// bearerToken returns the request's token; "": there is none. The scheme has no case, and
// any number of spaces may follow it (RFC 9110, 11.4).
func (c *call) bearerToken() string {
	if c.route.API == apiQdrant && c.g.GetHeader("Api-Key") != "" {
		return c.g.GetHeader("Api-Key")
	}
	scheme, token, _ := strings.Cut(c.g.GetHeader("Authorization"), " ")
	if !strings.EqualFold(scheme, "Bearer") {
		return ""
	}
	return strings.Trim(token, " \t")
}

// tokenID returns the id of the token `id.secret` for the rate limits, "" without a token. It is not
// authenticated.
func (c *call) tokenID() string {
	if c.who.name != "" {
		return c.who.name
	}
	token := c.bearerToken()
	if token == "" {
		return ""
	}
	id, _, _ := strings.Cut(token, ".")
	if id == "" {
		return "." // no rule has that name, so the rule for "*" applies
	}
	// Even when truncated, the id is longer than any rule's name.
	return id[:min(len(id), maxKeyBytes+1)]
}

// origin identifies the client of a write, for the leader's checks.
func (c *call) origin(operations int) contract.Write {
	return contract.Write{
		Token:         c.tokenID(),
		Authenticated: c.who.name != "",
		Collection:    c.collection,
		Operations:    operations,
		Line:          c.route.Kind == byStream,
		Owner:         string(fair.OwnerOf(c.ctx())),
		Forgets:       c.route.forgets(),
	}
}
