package offline

import (
	"cmp"
	"fmt"
	"io"
	"os"

	"github.com/spf13/pflag"

	"github.com/snipdb/snipdb/cmd/internal/server/node"
	"github.com/snipdb/snipdb/cmd/internal/settings"
)

// nodeFlags are the flags through which an offline command gets the node's settings.
type nodeFlags struct {
	config      string // the node's settings file; may be empty
	memoryLimit settings.Bytes
}

// register adds the flags. configSets goes into the help of --config, and lists the command's other flags that take
// their values from that file.
func (f *nodeFlags) register(flags *pflag.FlagSet, configSets string) {
	flags.StringVar(&f.config, "config", "",
		"the node's settings, as for serve: they set "+configSets+" and --memory-limit")
	flags.Var(&f.memoryLimit, "memory-limit",
		"memory that the command may use (default: as for serve, such as the limit of the container)")
}

// storageSettings returns the settings with which the command opens storage. They come from the same sources as for
// serve. A mistake in them only causes a warning, because the command may be urgent and also works with the defaults.
func (f nodeFlags) storageSettings(warnings io.Writer) *node.Config {
	config, err := node.ReadFile(cmp.Or(f.config, os.Getenv("SNIPDB_CONFIG")), os.Environ())
	limit := cmp.Or(f.memoryLimit, config.MemoryLimit)
	config.MemoryLimit = limit
	if err == nil {
		err = config.OfflineOptions(nil).Validate()
	}
	if err != nil {
		fmt.Fprintf(warnings, "warning: using the default settings for storage instead of the node's: %v\n", err)
		config, _ = node.ReadFile("", nil) // the defaults have no errors
		config.MemoryLimit = limit
	}
	return config
}
