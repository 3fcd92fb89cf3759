package proctest

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
)

// Overlay writes files into dir, and returns the flag with which `go build` takes them in place of those of the
// repository, or in addition. Their names are paths in the repository, whose top is root.
func Overlay(dir, root string, files map[string][]byte) (flag string, err error) {
	var list struct{ Replace map[string]string }
	list.Replace = map[string]string{}
	for name, text := range files {
		original, err := filepath.Abs(filepath.Join(root, name))
		if err != nil {
			return "", err
		}
		replacement := filepath.Join(dir, strings.ReplaceAll(name, "/", "-"))
		if err := os.WriteFile(replacement, text, 0o600); err != nil {
			return "", err
		}
		list.Replace[original] = replacement
	}
	text, err := json.Marshal(list)
	if err != nil {
		return "", err
	}
	file := filepath.Join(dir, "overlay.json")
	return "-overlay=" + file, os.WriteFile(file, text, 0o600)
}
