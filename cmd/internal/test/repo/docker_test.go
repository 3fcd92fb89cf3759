package repo_test

import (
	"encoding/json"
	"maps"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
)

// The gate has no container engine, so these tests check what would otherwise break unnoticed.

// The Dockerfile and `make package` get the image's files from the same script, but each has its own settings.
func TestBothImagesHaveTheSameSettings(t *testing.T) {
	var image struct {
		Config struct {
			User, WorkingDir      string
			Env, Entrypoint, Cmd  []string
			Volumes, ExposedPorts map[string]any
		}
	}
	if err := json.Unmarshal([]byte(read(t, "deploy/package/image.json")), &image); err != nil {
		t.Fatal(err)
	}
	config := image.Config
	want := map[string][]string{
		"COPY":       {"--from=build", "/src/bin/image/", "/"},
		"USER":       {config.User},
		"WORKDIR":    {config.WorkingDir},
		"ENV":        config.Env,
		"ENTRYPOINT": config.Entrypoint,
		"CMD":        config.Cmd,
		"VOLUME":     slices.Sorted(maps.Keys(config.Volumes)),
		"EXPOSE":     slices.Sorted(maps.Keys(config.ExposedPorts)),
	}

	_, lastStage, _ := strings.Cut(read(t, "deploy/Dockerfile"), "\nFROM ${BASE} AS image\n")
	got := map[string][]string{}
	for line := range strings.Lines(lastStage) {
		words := strings.FieldsFunc(line, func(r rune) bool { return strings.ContainsRune(" \n[\",]", r) })
		// The labels differ: the Dockerfile can't compute that of the licenses.
		if len(words) > 0 && !slices.Contains([]string{"#", "ARG", "LABEL"}, words[0]) {
			got[words[0]] = append(got[words[0]], words[1:]...)
		}
	}
	if !maps.EqualFunc(got, want, slices.Equal) {
		t.Errorf("the last stage of deploy/Dockerfile has\n%v\ndeploy/package/image.json has\n%v", got, want)
	}
}

func TestTheDockerBuildSeesTheSourcesAndNoData(t *testing.T) {
	const format = `{{if and .Module .Module.Main}}{{.ImportPath}} {{join .GoFiles " "}} {{join .CgoFiles " "}} ` +
		`{{join .CFiles " "}} {{join .CXXFiles " "}} {{join .HFiles " "}} {{join .EmbedFiles " "}}{{end}}`
	listed, err := exec.Command("go", "list", "-deps", "-f", format,
		"./cmd/snipdb", "./cmd/snipctl", "./cmd/internal/notices", "./cmd/internal/unpack").Output()
	if err != nil {
		t.Fatal(err)
	}
	needed := []string{
		"LICENSE", "Makefile", "go.mod", "go.sum", "deploy/setup.sh", "deploy/libraries.sh", "deploy/libraries.txt",
		"deploy/toolchain.sh", "deploy/toolchain.mk", "deploy/package/build.sh", "deploy/package/package.mk",
	}
	for line := range strings.Lines(string(listed)) {
		words := strings.Fields(line)
		for _, file := range words[1:] {
			needed = append(needed, path.Join(strings.TrimPrefix(words[0], module), file))
		}
	}
	isIgnored := dockerIgnore(t)
	for _, file := range needed {
		if isIgnored(file) {
			t.Errorf(".dockerignore hides %s, which the build needs", file)
		}
	}
	for _, file := range []string{
		"bin/snipdb", "data/LOCK", "cmd/snipdb/data/LOCK", "my-nodes/n1/LOCK", ".git/config", ".env", "ca.key",
		"cluster/n1/node.key", "deploy/root-token",
	} {
		if !isIgnored(file) {
			t.Errorf(".dockerignore lets %s into the build", file)
		}
	}
}

// dockerIgnore returns the rules of .dockerignore. The last pattern that matches a file or one of its folders decides.
func dockerIgnore(t *testing.T) (isIgnored func(file string) bool) {
	type rule struct {
		pattern *regexp.Regexp
		ignores bool
	}
	var rules []rule
	toRegexp := strings.NewReplacer("**/", "(.*/)?", "*", "[^/]*", ".", `\.`)
	for line := range strings.SplitSeq(read(t, ".dockerignore"), "\n") {
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		pattern, isException := strings.CutPrefix(line, "!")
		rules = append(rules, rule{regexp.MustCompile("^" + toRegexp.Replace(pattern) + "(/|$)"), !isException})
	}
	return func(file string) bool {
		for _, r := range slices.Backward(rules) {
			if r.pattern.MatchString(file) {
				return r.ignores
			}
		}
		return false
	}
}

// The nodes have no tokens, so only this machine may reach them. What they advertise must be right there too.
func TestComposeNodesAdvertiseTheirPortsOnLoopback(t *testing.T) {
	var compose struct {
		Services map[string]struct {
			Ports       []string
			Environment map[string]string
		}
	}
	if err := yaml.Unmarshal([]byte(read(t, "deploy/compose.yaml")), &compose); err != nil {
		t.Fatal(err)
	}
	ports := map[string]string{"n1": "8001", "n2": "8002", "n3": "8003"} // as in the quick start
	if len(compose.Services) != len(ports) {
		t.Fatalf("there are %d services", len(compose.Services))
	}
	for name, port := range ports {
		service := compose.Services[name]
		if want := []string{"127.0.0.1:" + port + ":" + port}; !slices.Equal(service.Ports, want) {
			t.Errorf("%s publishes %q, want %q", name, service.Ports, want)
		}
		for variable, want := range map[string]string{
			"SNIPDB_HTTP_ADDR":      "0.0.0.0:" + port,
			"SNIPDB_HTTP_ADVERTISE": "http://127.0.0.1:" + port,
			"SNIPDB_RAFT_ADVERTISE": name + ":7001",
			"SNIPCTL_ENDPOINTS":     "http://127.0.0.1:" + port, // for the health check
		} {
			if got := service.Environment[variable]; got != want {
				t.Errorf("%s has %s=%s, want %s", name, variable, got, want)
			}
		}
	}
}
