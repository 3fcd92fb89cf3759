// Package outbox carries the commands of clients from the node that got them to the one that puts them
// into a log. Those that wait travel together, so the other node has one request for many writes, and no
// JSON of clients.
package outbox
