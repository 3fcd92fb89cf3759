package embedder

import (
	"net/http"
	"testing"
	"testing/synctest"
)

func TestOnlyAVectorProvesThatAModelWorks(t *testing.T) {
	for code, want := range map[int]bool{200: false, 401: false, 404: false, 408: true, 429: true, 503: true} {
		synctest.Test(t, func(t *testing.T) {
			m := &fakeModel{fault: func(_ []string, w http.ResponseWriter) bool {
				return code != 200 && refuse(w, code, "no")
			}}
			e, _ := embedding(t, &memory{}, m, Options{})
			if transient, err := e.CheckWorks(t.Context(), "e"); transient != want || (err == nil) != (code == 200) {
				t.Errorf("status %d: %v, transient: %v", code, err, transient)
			}
		})
	}
}
