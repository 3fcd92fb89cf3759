package hub

import (
	"crypto/sha1"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
)

// checksumForm matches the hub's ETags: the SHA-256 of a large file, or Git's SHA-1 object id of a small one.
var checksumForm = regexp.MustCompile(`^([0-9a-f]{40}|[0-9a-f]{64})$`)

var errChecksum = errors.New("its content doesn't match the hub's checksum")

// readFile describes a file. If checksum has checksumForm and is not the file's, the error is errChecksum.
func readFile(path, checksum string) (File, error) {
	f, err := os.Open(path)
	if err != nil {
		return File{}, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return File{}, err
	}
	digest := sha256.New()
	checked := digest
	var hashes io.Writer = digest
	if len(checksum) == 2*sha1.Size {
		// Git's object id hashes a header before the content. The SHA-256 is still needed for the result.
		checked = sha1.New()
		fmt.Fprintf(checked, "blob %d\x00", info.Size())
		hashes = io.MultiWriter(digest, checked)
	}
	if _, err := io.Copy(hashes, f); err != nil {
		return File{}, err
	}
	if checksumForm.MatchString(checksum) && hex.EncodeToString(checked.Sum(nil)) != checksum {
		return File{}, fmt.Errorf("%s: %w", path, errChecksum)
	}
	return File{Path: path, Size: info.Size(), SHA256: hex.EncodeToString(digest.Sum(nil))}, nil
}
