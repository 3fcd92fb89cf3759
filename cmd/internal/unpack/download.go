package main

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

const mirrorVariable = "LIBRARIES_MIRROR"

const (
	maxPackageBytes = 64 << 20         // the largest has 5 MB
	answerTimeout   = 30 * time.Second // until a server begins to answer
	downloadTimeout = 10 * time.Minute // for one package
)

// servers are the places from which a package may be downloaded. They needn't be trusted, because each download is
// verified against its pinned checksum.
type servers struct {
	mirrors []string // serve a package by its path
	byHash  string   // serves a package by its SHA-1; may be ""
}

// snapshots is Debian's archive of every version. Mirrors are faster, but drop a version when a newer one replaces it.
const snapshots = "https://snapshot.debian.org/file"

// debianSource matches a Debian mirror in both formats of apt's sources. The capture group is the URL without the final
// /debian or /debian-security.
var debianSource = regexp.MustCompile(
	`(?m)^(?:deb|URIs:)[ \t](?:.*[ \t])?(https?://\S+)/debian(?:-security)?/?(?:[ \t]|$)`)

var disabled = regexp.MustCompile(`(?mi)^Enabled:\s*no\b`)

// systemMirrors returns the Debian mirrors in apt's configuration folder. On systems other than Debian, there are
// usually none.
func systemMirrors(apt fs.FS) (mirrors []string) {
	lists, _ := fs.Glob(apt, "sources.list.d/*.list") // only a bad pattern is an error
	stanzas, _ := fs.Glob(apt, "sources.list.d/*.sources")
	for _, name := range slices.Concat(lists, stanzas, []string{"sources.list"}) {
		// Skip a file that can't be read. Without any mirror, the snapshot archive is used.
		sources, _ := fs.ReadFile(apt, name)
		for stanza := range strings.SplitSeq(string(sources), "\n\n") {
			if disabled.MatchString(stanza) {
				continue
			}
			for _, match := range debianSource.FindAllStringSubmatch(stanza, -1) {
				if !slices.Contains(mirrors, match[1]) {
					mirrors = append(mirrors, match[1])
				}
			}
		}
	}
	return mirrors
}

// download returns a package from the first server that has it with the right checksum.
func (s servers) download(p pin) ([]byte, error) {
	var urls []string
	for _, mirror := range s.mirrors {
		// Some mirrors read a plus sign as a space.
		urls = append(urls, strings.TrimSuffix(mirror, "/")+"/"+strings.ReplaceAll(p.path, "+", "%2b"))
	}
	if s.byHash != "" {
		urls = append(urls, s.byHash+"/"+p.sha1)
	}
	deb, err := firstToDeliver(urls, func(url string) ([]byte, error) { return get(url, p.sha256) })
	if err != nil {
		return nil, fmt.Errorf("can't download a library:\n%w\n"+
			"Try again, or set %s to a URL or file:///folder that has %s below it", err, mirrorVariable, p.path)
	}
	return deb, nil
}

// downloadOnce is like download, but caches the package in a folder, so that a later run doesn't download it again.
func (s servers) downloadOnce(p pin, folder string) ([]byte, error) {
	kept := filepath.Join(folder, filepath.Base(p.path))
	// The checksum also rejects a file that an interrupted run has written only in part.
	if deb, err := os.ReadFile(kept); err == nil && checksum(deb) == p.sha256 {
		return deb, nil
	}
	deb, err := s.download(p)
	if err != nil {
		return nil, err
	}
	// Ignore an error, because another build may just have finished and removed the folder.
	_ = writeFile(kept, bytes.NewReader(deb))
	return deb, nil
}

func checksum(content []byte) string { return fmt.Sprintf("%x", sha256.Sum256(content)) }

func get(url, wantSHA256 string) ([]byte, error) {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.ResponseHeaderTimeout = answerTimeout
	transport.RegisterProtocol("file", http.NewFileTransport(http.Dir("/")))
	defer transport.CloseIdleConnections()
	client := http.Client{Transport: transport, Timeout: downloadTimeout}

	response, err := client.Get(url)
	if isBrokenConnection(err) {
		return nil, temporaryError{error: err}
	}
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	url = response.Request.URL.Redacted() // apt's sources may have a password
	if response.StatusCode != http.StatusOK {
		err := fmt.Errorf("%s: %s", url, response.Status)
		if isTemporaryStatus(response.StatusCode) {
			return nil, temporaryError{error: err, retryAfter: response.Header.Get("Retry-After")}
		}
		return nil, err
	}
	content, err := io.ReadAll(io.LimitReader(response.Body, maxPackageBytes))
	if err != nil {
		return nil, temporaryError{error: fmt.Errorf("%s: %w", url, err)}
	}
	if got := checksum(content); got != wantSHA256 {
		return nil, fmt.Errorf("%s: the SHA-256 is %s, and should be %s", url, got, wantSHA256)
	}
	return content, nil
}
