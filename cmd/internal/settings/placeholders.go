package settings

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/goccy/go-yaml/ast"
)

// A relative path in a settings file is relative to the working directory. A value that begins with one of these
// placeholders depends on the file's path instead, so that a folder with settings works wherever it is copied.
const (
	// ConfigDir stands for the folder of the settings file.
	ConfigDir = "${CONFIG_DIR}"
	// DataDir stands for the data directory that goes with that folder: see dataDirFor.
	DataDir = "${DATA_DIR}"
)

// Where the packages, their systemd unit and the image have a node's settings and data.
const (
	packagedConfigDir = "/etc/snipdb"
	packagedDataDir   = "/var/lib/snipdb"
)

// dataDirFor returns the folder "data" beside the settings, except in the packaged layout, where the service can't
// write to /etc. It depends on nothing but the path, so a node finds the same data whether systemd starts it or a user.
func dataDirFor(configDir string) string {
	if below, ok := cutFolder(configDir, packagedConfigDir); ok {
		return packagedDataDir + below
	}
	return filepath.Join(configDir, "data")
}

// cutFolder returns the rest of a path that is the folder or lies in it.
func cutFolder(path, folder string) (rest string, ok bool) {
	return strings.TrimPrefix(path, folder), strings.HasPrefix(path+"/", folder+"/")
}

// expandPlaceholders replaces the placeholders in the values of a file, at any depth.
func expandPlaceholders(nodes map[string]ast.Node, file string) error {
	// Symbolic links stay unresolved: those of a Kubernetes volume point to folders that vanish with each update.
	dir, err := filepath.Abs(filepath.Dir(file))
	if err != nil {
		return fmt.Errorf("find the folder of %s: %w", file, err)
	}
	folders := expander{ConfigDir: dir, DataDir: dataDirFor(dir)}
	// To a release without placeholders, "data-dir: ${DATA_DIR}" is a relative path. A node that has stored its data
	// there must not start with an empty directory after an upgrade.
	for placeholder := range folders {
		if _, err := os.Stat(placeholder); err == nil {
			delete(folders, placeholder)
		}
	}
	for _, node := range nodes {
		if node != nil {
			ast.Walk(folders, node)
		}
	}
	return nil
}

// expander maps each placeholder to its folder.
type expander map[string]string

// Visit implements ast.Visitor.
func (e expander) Visit(node ast.Node) ast.Visitor {
	if text, ok := node.(*ast.StringNode); ok {
		for placeholder, folder := range e {
			if rest, ok := cutFolder(text.Value, placeholder); ok {
				text.Value = folder + rest
			}
		}
	}
	return e
}
