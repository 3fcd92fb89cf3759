package httpapi

import (
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
)

const (
	oneDay    = 24 * time.Hour
	fortyDays = 40 * oneDay
)

// startWithWrongClock starts a node whose own clock is off by the returned duration. Its commands are dated by the
// majority, whose clocks are right.
func startWithWrongClock(t *testing.T) (n *node, offset *atomic.Int64) {
	offset = new(atomic.Int64)
	n = startNode(t, func(o *settings) {
		o.RootToken = rootToken
		o.Now = func() time.Time { return time.Now().Add(time.Duration(offset.Load())) }
		o.TimeRange = func() (earlier, later time.Time) {
			off := time.Duration(offset.Load())
			return time.Now().Add(min(off, 0)), time.Now().Add(max(off, 0))
		}
	})
	n.now = time.Now
	return n, offset
}

func TestASlowClockShortensNoLifetime(t *testing.T) {
	n, offset := startWithWrongClock(t)
	offset.Store(int64(-fortyDays))
	root := []string{"Authorization", "Bearer " + rootToken}
	var fact wire.RememberResult
	var token wire.Token
	n.want(t, http.StatusOK, &fact, "POST", "/v1/collections/c/remember", `{"text":"A","days":30}`, root...)
	n.want(t, http.StatusCreated, &token, "POST", "/v1/tokens", `{"role":"read","expires_in":"720h"}`, root...)
	for what, end := range map[string]time.Time{"fact": fact.ExpiresAt.Time, "token": token.ExpiresAt.Time} {
		if left := time.Until(end).Round(oneDay); left != 30*oneDay {
			t.Errorf("the %s expires in %v", what, left)
		}
	}
}

func TestAFastClockEndsNoLifetime(t *testing.T) {
	n, offset := startWithWrongClock(t)
	var token wire.Token
	n.want(t, http.StatusCreated, &token, "POST", "/v1/tokens", `{"role":"write","expires_in":"720h"}`,
		"Authorization", "Bearer "+rootToken)
	user := []string{"Authorization", "Bearer " + token.Token}
	chat := fmt.Sprintf(`{"content":"apple","metadata":{"user":"ben"},"expires_at":%q}`,
		time.Now().Add(7*oneDay).Format(time.RFC3339))
	n.want(t, http.StatusCreated, nil, "PUT", "/v1/collections/c/docs/chat", chat, user...)

	offset.Store(int64(fortyDays))
	n.want(t, http.StatusOK, nil, "GET", "/v1/collections/c/docs/chat", "", user...)
	var list wire.DocumentList
	var found wire.SearchResult
	var deletion wire.DeleteDocumentsResult
	n.want(t, http.StatusOK, &list, "GET", "/v1/collections/c/docs", "", user...)
	n.want(t, http.StatusOK, &found, "POST", "/v1/collections/c/search", `{"text":"apple"}`, user...)
	// The leader checks the token of a write again.
	n.want(t, http.StatusOK, &deletion, "POST", "/v1/collections/c/delete", `{"filter":{"user":"ben"}}`, user...)
	if len(list.Items) != 1 || len(found.Hits) != 1 || deletion.Deleted != 1 {
		t.Errorf("%d listed, %d found, %d deleted; want 1 each", len(list.Items), len(found.Hits), deletion.Deleted)
	}
}
