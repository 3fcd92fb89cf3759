package node

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/goccy/go-yaml"
	"github.com/spf13/pflag"

	"github.com/snipdb/snipdb/cluster/certs"
	"github.com/snipdb/snipdb/cmd/internal/probe"
	"github.com/snipdb/snipdb/cmd/internal/server/backups"
	"github.com/snipdb/snipdb/cmd/internal/settings"
)

// loaded is what Load has read, so that a report can load the settings again and compare.
type loaded struct {
	file string
	// repeatable is false if the settings file, or the file of an API key, can be read only once, like a pipe.
	repeatable bool
	flags      *pflag.FlagSet
	// values has the settings by name. Some have secrets, so only the names may be shown.
	values map[string]string
}

// rootTokenValue is the name of the root token among loaded.values.
const rootTokenValue = "root token"

// remember records the settings in c.loaded. They must have been validated.
func (c *Config) remember(f *pflag.FlagSet, file string) {
	values := map[string]string{}
	for name := range c.sources {
		values[name] = f.Lookup(name).Value.String()
	}
	// These two change whenever a node is added, and a member doesn't need a restart for that.
	delete(values, "join")
	delete(values, "bootstrap-expect")
	values[rootTokenValue], _ = c.rootToken()
	values["reranker key"], _ = c.Reranker.key()
	values[backups.ConfigKey] = fmt.Sprint(c.Backup)
	values[embeddersKey] = ""
	files := []string{file}
	for _, name := range slices.Sorted(maps.Keys(c.Embedders)) {
		text, _ := yaml.Marshal(c.Embedders[name])
		values[embeddersKey] += fmt.Sprintln(name, string(text), c.Embedders[name].options.Key)
		files = append(files, c.Embedders[name].APIKeyFile)
	}
	c.loaded = loaded{file: file, repeatable: !slices.ContainsFunc(files, isSpecialFile), flags: f, values: values}
}

func isSpecialFile(name string) bool {
	info, err := os.Stat(name)
	return err == nil && !info.Mode().IsRegular()
}

// reload returns the settings that a start with the same command line and environment would have now.
func (c *Config) reload() (*Config, error) {
	if !c.loaded.repeatable {
		return c, nil
	}
	next := new(Config)
	f := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	next.Register(f)
	var errs []error
	for name, source := range c.sources {
		if source != settings.Flag {
			continue
		}
		given := c.loaded.flags.Lookup(name).Value
		flag := f.Lookup(name)
		flag.Changed = true
		if list, ok := given.(pflag.SliceValue); ok {
			errs = append(errs, flag.Value.(pflag.SliceValue).Replace(slices.Clone(list.GetSlice())))
		} else {
			errs = append(errs, flag.Value.Set(given.String()))
		}
	}
	errs = append(errs, next.Load(f, c.loaded.file, c.environ))
	return next, errors.Join(errs...)
}

// probes report on the settings, and on the files that they name.
func (c *Config) probes() []probe.Probe {
	// Reload lazily, inside a probe and so under its timeout, because reading the files may hang.
	reload := sync.OnceValues(c.reload)
	probes := []probe.Probe{
		check(probe.NextStart, "", func(context.Context) error { return c.checkNextStart(reload) }),
		check(probe.SettingsFile, "", func(context.Context) error { return c.checkUnchanged(reload) }),
	}
	shared := c.sharedSettings()
	for _, name := range slices.Sorted(maps.Keys(shared)) {
		run := func(context.Context) (string, error) { return cmp.Or(shared[name], "none"), nil }
		probes = append(probes, probe.Probe{Name: probe.Setting, Subject: name, Run: run})
	}
	return probes
}

