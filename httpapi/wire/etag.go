package wire

import (
	"regexp"
	"strconv"
)

// ETag renders a revision as an entity tag.
func ETag(revision uint64) string { return `"` + strconv.FormatUint(revision, 10) + `"` }

// tag matches an entity tag that stands for a revision. Servers and proxies change the tag when they compress a
// response: nginx writes W/"6", Apache and this server "6-gzip".
var tag = regexp.MustCompile(`^(?:W/)?"([1-9][0-9]*)(?:-+(?:gzip|br|zstd|deflate))?"$`)

// ParseETag returns the revision of an entity tag. A weak one is as good as any other, because a revision is exact.
func ParseETag(text string) (revision uint64, ok bool) {
	found := tag.FindStringSubmatch(text)
	if found == nil {
		return 0, false
	}
	revision, err := strconv.ParseUint(found[1], 10, 64)
	if err != nil {
		return 0, false
	}
	return revision, true
}
