package shards

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/internal/peers"
	"github.com/snipdb/snipdb/fsm/command"
)

// This file decides what a client is told when an RPC to another shard fails. A node that dies, hangs or lags makes its
// shard unavailable, and the client should retry. An internal error of a node stays an internal error.

// whyNoLeader is the contract.ShardError.Why of a shard that has a running node, but no leader.
const whyNoLeader = "which has no leader now; start most of its voters, or read what it has with consistency=local"

// isInternal reports whether another node has responded with an internal error.
func isInternal(err error) bool {
	remote, ok := errors.AsType[*peers.RemoteError](err)
	return ok && remote.Internal() &&
		!remoteSays(err, contract.ErrBehind, contract.ErrTooStale, command.ErrLevel, command.ErrUnknown)
}

// remoteSays reports whether another node has responded with one of the errors. It is for errors that have no code in
// the protocol between nodes, so that only their text arrives.
func remoteSays(err error, anyOf ...error) bool {
	if remote, ok := errors.AsType[*peers.RemoteError](err); ok {
		for _, one := range anyOf {
			if strings.Contains(remote.Message, one.Error()) {
				return true
			}
		}
	}
	return false
}

// unavailable returns the error for an RPC that no node of the shard has served. err is that of the last node tried.
// The result is a *contract.ShardError, unless that node has responded with an internal error.
func (r *remoteShard) unavailable(err error) error {
	if isInternal(err) {
		return fmt.Errorf("shards: shard %s: %w", r.name, err)
	}
	down := &contract.ShardError{Shard: r.name, Why: "of which no node answers"}
	if errors.Is(err, contract.ErrOldData) {
		down.Why = "which has data of an older release: upgrade and start all its nodes"
	}
	if awaited := findShard(r.client.catalog.current(), r.name).GetAwaitedMs(); awaited != 0 {
		down.Why = "which must be restored to " + formatTime(awaited) + " first"
	}
	if err == nil { // no node is known
		return down
	}
	return fmt.Errorf("%w: %w", down, err)
}

// readError translates the error of a read from one node, which holds the read's view. No other node has that view, so
// if the node has failed, the result is a *contract.ShardError and the client must repeat the request.
func (r *remoteShard) readError(err error) error {
	down := &contract.ShardError{Shard: r.name}
	_, translated := errors.AsType[*contract.ShardError](err)
	switch {
	case err == nil, translated, isInternal(err), errors.Is(err, context.DeadlineExceeded):
		return err
	case errors.Is(err, contract.ErrNoLeader):
		down.Why = whyNoLeader
	case wasRefused(err), contract.Outcome(err) == contract.OutcomeUnknown:
		down.Why = "whose node has failed during the request"
	default:
		return err
	}
	return fmt.Errorf("%w: %w", down, err)
}

// nameOwnShard turns a read's contract.ErrNoLeader into a *contract.ShardError, if there are several shards. Errors of
// the other shards are of that type already.
func (cr *clusterReader) nameOwnShard(err error) error {
	_, named := errors.AsType[*contract.ShardError](err)
	if named || !errors.Is(err, contract.ErrNoLeader) || !cr.catalog.several() {
		return err
	}
	return fmt.Errorf("%w: %w", &contract.ShardError{Shard: cr.o.Name, Why: whyNoLeader}, err)
}

// isCurrent reports whether a result of Group.Ready means that the node's replica keeps up with its leader. Two kinds
// of members keep up although they aren't ready: one that waits to become a voter, and one that receives entries but
// can't connect to the leader.
func isCurrent(ready error) bool {
	return ready == nil || errors.Is(ready, contract.ErrNoVote) || errors.Is(ready, contract.ErrLeaderUnreachable)
}

// wasRefused reports whether a node certainly did not run an RPC, because it is down or not ready.
func wasRefused(err error) bool {
	return errors.Is(err, peers.ErrNotSent) || errors.Is(err, contract.ErrNotReady)
}

// notApplied turns the error of a preparatory step into an error of the client's write, which certainly was not
// applied. The step's own outcome may be unknown, and that must not reach the client: a step that got no response is
// reported as contract.ErrNoLeader, with only the text of the cause.
func notApplied(err error) error {
	_, unanswered := errors.AsType[*contract.OutcomeUnknownError](err)
	switch {
	case contract.Outcome(err) == contract.OutcomeNotApplied:
		return err
	case remoteSays(err, command.ErrLevel, command.ErrUnknown):
		return fmt.Errorf("%w: %v", contract.ErrOldRelease, err)
	case isInternal(err):
		// Keep only the text, so that nobody finds the step's own outcome by unwrapping the cause.
		return &contract.NotAppliedError{Cause: errors.New(err.Error())}
	case unanswered, errors.As(err, new(*peers.RemoteError)),
		errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return fmt.Errorf("%w: %v", contract.ErrNoLeader, err)
	}
	return &contract.NotAppliedError{Cause: err}
}
