package httpapi

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/snipdb/snipdb/httpapi/apitest"
	"github.com/snipdb/snipdb/storage/testenv"
)

// generatedClient copies a program that uses a client generated from openapi.json.
func generatedClient(t *testing.T, name, unchecked string) *apitest.Program {
	t.Helper()
	p := apitest.NewProgram(t, filepath.Join("testdata", "clients", name), unchecked)
	if err := os.WriteFile(filepath.Join(p.Dir, "openapi.json"), openAPI, 0o600); err != nil {
		t.Fatal(err)
	}
	return p
}

func TestGeneratedGoClient(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	p := generatedClient(t, "go", "the Go client made of openapi.json")
	p.Install(t, "go", "mod", "download")
	n := startNode(t, nil)
	p.Run(
		t, "go", "tool", "oapi-codegen", "-generate", "types,client", "-package", "api", "-o", "api/api.go",
		"openapi.json",
	)
	p.Run(t, "go", "run", ".", n.url)
}

func TestGeneratedTypeScriptClient(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	p := generatedClient(t, "typescript", "the lint of openapi.json, and the TypeScript client made of it")
	p.InstallNode(t)
	n := startNode(t, nil)
	const tools = "node_modules/.bin/"
	p.Run(t, tools+"redocly", "lint", "--extends", "recommended-strict", "--format", "stylish", "openapi.json")
	p.Run(t, tools+"openapi-typescript", "openapi.json", "--output", "api.d.ts")
	p.Run(t, tools+"tsc", "--project", ".")
	p.Run(t, "node", "main.js", n.url)
}
