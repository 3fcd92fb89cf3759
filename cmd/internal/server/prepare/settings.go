package prepare

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"slices"

	"github.com/goccy/go-yaml"

	"github.com/snipdb/snipdb/cluster/shards"
	"github.com/snipdb/snipdb/cmd/internal/server/backups"
	"github.com/snipdb/snipdb/cmd/internal/server/node"
	"github.com/snipdb/snipdb/cmd/internal/settings"
)

const (
	sharedHeader = `# Settings for all nodes: each flag of "snipdb serve" is a key.
# Those for one node, such as n1, go into settings-n1.yaml.
# After a change, run snipdb prepare on this folder, and copy the nodes' folders again.
`
	nodeHeader = `# Written by snipdb prepare. To change it, edit settings.yaml or %s in the cluster's folder.
# ${CONFIG_DIR} is the folder of this file. ${DATA_DIR} is "data" in it, or /var/lib/snipdb if it is /etc/snipdb.
`
	adminHeader = "# Written by snipdb prepare, for snipctl --config or SNIPCTL_CONFIG. " +
		"${CONFIG_DIR} is the folder of this file.\n"
)

// inventoryKeys are the settings that follow from the inventory. If a user's file could set them, a node might not
// match its certificate, or might form a second cluster.
var inventoryKeys = []string{
	"node-id", "shard", "certs-dir", "http-advertise", "raft-advertise", "bootstrap-expect", "join",
}

// userSettings is a file that the user edits.
type userSettings struct {
	file   string
	text   []byte
	values yaml.MapSlice
}

// readUserSettings reads and checks a file of the user. A missing file has no settings.
func readUserSettings(file string) (*userSettings, error) {
	s := &userSettings{file: file}
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err != nil {
		return nil, err
	}
	if err := node.CheckFile(file); err != nil {
		return nil, fmt.Errorf("correct %s: %w", file, err)
	}
	if err := s.setText(text); err != nil {
		return nil, fmt.Errorf("correct %s: %s", file, yaml.FormatError(err, false, false))
	}
	for _, key := range inventoryKeys {
		if indexOf(s.values, key) >= 0 {
			return nil, fmt.Errorf("remove %s from %s: snipdb prepare sets it for each node", key, file)
		}
	}
	return s, nil
}

func (s *userSettings) setText(text []byte) error {
	s.text = text
	s.values = nil
	return yaml.UnmarshalWithOptions(text, &s.values, yaml.UseOrderedMap())
}

// readSharedSettings returns the settings for all nodes, including those that the request's flags add.
func readSharedSettings(r *request) (*userSettings, error) {
	s, err := readUserSettings(r.dir.path(sharedFile))
	if err != nil {
		return nil, err
	}
	if len(s.text) == 0 {
		s.text = []byte(sharedHeader)
	}
	return s, errors.Join(s.add("--model", r.model, "model"), s.add("--backup-to", r.backupTo, backups.ConfigKey, "to"))
}

// add appends a flag's value to the text, under a path of nested keys. It never changes what the user has written.
func (s *userSettings) add(flag, value string, keys ...string) error {
	if value == "" || lookUp(s.values, keys) == value {
		return nil
	}
	var setting any = value
	for _, key := range slices.Backward(keys) {
		setting = yaml.MapSlice{{Key: key, Value: setting}}
	}
	lines, err := yaml.Marshal(setting)
	if err != nil {
		return err
	}
	// This fails if the file has the key already, or isn't a plain list of keys.
	err = s.setText(slices.Concat(bytes.TrimRight(s.text, "\n"), []byte("\n"), lines))
	if err != nil || lookUp(s.values, keys) != value {
		return fmt.Errorf("%s doesn't change what %s has: set %s in that file instead", flag, s.file, keys[0])
	}
	return nil
}

func indexOf(values yaml.MapSlice, key any) int {
	return slices.IndexFunc(values, func(item yaml.MapItem) bool { return item.Key == key })
}

// lookUp returns the value under a path of nested keys, or nil.
func lookUp(value any, keys []string) any {
	for _, key := range keys {
		section, _ := value.(yaml.MapSlice)
		i := indexOf(section, key)
		if i < 0 {
			return nil
		}
		value = section[i].Value
	}
	return value
}

// nodeSettings returns a node's snipdb.yaml. Each of the user's files overrides what comes before it, key by key.
func nodeSettings(inv *inventory, m member, files ...*userSettings) ([]byte, error) {
	var values yaml.MapSlice
	set := func(key, value any) {
		if i := indexOf(values, key); i >= 0 {
			values[i].Value = value
		} else {
			values = append(values, yaml.MapItem{Key: key, Value: value})
		}
	}
	set("node-id", m.ID)
	if m.Shard != shards.Default {
		set("shard", m.Shard)
	}
	set("data-dir", settings.DataDir)
	set("certs-dir", settings.ConfigDir)
	set("http-addr", hostPort(m.listenHost(), m.Port))
	set("http-advertise", m.url())
	set("raft-addr", hostPort(m.listenHost(), m.RaftPort))
	set("raft-advertise", m.raftAddr())
	if m.BootstrapExpect > 0 {
		set("bootstrap-expect", m.BootstrapExpect)
	}
	set("join", inv.joinURLs(m.Shard))
	for _, file := range files {
		for _, item := range file.values {
			set(item.Key, item.Value)
		}
	}
	return render(fmt.Sprintf(nodeHeader, ownFile(m.ID)), values)
}

// adminSettings returns snipctl.yaml.
func adminSettings(inv *inventory) ([]byte, error) {
	var endpoints []string
	for _, m := range inv.Nodes {
		endpoints = append(endpoints, m.url())
	}
	if inv.Kubernetes {
		endpoints = []string{forwardedURL}
	}
	values := yaml.MapSlice{{Key: "certs-dir", Value: settings.ConfigDir}, {Key: "endpoints", Value: endpoints}}
	return render(adminHeader, values)
}

// render returns a generated file. Its last line is a checksum, by which a later run notices that it was edited.
func render(header string, values yaml.MapSlice) ([]byte, error) {
	text, err := yaml.MarshalWithOptions(values, yaml.IndentSequence(true))
	return withChecksum(append([]byte(header), text...)), err
}

const checksumPrefix = "# checksum "

func withChecksum(text []byte) []byte {
	return fmt.Appendf(slices.Clone(text), "%s%08x\n", checksumPrefix, crc32.ChecksumIEEE(text))
}

// checkUnedited returns an error with the advice if a generated file has changes that writing it again would lose.
func checkUnedited(file, advice string) error {
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	end := bytes.LastIndex(text, []byte(checksumPrefix))
	if end >= 0 && bytes.Equal(text, withChecksum(text[:end])) {
		return nil
	}
	return fmt.Errorf("%s was edited, and writing it again would lose that: %s, delete the file, "+
		"and repeat the command", file, advice)
}
