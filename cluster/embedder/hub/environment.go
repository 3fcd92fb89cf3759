package hub

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// FromEnvironment returns the options that Hugging Face's variables set: HF_ENDPOINT, HF_HOME, HF_HUB_CACHE,
// HF_TOKEN, HF_TOKEN_PATH and HF_HUB_OFFLINE. environ is as from os.Environ.
func FromEnvironment(environ []string) Options {
	v := variables{}
	for _, entry := range environ {
		name, value, _ := strings.Cut(entry, "=")
		v[name] = value
	}
	caches := cmp.Or(v.path("XDG_CACHE_HOME"), below(v["HOME"], ".cache"))
	home := cmp.Or(v.path("HF_HOME"), below(caches, "huggingface"))
	token := v["HF_TOKEN"]
	if token == "" {
		// `hf auth login` writes the file. Most models need no token.
		saved, _ := os.ReadFile(cmp.Or(v.path("HF_TOKEN_PATH"), below(home, "token")))
		token = string(saved)
	}
	return Options{
		Endpoint: strings.TrimRight(cmp.Or(v["HF_ENDPOINT"], "https://huggingface.co"), "/"),
		Cache:    cmp.Or(v.path("HF_HUB_CACHE"), below(home, "hub")),
		Token:    strings.TrimSpace(token),
		Offline:  slices.Contains([]string{"1", "on", "yes", "true"}, strings.ToLower(v["HF_HUB_OFFLINE"])),
	}
}

type variables map[string]string

// path returns a variable with ~ and $NAME expanded, as huggingface_hub does, because no shell has seen a value from a
// unit file or a Dockerfile. It returns "" for ~ if there is no home directory.
func (v variables) path(name string) string {
	path := os.Expand(v[name], func(name string) string { return cmp.Or(v[name], "$"+name) })
	if path == "~" || strings.HasPrefix(path, "~/") {
		return below(v["HOME"], path[1:])
	}
	return path
}

func below(folder, name string) string {
	if folder == "" {
		return ""
	}
	return filepath.Join(folder, name)
}
