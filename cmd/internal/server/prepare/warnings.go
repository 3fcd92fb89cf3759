package prepare

import (
	"fmt"
	"os"
	"path"
	"slices"

	"github.com/goccy/go-yaml"

	"github.com/snipdb/snipdb/cmd/internal/server/backups"
	"github.com/snipdb/snipdb/cmd/internal/settings"
)

// warning describes a change of settings that the nodes would accept silently, although it may do harm.
type warning struct {
	text  string
	nodes []member
}

// losses lists the settings whose removal causes a warning, each with its effect on a node.
var losses = []struct{ key, effect string }{
	{backups.ConfigKey, "makes no scheduled backups"},
	{"model", "can't embed texts or queries with that model"},
	{"embedders", "can't embed texts or queries with them"},
}

// compareSettings adds the warnings about a node's planned settings, compared with those that its folder has.
func (p *plan) compareSettings(m member, file string) error {
	if find(p.previous, m.ID) == nil || !exists(file) {
		return nil
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	var before, after map[string]any
	if err := yaml.Unmarshal(text, &before); err != nil {
		return fmt.Errorf("read %s: %w", file, err)
	}
	if err := yaml.Unmarshal(p.settings[file], &after); err != nil {
		return err
	}
	if from, to := dataDirOf(before), dataDirOf(after); from != to {
		p.warn(m, fmt.Sprintf("data-dir changes from %s to %s, and the data doesn't move with it.\n"+
			"Nodes that all start without their data serve a new, empty cluster. If they have run, change one at a time:\n"+
			"copy its folder, restart it, and run snipctl wait while it copies the data from the others.\n"+
			"With fewer than three nodes in a shard, stop the node and move its data yourself.", from, to))
	}
	for _, loss := range losses {
		if isSet(before[loss.key]) && !isSet(after[loss.key]) {
			p.warn(m, fmt.Sprintf("the setting %s is gone. After its next start, a node %s.\n"+
				"To keep it, put it back into %s, and repeat the command before you copy the folders.",
				loss.key, loss.effect, p.shared.file))
		}
	}
	return nil
}

func isSet(value any) bool { return value != nil && value != "" }

func dataDirOf(values map[string]any) string {
	dir := path.Clean(fmt.Sprint(values["data-dir"]))
	if dir == settings.DataDir {
		return "the default"
	}
	return dir
}

// warn adds a warning for a node. If several nodes get the same text, they are listed in one warning.
func (p *plan) warn(m member, text string) {
	if i := slices.IndexFunc(p.warnings, func(w warning) bool { return w.text == text }); i >= 0 {
		p.warnings[i].nodes = append(p.warnings[i].nodes, m)
		return
	}
	p.warnings = append(p.warnings, warning{text: text, nodes: []member{m}})
}
