package clients

import (
	"bufio"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

var exampleAddress = regexp.MustCompile(`"http://127\.0\.0\.1:800\d"`)

// examplesOf joins a page's code blocks in one language into a program that uses the cluster. If end isn't "", the
// blocks after that heading are left out.
func examplesOf(t *testing.T, page, language, end string, c *proctest.Cluster) string {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	wanted := string(text)
	if end != "" {
		wanted, _, _ = strings.Cut(wanted, "\n"+end+"\n")
	}
	var program strings.Builder
	for _, block := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(wanted, -1) {
		program.WriteString(block[1])
	}
	urls := proctest.URLs(c.Nodes)
	return exampleAddress.ReplaceAllStringFunc(program.String(), func(string) string {
		url := urls[0]
		urls = append(urls[1:], url)
		return strconv.Quote(url)
	})
}

// repositoryURL returns the URL of this repository. A clone has the last commit, without uncommitted changes. The test
// is skipped if the repository can't be cloned, for example because it belongs to another user.
func repositoryURL(t *testing.T) string {
	t.Helper()
	// pip makes a partial clone, and git then tries forever to fetch the missing files from a shallow repository.
	shallow, _ := exec.Command("git", "rev-parse", "--is-shallow-repository").Output()
	if strings.TrimSpace(string(shallow)) == "true" {
		t.Skip("can't install from this repository, because it is shallow")
	}
	top, err := exec.Command("git", "rev-parse", "--show-toplevel").Output()
	url := "file://" + strings.TrimSpace(string(top))
	if err == nil {
		err = exec.Command("git", "ls-remote", "--exit-code", url, "HEAD").Run()
	}
	if err != nil {
		t.Skipf("can't install from this repository: %v", err)
	}
	return url
}

// killLeaderOfWriters runs a program whose writers put notes until its input ends, and kills the leader meanwhile. The
// program prints a line for every hundred notes. At the end it fails unless each note is there once.
func killLeaderOfWriters(t *testing.T, leader *proctest.Node, writers *exec.Cmd) {
	t.Helper()
	writers.Stderr = os.Stderr
	stdin, err := writers.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	stdout, err := writers.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := writers.Start(); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(stdout)
	hundreds := 0
	for ; lines.Scan(); hundreds++ {
		switch hundreds {
		case 2:
			leader.Kill()
		case 4:
			leader.Start()
		case 6:
			_ = stdin.Close()
		}
		t.Log(lines.Text())
	}
	if err := writers.Wait(); err != nil || hundreds < 6 {
		t.Errorf("the writers ended after %d notes: %v", 100*hundreds, err)
	}
}
