package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/snipdb/snipdb/storage/testenv"
)

const (
	mit = "Permission is hereby granted, free of charge, to any\nperson. The above copyright notice shall be included."
	bsd = "Redistributions in binary\n  form must reproduce the above copyright notice."
	gpl = "GNU GENERAL PUBLIC LICENSE\nVersion 3, 29 June 2007"
)

// This also fails when a new dependency has a license that isn't accepted.
func TestNoticesOfThePrograms(t *testing.T) {
	testenv.Long(t)
	testenv.PreventCaching()
	t.Chdir("../../..")
	var out strings.Builder
	if err := run(&out, "v1.2.3", runtime.GOARCH, "gcc"); err != nil {
		t.Fatal(err)
	}
	patterns := []string{
		`^Licenses and notices of snipdb v1\.2\.3 `,
		`^License-Expression: Apache-2\.0 AND .*LGPL-2\.1-or-later.* AND MPL-2\.0`,
		`^github\.com/hashicorp/raft@v\S+: MPL-2\.0$`,
		`^Mozilla Public License,? [Vv]ersion 2\.0`,
		`^github\.com/modelcontextprotocol/go-sdk@`, // in snipctl
		`^github\.com/prometheus/common@v\S+, NOTICE$`,
		`The LevelDB Authors`,
		`^Stop words by language(.*\n)+.*Olly Betts`,
		`^The names of months .*CLDR(.*\n)+UNICODE LICENSE V3`,
	}
	if _, err := exec.LookPath("dpkg-query"); err == nil {
		patterns = append(patterns, `^Glibc-Source: glibc=2\.\d+`, `GNU LESSER GENERAL PUBLIC LICENSE\s+Version 2\.1`,
			`GCC RUNTIME LIBRARY EXCEPTION`, `Jean-loup Gailly`, `Julian R\.? Seward`)
	}
	for _, pattern := range patterns {
		if !regexp.MustCompile("(?m)" + pattern).MatchString(out.String()) {
			t.Errorf("nothing matches %s", pattern)
		}
	}
	for _, unwanted := range []string{"pgregory.net/rapid", "[arabic]"} { // a module of the tests, and a list of words
		if strings.Contains(out.String(), unwanted) {
			t.Errorf("the notices contain %s", unwanted)
		}
	}
}

func TestUnpackedLibrariesBringTheirNotices(t *testing.T) {
	pins, err := os.ReadFile("../../../deploy/libraries.txt")
	if err != nil {
		t.Fatal(err)
	}
	for _, l := range libraries {
		if !l.mayBeUnpacked {
			continue
		}
		if !strings.Contains(string(pins), "/"+l.debian+"_") {
			t.Errorf("deploy/libraries.txt lacks %s, which has the license of %s", l.debian, l.name)
		}
		folder := t.TempDir()
		if err := os.CopyFS(folder, fstest.MapFS{"licenses/" + l.debian: {Data: []byte(bsd)}}); err != nil {
			t.Fatal(err)
		}
		t.Setenv("CGO_LDFLAGS", "-O2 -L"+folder+"/lib")
		if texts := l.texts(); len(texts) != 1 || texts[0].content != bsd {
			t.Errorf("%s has the notices %.80q", l.name, texts)
		}
	}
}

func TestLicensesOfAModule(t *testing.T) {
	for _, c := range []struct {
		name  string
		files map[string]string // the linked package is a/b
		want  string            // the licenses, or a part of the error
	}{
		{"at the root", map[string]string{"LICENSE.md": mit}, "MIT"},
		{"two in one file", map[string]string{"COPYING": mit + bsd}, "BSD-2-Clause, MIT"},
		{"above the package", map[string]string{"LICENSE": mit, "a/LICENSE": bsd + " endorse or promote"},
			"BSD-3-Clause, MIT"},
		{"of a package that isn't linked", map[string]string{"LICENSE": mit, "c/LICENSE": gpl}, "MIT"},
		{"not accepted", map[string]string{"LICENSE": mit, "a/b/COPYING": gpl}, "a/b/COPYING is none of the accepted"},
		{"only a notice", map[string]string{"NOTICE": mit, "license.go": mit}, "there is no license file"},
	} {
		t.Run(c.name, func(t *testing.T) {
			root := t.TempDir()
			c.files["a/b/b.go"] = "package b"
			for name, content := range c.files {
				file := filepath.Join(root, name)
				if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			modules, err := modulesOf([]listedPackage{
				{ImportPath: "example.com/m/a/b", Dir: root + "/a/b",
					Module: &module{Path: "example.com/m", Version: "v1"}},
			})
			if err != nil && !strings.Contains(err.Error(), c.want) ||
				err == nil && strings.Join(modules[0].Licenses, ", ") != c.want {
				t.Errorf("got %v, %v; want %s", modules, err, c.want)
			}
		})
	}
}

func TestUnknownLibraryIsRefused(t *testing.T) {
	testenv.Long(t)
	testenv.PreventCaching()
	for _, flag := range []string{"-lreadline", "-l:libreadline.a"} {
		_, err := librariesOf([]listedPackage{{ImportPath: "example.com/m", CgoLDFLAGS: []string{"-l:libz.a", "-lm", flag}}})
		if err == nil || !strings.Contains(err.Error(), "example.com/m links "+flag) {
			t.Errorf("%s: %v", flag, err)
		}
	}
}
