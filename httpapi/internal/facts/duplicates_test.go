package facts

import "testing"

// These are the ids that the nodes of format level 13 derive.
func TestHashedIDsNeverChange(t *testing.T) {
	for secret, want := range map[string]string{
		"":      "13c2f655-13a7-8ca5-9cf1-7eaf8d5dfc5f",
		"token": "44c5d189-2089-88cf-9e16-a0f743c614f6",
	} {
		if got := hashedID([]byte(secret), []byte("Ana lives in Porto")); got != want {
			t.Errorf("with the secret %q, the id is %s, want %s", secret, got, want)
		}
	}
}
