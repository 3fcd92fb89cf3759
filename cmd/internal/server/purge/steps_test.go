package purge

import (
	"context"
	"slices"
	"testing"

	"github.com/snipdb/snipdb/fsm/command"
)

// A stored result may change between the scan and its command, which then skips the result.
func TestAPageIsReadAgainIfItsCommandSkipsAResult(t *testing.T) {
	var cursors []string
	read := func(_ context.Context, after []byte) (_ *command.Purge, next []byte, err error) {
		cursors = append(cursors, string(after))
		if after == nil {
			next = []byte("second")
		}
		return &command.Purge{Results: []*command.PurgedResult{{}, {}}}, next, nil
	}
	updated := []uint32{1, 2, 0, 2}
	propose := func(context.Context, *command.Command) (*command.Result, error) {
		return &command.Result{Updated: updated[len(cursors)-1]}, nil
	}
	err := proposePages(t.Context(), read, propose)
	if want := []string{"", "", "second", "second"}; err != nil || !slices.Equal(cursors, want) {
		t.Errorf("the pages after %q were read, want %q: %v", cursors, want, err)
	}
}
