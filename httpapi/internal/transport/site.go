package transport

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// preflightAge is how long browsers cache the response to a preflight request, in seconds.
const preflightAge = "600"

// containerNames are what the manual's containers call a node: the name of its own container, and those of the host.
// Nobody on the internet can own them.
var containerNames = []string{"snipdb", "host.docker.internal", "host.containers.internal"}

// Sites decides which web pages may use this node. A browser lets every page
// send requests to every address that it can reach, this node's included.
type Sites struct {
	// origins are the ones allowed, as browsers write them.
	origins []string
	// names are the node's host names, besides addresses and localhost.
	names []string
	cross *http.CrossOriginProtection
}

// NewSites returns the checks for a node with these host names, which the pages of allowedOrigins may use.
func NewSites(hostNames, allowedOrigins []string) (*Sites, error) {
	s := &Sites{names: slices.Clone(containerNames), cross: http.NewCrossOriginProtection()}
	for _, name := range hostNames {
		s.names = append(s.names, plainName(name))
	}
	for _, text := range allowedOrigins {
		origin, err := ParseOrigin(text)
		if err != nil {
			return nil, err
		}
		if err := s.cross.AddTrustedOrigin(origin); err != nil {
			return nil, err
		}
		u, err := url.Parse(origin)
		if err != nil {
			return nil, err
		}
		s.origins = append(s.origins, origin)
		s.names = append(s.names, u.Hostname())
	}
	return s, nil
}

// ParseOrigin checks the origin of a web page, and returns it as browsers write it.
func ParseOrigin(text string) (string, error) {
	u, err := url.Parse(strings.ToLower(text))
	if err != nil || !isOrigin(u) {
		return "", fmt.Errorf(
			"%q is not an origin; write scheme, host and port of the site, for example https://app.example.com", text)
	}
	host := u.Host
	if u.Scheme == "http" {
		host = strings.TrimSuffix(host, ":80")
	} else {
		host = strings.TrimSuffix(host, ":443")
	}
	return u.Scheme + "://" + host, nil
}

// isOrigin reports whether a URL names one web site, with nothing but its scheme, host and port.
func isOrigin(u *url.URL) bool {
	web := u.Scheme == "http" || u.Scheme == "https"
	oneHost := u.Hostname() != "" && !strings.Contains(u.Host, "*")
	namesPage := strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.Fragment != ""
	return web && oneHost && u.User == nil && !namesPage
}

// plainName returns a host name in lower case, without the final dot.
func plainName(host string) string { return strings.TrimSuffix(strings.ToLower(host), ".") }

// Check refuses writes by pages of other web sites. For allowed sites it sets the CORS headers and
// recognises preflight requests, which need no more than status 204. Reads by other sites are served, but without the
// CORS headers the browser hides the response from the page.
//
// A page can also point its own name at this node (DNS rebinding), and then has the node's origin. So Check refuses an
// unknown Host on loopback, and at every address if the request is open: it gets its rights without authentication.
func (s *Sites) Check(w http.ResponseWriter, r *http.Request, open bool) (preflight bool, err error) {
	if (open || onLoopback(r)) && !s.known(r.Host) {
		return false, apierr.New(wire.CodeCrossSite, "",
			"this node is not called %.100q; use its IP address or localhost, "+
				"or start it with --allowed-origins http://%.100[1]s. "+
				"Otherwise a web page could point its own name at this node", r.Host)
	}
	if s.cross.Check(r) != nil {
		return false, apierr.New(wire.CodeCrossSite, "",
			"a web page of another site sent this; name the site in --allowed-origins if its pages may use this node")
	}
	if len(s.origins) == 0 {
		return false, nil
	}
	h, origin := w.Header(), r.Header.Get("Origin")
	h.Set("Vary", "Origin")
	if !slices.Contains(s.origins, origin) {
		return false, nil
	}
	h.Set("Access-Control-Allow-Origin", origin)
	h.Set("Access-Control-Expose-Headers", "*")
	if r.Method != http.MethodOptions || r.Header.Get("Access-Control-Request-Method") == "" {
		return false, nil
	}
	h.Set("Access-Control-Allow-Methods", "GET, HEAD, PUT, POST, PATCH, DELETE")
	h.Set("Access-Control-Allow-Headers", r.Header.Get("Access-Control-Request-Headers"))
	h.Set("Access-Control-Max-Age", preflightAge)
	return true, nil
}

func onLoopback(r *http.Request) bool {
	local, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	return local != nil && local.IP.IsLoopback()
}

// known reports whether a request's Host is a name of this node.
func (s *Sites) known(host string) bool {
	if host == "" { // browsers always send one
		return true
	}
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	if _, err := netip.ParseAddr(strings.Trim(host, "[]")); err == nil { // an IP address can't be rebound
		return true
	}
	name := plainName(host)
	return name == "localhost" || strings.HasSuffix(name, ".localhost") || slices.Contains(s.names, name)
}
