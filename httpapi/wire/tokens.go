package wire

// TokenInput is the body of POST /v1/tokens.
type TokenInput struct {
	Role string `json:"role"` // read, write or admin
	// Collections are those that the token is for; absent: all. A node refuses null and an empty list.
	Collections *Only[string] `json:"collections,omitempty"`
	// Owner limits the token to this owner's documents: others don't exist for it. A node refuses null.
	Owner OwnerCondition `json:"owner,omitempty"`
	// ExpiresIn is how long the token works, for example 720h; absent: until it is revoked.
	ExpiresIn string `json:"expires_in,omitempty"`
}

// Token lets its bearer use the API.
type Token struct {
	ID string `json:"id"`
	// Token is what the bearer sends. It is only in the response that makes the token.
	Token       string   `json:"token,omitempty"`
	Role        string   `json:"role"`
	Collections []string `json:"collections,omitempty"`
	Owner       *Owner   `json:"owner,omitempty"`
	CreatedAt   Time     `json:"created_at"`
	ExpiresAt   *Time    `json:"expires_at,omitempty"`
}

// Access is the response of GET /v1/access. It says what the caller may do.
type Access struct {
	// Role is read, write or admin. On a cluster that needs no token, it is admin.
	Role string `json:"role"`
	// Collections are those that the caller may use; absent: all.
	Collections []string `json:"collections,omitempty"`
	// Owner limits the caller to this owner's documents.
	Owner *Owner `json:"owner,omitempty"`
}

// TokenList is the response of GET /v1/tokens.
type TokenList struct {
	Items []Token `json:"items"`
}
