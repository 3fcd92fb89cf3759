//go:build !linux && !darwin

package ingest

// inodeOf returns "", so a folder is recognised by its files alone, and can't be told from its copies.
func inodeOf(string) string { return "" }
