// Package statecheck compares the hash of a node's state with those of the other members, and
// stops a node whose state is wrong.
//
// At every Tick, an entry of the log, each node stores a hash point: index, term, and the hash of its
// state. Every few seconds it asks all members for their hash points, and compares its own:
//
//	a majority of all voters has the same hash     agreed: this point is settled
//	a majority of all voters has another hash      diverged: this node stops serving, for good
//	hashes differ, and none has a majority         disputed: log, metric, alert; nobody stops
//	too few nodes have this point                  unchecked: compared again next time
//
// A node judges only itself, because a leader that judged others could be the one that is wrong.
// It compares all unsettled points and not only the newest, so that it notices a state that was
// wrong and became right again.
//
// A state can also be ahead of the leader's log, if the nodes' files were restored from copies of different age. The
// node would then skip the next entries as already applied, and store no new point for a long time. So the node also
// checks its applied position against every log position that the leader sends.
//
// Invariants:
//
//   - D1: A node has diverged only if a majority of all voters has one state after some entry,
//     and the node another, or if the leader's log lacks what the node has applied. A majority of those
//     that answer is not enough: the silent ones might agree with this node, and stopping a node wrongly
//     may cost the quorum.
//   - D2: A node that knows that it has diverged never serves again, as long as its directory
//     exists.
//   - D4: Hashes are compared only if index, term and scheme are the same.
package statecheck
