package settings

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/spf13/pflag"
)

func TestPlaceholdersStandForTheFolderOfTheFile(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a: b #c")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	t.Chdir(filepath.Dir(dir))
	file := filepath.Join(filepath.Base(dir), "snipdb.yaml")
	for value, want := range map[string]string{
		"${CONFIG_DIR}":         dir,
		`"${CONFIG_DIR}/certs"`: dir + "/certs",
		"${DATA_DIR}":           dir + "/data",
		"certs":                 "certs", // stays relative to the working directory
		"./certs":               "./certs",
		"a/${CONFIG_DIR}":       "a/${CONFIG_DIR}",
		"${CONFIG_DIR}s":        "${CONFIG_DIR}s",
		"${HOME}/certs":         "${HOME}/certs",
	} {
		if err := os.WriteFile(file, []byte("path: "+value+"\nnested:\n  path: "+value+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		values, err := Read("SNIPDB", nil, file, []string{"path"}, "nested")
		if err != nil {
			t.Fatal(err)
		}
		flags := pflag.NewFlagSet("test", pflag.ContinueOnError)
		got := flags.String("path", "", "")
		if _, err := values.Apply(flags.Lookup("path"), "path"); err != nil || *got != want {
			t.Errorf("%s is %q, %v; want %q", value, *got, err, want)
		}
		var nested struct{ Path string }
		if _, err := values.Nested("nested", &nested); err != nil || nested.Path != want {
			t.Errorf("nested, %s is %q, %v; want %q", value, nested.Path, err, want)
		}
	}
}

func TestAFolderWithTheNameOfAPlaceholderIsKept(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.Mkdir(DataDir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile("snipdb.yaml", []byte("path: ${DATA_DIR}/n1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	values, err := Read("SNIPDB", nil, "snipdb.yaml", nil, "path")
	if err != nil {
		t.Fatal(err)
	}
	var got string
	if _, err := values.Nested("path", &got); err != nil || got != "${DATA_DIR}/n1" {
		t.Errorf("the path is %q, %v", got, err)
	}
}

func TestThePackagedSettingsHaveThePackagedDataDirectory(t *testing.T) {
	for configDir, want := range map[string]string{
		"/etc/snipdb":    "/var/lib/snipdb",
		"/etc/snipdb/n2": "/var/lib/snipdb/n2",
		"/etc/snipdb2":   "/etc/snipdb2/data",
		"/home/ana/n1":   "/home/ana/n1/data",
	} {
		if got := dataDirFor(configDir); got != want {
			t.Errorf("the data of %s is in %s; want %s", configDir, got, want)
		}
	}
}