// checkNextStart returns an error if a restart would fail with the settings, certificates and model folders as they are
// now.
func (c *Config) checkNextStart(reload func() (*Config, error)) error {
	next, err := reload()
	if err != nil {
		return err
	}
	if next.NodeID != c.NodeID {
		return fmt.Errorf("its settings and certificates must be those of node %s, but node-id is now %s",
			c.NodeID, next.NodeID)
	}
	if next.Shard != c.Shard && next.DataDir == c.DataDir {
		return fmt.Errorf("it has the data of shard %s, but shard is now %s", c.Shard, next.Shard)
	}
	if err := next.storageOptions().Validate(); err != nil {
		return err
	}
	// Check the memory limit only if it was lowered. Doctor judges the current limit from the node's metrics.
	if limit := next.memoryLimit(); limit < baseMemory && limit < c.memoryLimit() {
		return fmt.Errorf("it would refuse writes with a memory limit of %d bytes; give it at least %dMiB",
			limit, next.neededMemory(0)/mebibyte)
	}
	if next.CertsDir != "" {
		_, err := certs.OpenNode(next.CertsDir, next.NodeID, next.advertisedHosts(), slog.New(slog.DiscardHandler))
		if err != nil {
			return fmt.Errorf("its certificates can't be used: %w", err)
		}
	}
	models := []string{next.Reranker.Source}
	for _, e := range next.allEmbedders() {
		if e.isLocal() {
			models = append(models, e.Model)
		}
	}
	for _, model := range models {
		isFolder := filepath.IsAbs(model) || strings.HasPrefix(model, ".")
		if !isFolder {
			continue
		}
		if _, err := os.ReadDir(model); err != nil {
			return fmt.Errorf("its model can't be loaded: %w", err)
		}
	}
	return nil
}

// checkUnchanged returns an error if the node runs with other settings than its files have now.
func (c *Config) checkUnchanged(reload func() (*Config, error)) error {
	var changed []string
	if next, err := reload(); err == nil { // checkNextStart reports the error
		for _, name := range slices.Sorted(maps.Keys(c.loaded.values)) {
			if next.loaded.values[name] != c.loaded.values[name] {
				changed = append(changed, name)
			}
		}
	}
	if len(changed) == 0 {
		return nil
	}
	return fmt.Errorf("changed since the start, and not in effect: %s", strings.Join(changed, ", "))
}

// sharedSettings returns the settings that must be the same on all nodes, so that it doesn't matter which node serves a
// request, leads or makes the backups. The embedders' models are left out, because the cluster's status already
// compares them.
func (c *Config) sharedSettings() map[string]string {
	shared := map[string]string{
		"root-token-file": "",
		"reranker":        "",
		"allowed-origins": strings.Join(slices.Sorted(slices.Values(c.AllowedOrigins)), ","),

		"heartbeat-timeout in shard " + c.Shard: c.HeartbeatTimeout.String(),
		"election-timeout in shard " + c.Shard:  c.ElectionTimeout.String(),
	}
	if token := c.loaded.values[rootTokenValue]; token != "" {
		shared["root-token-file"] = "a token with checksum " + fingerprint([]byte(token))
	}
	// Compare only the model's name, because each machine may have its own model server, or its own path to the model.
	if c.Reranker.isRemote() {
		shared["reranker"] = cmp.Or(c.Reranker.Model, "a rerank API")
	} else if c.Reranker.Source != "" {
		shared["reranker"] = path.Base(c.Reranker.Source)
	}
	for name, e := range c.Embedders {
		key := embeddersKey + "." + name
		shared[key+".document_prefix"] = e.options.DocumentPrefix
		shared[key+".query_prefix"] = e.options.QueryPrefix
		shared[key+".embeddings_api"] = fmt.Sprint(e.EmbeddingsAPI)
	}
	if b := c.Backup; b != nil {
		store, _, _ := strings.Cut(b.To, "?") // parameters may have credentials
		shared["backup.to"] = strings.TrimRight(store, "/")
		shared["backup.keep"] = fmt.Sprintf("%d hourly, %d daily, %d weekly", b.Keep.Hourly, b.Keep.Daily, b.Keep.Weekly)
		shared[probe.BackupEvery] = b.Every.String()
		shared[probe.BackupLogEvery] = b.LogEvery.String()
	}
	return shared
}

// fingerprint is the beginning of a SHA-256: enough to tell two values apart, and too little to recover one.
func fingerprint(value []byte) string {
	sum := sha256.Sum256(value)
	return fmt.Sprintf("%X", sum[:4])
}
