package httpapi

import (
	"slices"
	"testing"
)

func TestAnUploadIsReadInItsCharset(t *testing.T) {
	_, n := startPair(t, nil)
	n.want(t, 200, nil, "POST", filesPath+"?name=a.txt", "caf\xe9", "Content-Type", "text/plain; charset=ISO-8859-1")
	if got := n.contents(t, "a.txt"); !slices.Equal(got, []string{"café"}) {
		t.Errorf("got %q", got)
	}
}
