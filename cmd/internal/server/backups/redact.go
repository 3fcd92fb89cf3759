package backups

import (
	"net/url"
	"regexp"
)

// secretParameter matches the names under which people put credentials into the URL of a store.
var secretParameter = regexp.MustCompile(`(?i)secret|token|password|credential|^sig|key$`)

// Redact returns the URL of a store for responses and logs. Credentials come from the environment, but a URL may have
// some by mistake: in a parameter, or in the URL of an endpoint. A URL without any is returned as it is.
func Redact(store string) string {
	const mask = "xxxxx" // as in url.URL.Redacted
	u, err := url.Parse(store)
	if err != nil {
		return store // only a client's own URL gets here, because that of the settings is validated
	}
	masked := u.User != nil
	if masked {
		u.User = url.User(mask)
	}
	query := u.Query()
	for name, values := range query {
		for i, value := range values {
			endpoint, err := url.Parse(value)
			hasUser := err == nil && endpoint.User != nil
			if hasUser || secretParameter.MatchString(name) {
				values[i] = mask
				masked = true
			}
		}
	}
	if !masked {
		return store
	}
	u.RawQuery = query.Encode()
	return u.String()
}
