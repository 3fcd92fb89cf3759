package proctest

import (
	"os/exec"
	"testing"
	"time"
)

func TestSyncsAreDelayed(t *testing.T) {
	const delay = 300 * time.Millisecond
	syncs := NewSyncs(t)
	syncs.Delay(delay)
	for _, args := range [][]string{{t.TempDir()}, {"--data", t.TempDir()}} {
		begun := time.Now()
		cmd := exec.Command("sync", args...)
		if err := syncs.Start(cmd); err != nil {
			t.Fatal(err)
		}
		if err := cmd.Wait(); err != nil || time.Since(begun) < delay {
			t.Errorf("sync %v has ended after %v: %v", args, time.Since(begun), err)
		}
	}
}
