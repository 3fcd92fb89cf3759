package repo_test

import (
	"path"
	"regexp"
	"strings"
	"testing"
)

var (
	// unpublishedAddress matches the places where a reader might expect snipdb, and would find nothing or a stranger's
	// files.
	unpublishedAddress = regexp.MustCompile(
		`(?i)(github(usercontent)?\.com|ghcr\.io|docker\.io)[/:]snipdb\b|\bsnipdb\.(dev|github\.io)\b`)

	// asIdentifier matches the uses of these addresses from which nothing is fetched.
	asIdentifier = regexp.MustCompile(strings.Join([]string{
		"[\"`]\\^?" + `github\.com/snipdb/snipdb[\w/.-]*["\[]`, // an import path, or a pattern for some
		`^module github\.com/snipdb/snipdb$`,
		`-replace github\.com/snipdb/snipdb=`,
		`TypePrefix = "https://snipdb\.dev/errors/"`, // the released types of errors
	}, "|"))
)

// No page, message, package or alert sends its reader to an address at which the project isn't published.
func TestNothingLeadsToAnUnpublishedAddress(t *testing.T) {
	files := filesThat(t, func(name string) bool {
		generated := strings.HasSuffix(name, ".pb.go") || path.Ext(name) == ".pyc"
		return !generated && path.Base(name) != "address_test.go" && !strings.Contains(name, "/node_modules")
	})
	for _, file := range files {
		for i, line := range strings.Split(read(t, file), "\n") {
			if !strings.Contains(strings.ToLower(line), "snipdb") {
				continue // the regular expressions would take seconds for all lines
			}
			if unpublishedAddress.MatchString(asIdentifier.ReplaceAllString(line, "")) {
				t.Errorf("%s:%d: snipdb isn't published there; name a path in a clone:\n%s", file, i+1, line)
			}
		}
	}
}
