package proctest

import (
	"os/exec"
	"syscall"
	"testing"
)

func TestCPUTimeCountsRunningChildrenOnRequest(t *testing.T) {
	// The inner shell reports that it runs, and both then wait for the end of their input.
	parent := exec.Command("sh", "-c", `sh -c 'echo; read line'; exit`)
	input, err := parent.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	output, err := parent.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := parent.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = input.Close()
		_ = parent.Process.Signal(syscall.SIGKILL)
		_ = parent.Wait()
	}()
	if _, err := output.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	withChild := CPUTimeWithChildren(t, parent.Process.Pid)
	alone := CPUTime(t, parent.Process.Pid)
	if alone <= 0 || withChild <= alone {
		t.Errorf("the parent has used %v alone, and %v with its child", alone, withChild)
	}
}
