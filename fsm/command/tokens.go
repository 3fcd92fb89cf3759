package command

import "crypto/sha256"

// SentinelTokenID is the id of a token that nobody has, and that the API neither lists nor revokes. A cluster requires
// authentication while it has any token, so the sentinel keeps it closed after the last real token is revoked. To the
// state machine it is an ordinary token, which makes it work on the nodes of every release.
const SentinelTokenID = "authentication-on"

// CreateSentinelToken returns the command that stores the sentinel. The state machine refuses it only if the sentinel
// exists or the tokens are at their limit, and in both cases the cluster is closed anyway.
func CreateSentinelToken() *Command {
	t := &Token{Id: SentinelTokenID, Role: "none", Hash: make([]byte, sha256.Size)} // no known secret has this hash
	return &Command{Op: &Command_CreateToken{CreateToken: &CreateToken{Token: t}}}
}

// Revocation returns the command that revokes a token.
func Revocation(id string) *Command {
	return &Command{Op: &Command_RevokeToken{RevokeToken: &RevokeToken{Id: id}}}
}
