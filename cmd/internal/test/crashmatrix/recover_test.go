package crashmatrix

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/storage/failpoint"
)

// `snipdb recover` is killed at each of its steps. The node must refuse to start until the command has been
// run again. Then it has all its data.
func TestInterruptedRecoverIsRepeated(t *testing.T) {
	c := proctest.Start(t, proctest.Options{Nodes: 1, Tags: []string{"failpoints"}})
	n := c.Nodes[0]
	const documents = 20
	for i := range documents {
		body := map[string]any{"title": fmt.Sprint(i)}
		n.Must(http.StatusCreated, http.MethodPut, fmt.Sprint("/v1/collections/c/docs/d", i), body, nil)
	}
	n.Kill()
	snipdb := func(failpoints string, args ...string) (string, error) {
		cmd := exec.Command(proctest.Binary(t, "snipdb", "failpoints"), args...)
		cmd.Env = append(os.Environ(), "SNIPDB_FAILPOINTS="+failpoints)
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	for _, point := range []failpoint.Name{
		failpoint.IdentityAfterRename, failpoint.TermBefore, failpoint.TermAfter,
		failpoint.CommitBefore, failpoint.CommitAfter, failpoint.CheckpointBefore, failpoint.CheckpointAfter,
		failpoint.PublishBeforeRename, failpoint.PublishAfterRename, failpoint.ReapMiddle,
	} {
		out, err := snipdb(string(point)+"=kill@1", "recover", "--data-dir", n.Dir)
		if err == nil || !strings.Contains(err.Error(), "killed") {
			t.Errorf("%s: recover was not killed: %v\n%s", point, err, out)
			continue
		}
		if out, err := snipdb("", n.Args()...); err == nil || !strings.Contains(out, "run `snipdb recover` again") {
			t.Errorf("%s: the node started: %v\n%s", point, err, out)
		}
		if out, err := snipdb("", "recover", "--data-dir", n.Dir); err != nil {
			t.Fatalf("%s: the second recover: %v\n%s", point, err, out)
		}
		if out, err := snipdb("", "inspect", "--replay", "--data-dir", n.Dir); err != nil {
			t.Errorf("%s: inspect: %v\n%s", point, err, out)
		}
	}
	n.Start()
	n.WaitReady()
	for i := range documents {
		n.Must(http.StatusOK, http.MethodGet, fmt.Sprint("/v1/collections/c/docs/d", i), nil, nil)
	}
}
