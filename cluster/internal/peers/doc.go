// Package peers carries everything that nodes say to each other over one TCP
// port of a process: Raft's streams, and small requests with JSON bodies.
//
// A process opens one Port. Its Raft group takes an Endpoint, and so do the requests
// between shards. An endpoint dials, accepts and serves under its own group name only:
// the handshake at the start of every connection names the group, the cluster and the node.
//
//	accept -> admit (bounds) -> own goroutine: TLS, hello, judge, answer -> the endpoint's streams or requests
//
// The package knows nothing of Raft's state. What it must know about a group,
// it asks through Membership.
//
// Invariants:
//
//   - T1: Accept never waits for a client. Each handshake has its own goroutine
//     and one deadline, TLS included.
//   - T2: Accepted connections and unfinished handshakes are bounded. When too
//     many handshakes are pending, the oldest is closed, so silent connections
//     can't keep a peer out.
//   - T3: No byte after the handshake is read from a node of another cluster or
//     group, or on a connection meant for another node.
//   - T4: Reads and writes on accepted Raft streams always have a deadline.
//   - T6: A request is sent at most once. A stream that the other side closed
//     while it was idle is replaced before the first byte of a request, never
//     in the middle of one.
//   - T5: With TLS, a node speaks only for the one that its certificate names.
//   - T7: Close ends every goroutine and every connection, dialled ones too.
//
// Without TLS the names in the handshake are claims. They protect against
// mistakes, not against attackers, who must not be able to reach the port.
// On loopback, Options.Users keeps the machine's other users out.
package peers
