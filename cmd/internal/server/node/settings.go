package node

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/goccy/go-yaml"
	"github.com/spf13/pflag"

	"github.com/snipdb/snipdb/cmd/internal/cgroup"
	"github.com/snipdb/snipdb/cmd/internal/server/backups"
	"github.com/snipdb/snipdb/cmd/internal/server/datadir"
	"github.com/snipdb/snipdb/cmd/internal/server/memory"
	"github.com/snipdb/snipdb/cmd/internal/settings"
	"github.com/snipdb/snipdb/storage/diskspace"
	"github.com/snipdb/snipdb/storage/failpoint"
)

// notSettings are the flags that aren't settings.
var notSettings = []string{"config", "print-config", "help"}

// Load sets what isn't on the command line from the environment or else from the file. It
// returns all problems at once.
func (c *Config) Load(f *pflag.FlagSet, file string, environ []string) error {
	values, err := c.read(f, file, environ)
	if err := errors.Join(err, c.loadEmbedders(values, environ), c.loadBackup(values)); err != nil {
		return err
	}
	c.unknownVariables = slices.DeleteFunc(values.Unknown, failpoint.IsVariable)
	c.containerMemory = cgroup.MemoryLimit("/")
	c.complete()
	if err := c.Validate(); err != nil {
		return err
	}
	c.remember(f, file)
	return nil
}

// CheckFile returns the problems of a configuration file that are the same on every machine, such as unknown keys and
// values of the wrong type. It doesn't look for the files and variables that the settings name.
func CheckFile(file string) error {
	var c Config
	f := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	c.Register(f)
	values, err := c.read(f, file, nil)
	_, embeddersErr := values.Nested(embeddersKey, &c.Embedders)
	return errors.Join(err, embeddersErr, c.loadBackup(values), errors.Join(c.validateWords()...))
}

// ReadFile returns the settings of a stopped node, for a command that works on its data directory. It doesn't look for
// the files and variables that only a running node needs, such as the keys of embedders.
func ReadFile(file string, environ []string) (*Config, error) {
	c := new(Config)
	f := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	c.Register(f)
	values, err := c.read(f, file, environ)
	c.containerMemory = cgroup.MemoryLimit("/")
	return c, errors.Join(err, c.loadBackup(values))
}

// read sets the flags that aren't on the command line. It returns the values also with an error, for the nested
// settings.
func (c *Config) read(f *pflag.FlagSet, file string, environ []string) (*settings.Values, error) {
	var names []string
	f.VisitAll(func(flag *pflag.Flag) {
		if !slices.Contains(notSettings, flag.Name) {
			names = append(names, flag.Name)
		}
	})
	values, err := settings.Read("SNIPDB", environ, file, names, embeddersKey, backups.ConfigKey)
	errs := []error{err}
	c.environ = environ
	c.sources = map[string]string{}
	for _, name := range names {
		c.sources[name], err = values.Apply(f.Lookup(name), name)
		errs = append(errs, err)
	}
	return values, errors.Join(errs...)
}

// loadBackup decodes the backup schedule, if the file has one.
func (c *Config) loadBackup(values *settings.Values) error {
	schedule := backups.DefaultSchedule()
	if found, err := values.Nested(backups.ConfigKey, schedule); !found || err != nil {
		return err
	}
	c.Backup = schedule
	return schedule.Validate()
}

// fromMachine returns the defaults that depend on the machine, by flag name.
func (c *Config) fromMachine() (map[string]settings.Bytes, error) {
	options := c.storageOptions()
	rocksDB, err := options.MemoryBudget()
	if err != nil {
		return nil, err
	}
	floor, err := options.MemtableBudget()
	if err != nil {
		return nil, err
	}
	dir := datadir.At(c.DataDir)
	_, disk, err := dir.Free()
	for errors.Is(err, fs.ErrNotExist) && dir.Path() != filepath.Dir(dir.Path()) { // created by the first start
		dir = datadir.At(filepath.Dir(dir.Path()))
		_, disk, err = dir.Free()
	}
	if err != nil {
		return nil, err
	}
	return map[string]settings.Bytes{
		"memory":         settings.Bytes(rocksDB),
		"memory-limit":   settings.Bytes(memory.OfMachine()),
		"vector-memory":  settings.Bytes(options.VectorBytes),
		"disk-low-bytes": settings.Bytes(diskspace.DefaultThreshold(disk, uint64(floor))),
	}, nil
}

// Print writes the effective settings in the format of the configuration file, with their
// sources. Hidden ones are left out unless they are set.
func (c *Config) Print(w io.Writer, f *pflag.FlagSet) error {
	machine, err := c.fromMachine()
	if err != nil {
		return err
	}
	f.VisitAll(func(flag *pflag.Flag) {
		source := c.sources[flag.Name]
		if err != nil || slices.Contains(notSettings, flag.Name) || flag.Hidden && source == settings.Default {
			return
		}
		if list, ok := flag.Value.(pflag.SliceValue); ok {
			quoted := make([]string, len(list.GetSlice()))
			for i, item := range list.GetSlice() {
				quoted[i] = strconv.Quote(item)
			}
			_, err = fmt.Fprintf(w, "%s: [%s] # %s\n", flag.Name, strings.Join(quoted, ", "), source)
			return
		}
		value := flag.Value.String()
		if own, depends := machine[flag.Name]; depends && value == "0" {
			value, source = own.String(), source+", for this machine"
		}
		_, err = fmt.Fprintf(w, "%s: %s # %s\n", flag.Name, strconv.Quote(value), source)
	})
	if err != nil {
		return err
	}
	nested := map[string]any{}
	if len(c.Embedders) > 0 {
		nested[embeddersKey] = c.Embedders
	}
	if c.Backup != nil {
		shown := *c.Backup
		shown.To = backups.Redact(shown.To)
		nested[backups.ConfigKey] = &shown
	}
	return printNested(w, nested)
}

// printNested writes the settings that have no flag in the format of the configuration file.
func printNested(w io.Writer, settings map[string]any) error {
	if len(settings) == 0 {
		return nil
	}
	text, err := yaml.MarshalWithOptions(settings, yaml.Indent(2))
	if err != nil {
		return fmt.Errorf("print the settings: %w", err)
	}
	_, err = w.Write(text)
	return err
}
