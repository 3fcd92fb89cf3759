package settings

import "runtime/debug"

// Version returns the version that the linker has set. `go install` sets none, and records that of the module.
func Version(linked string) string {
	if info, ok := debug.ReadBuildInfo(); ok && linked == "unknown" && info.Main.Version != "" && info.Main.Version != "(devel)" {
		return info.Main.Version
	}
	return linked
}
