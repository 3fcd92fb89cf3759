package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/pluginpb"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/cmd/internal/test/workload"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage"
)

// nextRelease is what an invented next release changes: each command has a new field, and the rows of idempotency
// keys have a new form, which contains that field. Both wait for the next format level. Older releases can read
// neither.
var nextRelease = []struct{ file, old, new string }{
	{"storage/level.go", "const FormatLevel = ", "const FormatLevel = NEXT // was "},
	{"fsm/command/level.go", "var newFields = map[protoreflect.FullName]uint32{", `$0
		"snipdb.command.v1.Command.origin": NEXT,`},
	{"fsm/command/codec.go", "encoded, err := proto.Marshal(c)", `if level >= NEXT {
		c.Origin = "the next release"
	}
	$0`},
	{"fsm/exactlyonce.go", "e.f.metrics.idemStored.Inc()", `if e.sys.level >= NEXT {
		if c.GetOrigin() != "" { // the command was proposed after the level rose
			firstNewRow.Do(func() { println("new row from " + c.GetOrigin()) })
		}
		stored = append([]byte{'N', byte(len(c.GetOrigin()))}, append([]byte(c.GetOrigin()), stored...)...)
	}
	$0`},
	{"fsm/exactlyonce.go", "// once runs a command", "var firstNewRow sync.Once\n\n$0"},
	{"fsm/exactlyonce.go", `"fmt"`, "$0\n\t\"sync\""},
	{"fsm/format.go", "if len(row) < 2 || row[0] != rowVersion", `if len(row) > 2 && row[0] == 'N' {
		row = row[2+row[1]:]
	}
	$0`},
}

// buildNext builds the next release from the sources of this one.
func buildNext(t *testing.T) string {
	t.Helper()
	const root = "../../../.."
	files := map[string][]byte{"fsm/command/command.pb.go": generateWithOrigin(t)}
	for _, edit := range nextRelease {
		text := files[edit.file]
		if text == nil {
			var err error
			if text, err = os.ReadFile(filepath.Join(root, edit.file)); err != nil {
				t.Fatal(err)
			}
		}
		if bytes.Count(text, []byte(edit.old)) != 1 {
			t.Fatalf("%s has changed: make this edit of nextRelease fit again: %s", edit.file, edit.old)
		}
		code := strings.NewReplacer("$0", edit.old, "NEXT", fmt.Sprint(storage.NewestLevel+1)).Replace(edit.new)
		files[edit.file] = bytes.Replace(text, []byte(edit.old), []byte(code), 1)
	}
	dir := t.TempDir()
	overlay, err := proctest.Overlay(dir, root, files)
	if err != nil {
		t.Fatal(err)
	}
	binary := filepath.Join(dir, "snipdb")
	args := append([]string{"build", overlay, "-ldflags=-X main.version=v9.8.7", "-o", binary}, proctest.BuildFlags()...)
	output(t, nil, "go", append(args, "github.com/snipdb/snipdb/cmd/snipdb")...)
	return binary
}

// generateWithOrigin returns command.pb.go with a new field in Command.
func generateWithOrigin(t *testing.T) []byte {
	t.Helper()
	file := protodesc.ToFileDescriptorProto(command.File_fsm_command_command_proto)
	for _, m := range file.GetMessageType() {
		if m.GetName() == "Command" {
			m.Field = append(m.Field, &descriptorpb.FieldDescriptorProto{
				Name:   proto.String("origin"),
				Number: proto.Int32(999),
				Type:   descriptorpb.FieldDescriptorProto_TYPE_STRING.Enum(),
				Label:  descriptorpb.FieldDescriptorProto_LABEL_OPTIONAL.Enum(),
			})
		}
	}
	request, err := proto.Marshal(&pluginpb.CodeGeneratorRequest{
		FileToGenerate: []string{file.GetName()},
		ProtoFile:      []*descriptorpb.FileDescriptorProto{file},
	})
	if err != nil {
		t.Fatal(err)
	}
	var response pluginpb.CodeGeneratorResponse
	out := output(t, request, "go", "run", "google.golang.org/protobuf/cmd/protoc-gen-go")
	if err := proto.Unmarshal(out, &response); err != nil || len(response.GetFile()) != 1 {
		t.Fatalf("protoc-gen-go: %v, %s", err, response.GetError())
	}
	return []byte(response.GetFile()[0].GetContent())
}

func output(t *testing.T, stdin []byte, program string, args ...string) (stdout []byte) {
	t.Helper()
	cmd := exec.Command(program, args...)
	cmd.Stdin = bytes.NewReader(stdin)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", program, strings.Join(args, " "), err, stderr.String())
	}
	return out
}

