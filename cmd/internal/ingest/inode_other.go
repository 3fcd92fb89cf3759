//go:build !linux

package ingest

// inodeOf returns "", so that folders are recognised by their files alone.
func inodeOf(string) string { return "" }
