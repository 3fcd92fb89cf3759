package settings

import "runtime/debug"

// Version returns the version that the linker has set. `go install` sets none, so its builds report the module's.
func Version(linked string) string {
	if linked != "unknown" {
		return linked
	}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return linked
	}
	if module := info.Main.Version; module != "" && module != "(devel)" {
		return module
	}
	return linked
}
