// Package searchpb has the protobuf messages of distributed search. search.proto has the rules for changing them, and
// package searchrpc converts them.
package searchpb
