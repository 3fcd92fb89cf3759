package httpapi

import "testing"

// oneEmbedder knows the dimension of its vectors, and is asked for nothing else.
type oneEmbedder struct{ Embedders }

func (oneEmbedder) Dimensions(string) int { return 3 }

// A write that asks for a document that exists doesn't create its collection.
func TestARefusedWriteCreatesNoCollection(t *testing.T) {
	n := startNode(t, func(o *settings) { o.Embedders, o.DefaultEmbedder = oneEmbedder{}, "e" })
	if a := n.do(t, "PUT", notes+"/docs/a", `{"content":"a"}`, "If-Match", "*"); a.status != 412 {
		t.Errorf("%d %s", a.status, a.body)
	}
	n.want(t, 404, nil, "GET", notes, "")
}
