package embedder

import (
	"context"
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

func TestARateLimitDoesNotProveThatAModelWorks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var limitedUntil time.Time
		m := &fakeModel{fault: func(_ []string, w http.ResponseWriter) bool {
			return time.Now().Before(limitedUntil) && status(w, 429, "slow down")
		}}
		e, _ := embedding(t, &memory{}, m, Options{})
		check := func(when string, limited time.Duration, works bool) {
			t.Helper()
			limitedUntil = time.Now().Add(limited)
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			if err := e.CheckWorks(ctx, "e"); (err == nil) != works {
				t.Errorf("%s: %v", when, err)
			}
		}
		check("a limit that ends in time", time.Second, true)
		check("a limit soon after a vector", time.Hour, true)
		time.Sleep(proofValidity)
		check("a limit long after a vector", time.Hour, false)
	})
}