// versionOf asks a binary for its version and the highest format level that it knows.
func versionOf(t *testing.T, binary string) (release string, level uint32) {
	t.Helper()
	var v struct {
		Version     string
		FormatLevel uint32 `json:"format_level"`
	}
	if err := json.Unmarshal(output(t, nil, binary, "version", "-o", "json"), &v); err != nil {
		t.Fatal(err)
	}
	return v.Version, v.FormatLevel
}

func TestUpgradeFromTheLastRelease(t *testing.T) {
	skipIfShort(t)
	old, next := proctest.Released(t), proctest.Binary(t, "snipdb")
	t.Parallel()
	upgrade(t, old, next, "")
}

// The invented release changes the format level, which a real one may not.
func TestUpgradeToAnInventedRelease(t *testing.T) {
	skipIfShort(t)
	old, next := proctest.Binary(t, "snipdb"), buildNext(t)
	t.Parallel()
	upgrade(t, old, next, "new row from the next release")
}

// upgrade replaces the old server by the next one, node by node and once back again, while clients write. Snapshots are
// small, so that the releases also send them to each other. In the end, the log of each node must contain newRow.
func upgrade(t *testing.T, old, next, newRow string) {
	_, before := versionOf(t, old)
	nextVersion, after := versionOf(t, next)
	c := proctest.Start(t, proctest.Options{
		Args: []string{"--snapshot-log-bytes", "64KiB", "--trailing-log-bytes", "16KiB", "--tick-interval", "1s"},
		NodeArgs: func(n *proctest.Node) []string {
			n.Binary = old
			return nil
		},
	})
	writeOldCollection(c.Nodes[0])
	load := workload.New(t, c.Nodes, workload.Options{Rate: 300, Mix: workload.OnceHeavy})
	load.Start()
	replace := func(n *proctest.Node, binary string) {
		t.Helper()
		n.Stop()
		load.WaitWrites(50)
		n.Binary = binary
		n.Start()
		n.WaitReady()
		load.WaitWrites(50)
	}
	replace(c.Nodes[0], next)
	replace(c.Nodes[0], old)
	replace(c.Nodes[0], next)
	replace(c.Nodes[1], next)
	for _, n := range c.Nodes {
		if status, err := n.Status(); err != nil || status.FormatLevel != before {
			t.Fatalf("%s: one node has the old release, so the format level must be %d: %+v, %v", n.ID, before, status, err)
		}
	}
	wantUsageOfARecount(t, c.Nodes[0])
	if before < command.StagingLevel {
		putLargeDocument(c.Nodes[0], http.StatusRequestEntityTooLarge)
		c.Nodes[0].Must(http.StatusNotFound, http.MethodGet, largeDocument+"?consistency=linearizable", nil, nil)
	}
	replace(c.Nodes[2], next)
	for _, n := range c.Nodes {
		proctest.Eventually(t, n.ID+" has the new format", func() error {
			if status, err := n.Status(); err != nil || status.FormatLevel != after {
				return fmt.Errorf("status %+v, %v", status, err)
			}
			if !strings.Contains(n.Log(), newRow) {
				return errors.New("it has written no row of the new form")
			}
			return nil
		})
	}
	load.Finish(30 * time.Second)
	for _, v := range load.Verify(c.Nodes...).Violations {
		t.Error(v)
	}
	putLargeDocument(c.Nodes[2], http.StatusCreated)
	wantOwnerFeaturesWork(t, c.Nodes...)
	(&feedMirror{collection: "/v1/collections/" + workload.Registers}).catchUp(t, c.Nodes[1])
	var report wire.Consistency
	c.Nodes[0].Must(http.StatusOK, http.MethodPost, "/v1/cluster/consistency", nil, &report)
	if report.Verdict != wire.StateAgreed {
		t.Errorf("the nodes have different states: %+v", report)
	}
	if before == after {
		return
	}

	back, joining := c.Nodes[1], c.AddNode("n4")
	back.Stop()
	back.Binary = old
	for _, n := range []*proctest.Node{back, joining} {
		n.Start()
		proctest.Eventually(t, n.ID+" says which release to install", func() error {
			if !strings.Contains(n.Log(), "install "+nextVersion) {
				return errors.New("it doesn't")
			}
			return nil
		})
	}
	if back.Wait() == nil {
		t.Error("the old release ended without an error")
	}
}

const largeDocument = "/v1/collections/large/docs/book"

// putLargeDocument writes a document that is larger than a log entry, which needs command.StagingLevel.
func putLargeDocument(n *proctest.Node, wantStatus int) {
	var doc wire.DocumentInput
	for range 160 {
		doc.Snippets = append(doc.Snippets, wire.SnippetInput{Content: strings.Repeat("word ", 3200)})
	}
	n.Must(wantStatus, http.MethodPut, largeDocument, doc, nil)
}
