// Package outbox forwards clients' commands from the node that received them to the node that proposes them. Commands
// that wait at the same time are batched, so the receiver handles one request for many writes, and gets encoded
// commands instead of the clients' JSON.
package outbox
