package settings

import (
	"fmt"
	"regexp"
)

var nodeIDPattern = regexp.MustCompile(`^[A-Za-z0-9._-]{1,64}$`)

// CheckNodeID returns an error unless id is a valid node id.
func CheckNodeID(id string) error {
	if nodeIDPattern.MatchString(id) {
		return nil
	}
	return fmt.Errorf("%q is not a node id; it must be 1 to 64 letters, digits, '.', '-' or '_'", id)
}
