package outbox

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/internal/peers"
	"github.com/snipdb/snipdb/fsm/command"
)

// head describes a command in a request.
type head struct {
	contract.Write
	// LeftMs is how long the client still waits.
	LeftMs int64 `json:"left_ms"`
	// Bytes is the size of the command; 0: there is none.
	Bytes int `json:"bytes,omitempty"`
	// Shared is as in Received.
	Shared bool `json:"shared,omitempty"`
}

// resultHead describes a result in a response.
type resultHead struct {
	Error *peers.RemoteError `json:"error,omitempty"`
	Bytes int                `json:"bytes,omitempty"`
}

// Received is a command that another node has sent.
type Received struct {
	Write contract.Write
	Left  time.Duration // how long its client still waits
	// Shared is true if other commands wait for the response, and the sender understands peers.ErrSendAlone.
	Shared bool
	// Command is nil if the sender only checks whether a write would be admitted.
	Command *command.Command
	Encoded []byte // Command, as it was sent
	// Result and Err go into the response. DecodeRequest sets Err if the command can't be decoded.
	Result *command.Result
	Err    error
}

// DecodeRequest returns the commands of a request.
func DecodeRequest(body []byte) ([]Received, error) {
	var heads []head
	entries, err := peers.Unpack(body, &heads, func(h head) int { return h.Bytes })
	if err != nil {
		return nil, &contract.NotAppliedError{Cause: err}
	}
	list := make([]Received, len(heads))
	for i, h := range heads {
		list[i] = Received{Write: h.Write, Left: time.Duration(h.LeftMs) * time.Millisecond, Shared: h.Shared}
		if h.Bytes > 0 {
			list[i].Command, list[i].Encoded, list[i].Err = onlyCommand(entries[i])
		}
	}
	return list, nil
}

// EncodeResponse returns the response to a request, once Result or Err is set for each of its commands.
func EncodeResponse(list []Received) []byte {
	heads := make([]resultHead, len(list))
	parts := make([][]byte, len(list))
	for i, r := range list {
		err := r.Err
		if err == nil && r.Result != nil {
			parts[i], err = proto.Marshal(r.Result)
		}
		if err != nil {
			heads[i].Error = peers.EncodeError(err)
		}
		heads[i].Bytes = len(parts[i])
	}
	return peers.Pack(heads, parts)
}

// onlyCommand decodes an entry with one command.
func onlyCommand(entry []byte) (c *command.Command, encoded []byte, err error) {
	e, err := command.Decode(entry)
	if err == nil && len(e.GetCommands()) != 1 {
		err = fmt.Errorf("outbox: %d commands where there must be one", len(e.GetCommands()))
	}
	if err != nil {
		return nil, nil, &contract.NotAppliedError{Cause: err}
	}
	_, _, n := protowire.ConsumeTag(entry)
	encoded, _ = protowire.ConsumeBytes(entry[n:])
	return e.GetCommands()[0], encoded, nil
}
