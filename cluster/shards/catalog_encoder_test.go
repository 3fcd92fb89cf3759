package shards

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/fsm/command"
)

func TestTheCatalogIsEncodedAgainOnlyAfterAChange(t *testing.T) {
	first := &command.Token{Id: "a"}
	second := &command.Token{Id: "b"}
	var encoder catalogEncoder
	var last *encodedCatalog
	for _, step := range []struct {
		name    string
		version uint64
		tokens  []*command.Token
		changed bool
	}{
		{"the first poll", 1, []*command.Token{first}, true},
		{"an idle poll", 1, []*command.Token{first}, false},
		{"a replaced token", 1, []*command.Token{second}, true},
		{"a new version", 2, []*command.Token{second}, true},
		{"the last token is revoked", 2, nil, true},
		{"another idle poll", 2, nil, false},
	} {
		got, err := encoder.encode(&command.Catalog{Version: step.version}, step.tokens)
		if err != nil {
			t.Fatal(err)
		}
		if encodedAgain := got != last; encodedAgain != step.changed {
			t.Errorf("%s: encoded again is %t", step.name, encodedAgain)
		}
		last = got

		// The receiver encodes its copy, and must get the same digest.
		received := new(command.Catalog)
		if err := proto.Unmarshal(got.raw, received); err != nil {
			t.Fatal(err)
		}
		theirs, err := new(catalogEncoder).encode(received, received.GetTokens())
		want := &command.Catalog{Version: step.version, Tokens: step.tokens}
		if err != nil || theirs.digest != got.digest || !proto.Equal(received, want) {
			t.Errorf("%s: received %v, want %v with the same digest: %v", step.name, received, want, err)
		}
	}
}
