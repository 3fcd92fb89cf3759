package node

import (
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
)

func TestTheAddressOfAnotherMachineSaysWhatToDo(t *testing.T) {
	cause := &net.OpError{Op: "listen", Net: "tcp", Err: os.NewSyscallError("bind", syscall.EADDRNOTAVAIL)}
	err := (&Config{NodeID: "n1"}).explainListen(cause, "--http-addr")
	if !strings.Contains(err.Error(), "Start node n1 on the machine that has it, or correct --http-addr") {
		t.Error(err)
	}
}
