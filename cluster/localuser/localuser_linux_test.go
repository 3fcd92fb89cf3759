package localuser

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/snipdb/snipdb/cluster/localuser/usertest"
	"github.com/snipdb/snipdb/storage/testenv"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// connect returns the client's socket and the server's end of a new connection to a loopback address. prepare may set
// options of the socket before it connects.
func connect(t *testing.T, ip string, prepare ...func(fd int) error) (client *os.File, accepted net.Conn) {
	t.Helper()
	if !Works() && os.Getenv(inChild) == "" {
		t.Skip("this kernel doesn't tell a socket's user")
	}
	listener, err := net.Listen("tcp", net.JoinHostPort(ip, "0"))
	if err != nil {
		t.Skipf("this machine lacks %s: %v", ip, err)
	}
	defer listener.Close()
	to := listener.Addr().(*net.TCPAddr)
	family := unix.AF_INET6
	var address unix.Sockaddr = &unix.SockaddrInet6{Port: to.Port, Addr: [16]byte(to.IP.To16())}
	if !strings.Contains(ip, ":") {
		family = unix.AF_INET
		address = &unix.SockaddrInet4{Port: to.Port, Addr: [4]byte(to.IP.To4())}
	}
	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	must(t, err)
	client = os.NewFile(uintptr(fd), "client")
	t.Cleanup(func() { _ = client.Close() })
	for _, f := range prepare {
		must(t, f(fd))
	}
	must(t, unix.Connect(fd, address))
	accepted, err = listener.Accept()
	must(t, err)
	t.Cleanup(func() { _ = accepted.Close() })
	return client, accepted
}

func connectAsNobody(t *testing.T, ip string, prepare ...func(fd int) error) (client *os.File, accepted net.Conn) {
	t.Helper()
	usertest.AsNobody(t, func() { client, accepted = connect(t, ip, prepare...) })
	return client, accepted
}

func wantRefusal(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want a refusal with %q", err, text)
	}
}

func TestOnlyTheOwnUserIsAdmitted(t *testing.T) {
	g := NewGuard(Options{ServiceGroup: true})
	bindToDevice := func(fd int) error { return unix.BindToDevice(fd, "lo") }
	for _, ip := range []string{"127.0.0.1", "127.0.0.2", "::1", "::ffff:127.0.0.1"} {
		t.Run(ip, func(t *testing.T) {
			client, own := connect(t, ip)
			must(t, g.Check(own))
			must(t, unix.Shutdown(int(client.Fd()), unix.SHUT_WR))
			must(t, g.Check(own))

			client, other := connectAsNobody(t, ip)
			wantRefusal(t, g.Check(other), "user 65534")
			must(t, unix.Shutdown(int(client.Fd()), unix.SHUT_WR))
			wantRefusal(t, g.Check(other), "user 65534")
			must(t, (*Guard)(nil).Check(other))

			_, own = connect(t, ip, bindToDevice)
			must(t, g.Check(own))
		})
	}
}

func TestAClosedSocketIsRefused(t *testing.T) {
	reset := func(fd int) error {
		return unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1})
	}
	for name, prepare := range map[string]func(fd int) error{
		"closed": func(int) error { return nil },
		"reset":  reset,
		"silently": func(fd int) error { // a socket in repair mode sends nothing when it is closed
			return unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_REPAIR, 1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			client, accepted := connectAsNobody(t, "127.0.0.1")
			if err := prepare(int(client.Fd())); err != nil {
				t.Skip(err)
			}
			must(t, client.Close())
			wantRefusal(t, NewGuard(Options{}).Check(accepted), "is closed")
		})
	}
	t.Run("and root listens on its port", func(t *testing.T) {
		for attempts := 1; ; attempts++ {
			client, accepted := connectAsNobody(t, "127.0.0.1", reset)
			must(t, client.Close())
			listener, err := net.Listen("tcp", accepted.RemoteAddr().String())
			if err != nil && attempts < 20 {
				continue // another test has got the port
			}
			must(t, err)
			wantRefusal(t, NewGuard(Options{}).Check(accepted), "is closed")
			must(t, listener.Close())
			return
		}
	})
}

// inChild is set in the process that runsInChild starts.
const inChild = "LOCALUSER_TEST_CHILD"

// runsInChild repeats the test in a process with new namespaces, and reports whether this is that process.
func runsInChild(t *testing.T, namespaces *syscall.SysProcAttr, files ...*os.File) bool {
	t.Helper()
	if os.Getenv(inChild) != "" {
		return true
	}
	if !Works() {
		t.Skip("this kernel doesn't tell a socket's user")
	}
	testenv.PreventCaching()
	cmd := exec.Command("/proc/self/exe", "-test.v", "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), inChild+"=1")
	cmd.SysProcAttr = namespaces
	cmd.ExtraFiles = files
	output, err := cmd.CombinedOutput()
	var failed *exec.ExitError
	switch {
	case errors.As(err, &failed):
		t.Fatalf("%s", output)
	case err != nil || strings.Contains(string(output), "--- SKIP"):
		t.Skipf("%v\n%s", err, output)
	}
	return false
}

func wantUnknown(t *testing.T, conn net.Conn) {
	t.Helper()
	must(t, NewGuard(Options{}).Check(conn))
	wantRefusal(t, NewGuard(Options{Strict: true}).Check(conn), "can't tell")
}

func TestInAUserNamespaceWithoutIDs(t *testing.T) {
	if !runsInChild(t, &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER}) {
		return
	}
	if Works() {
		t.Error("all users have the same id here, but Works is true")
	}
	_, accepted := connect(t, "127.0.0.1")
	wantUnknown(t, accepted)
}

func TestAUserOutsideTheUserNamespaceIsUnknown(t *testing.T) {
	if os.Getenv(inChild) == "" {
		_, accepted := connectAsNobody(t, "127.0.0.1")
		file, err := accepted.(*net.TCPConn).File()
		must(t, err)
		defer file.Close()
		onlyRoot := []syscall.SysProcIDMap{{Size: 1}}
		runsInChild(t, &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER, UidMappings: onlyRoot}, file)
		return
	}
	outside, err := net.FileConn(os.NewFile(3, "accepted"))
	must(t, err)
	wantUnknown(t, outside)
	_, own := connect(t, "127.0.0.1")
	must(t, NewGuard(Options{Strict: true}).Check(own))
}

// In WSL's mirrored mode, a program on Windows connects to 127.0.0.1 through a network device. Here, a second network
// namespace stands for Windows.
func TestAClientOutsideTheKernelIsUnknown(t *testing.T) {
	if !runsInChild(t, &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}) {
		return
	}
	shell := func(script string) {
		if output, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
			t.Skipf("%s: %v: %s", script, err, output)
		}
	}
	const allowLoopbackAddresses = "echo 1 >/proc/sys/net/ipv4/conf/all/route_localnet; "
	runtime.LockOSThread()
	linux, err := os.Open("/proc/thread-self/ns/net")
	must(t, err)
	defer linux.Close()
	must(t, unix.Unshare(unix.CLONE_NEWNET))
	shell(allowLoopbackAddresses + "ip link add windows type veth peer name wsl; " +
		fmt.Sprintf("ip link set wsl netns /proc/%d/fd/%d; ", os.Getpid(), linux.Fd()) +
		"ip address add 127.0.0.9/8 dev windows; ip link set windows up")
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM, 0)
	must(t, err)
	must(t, unix.Setns(int(linux.Fd()), unix.CLONE_NEWNET))
	shell(allowLoopbackAddresses + "ip link set lo up; ip link set wsl up; " +
		"ip route add 127.0.0.9 dev wsl table local")
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer listener.Close()
	port := listener.Addr().(*net.TCPAddr).Port
	must(t, unix.Connect(fd, &unix.SockaddrInet4{Port: port, Addr: [4]byte{127, 0, 0, 1}}))
	accepted, err := listener.Accept()
	must(t, err)
	if !Works() {
		t.Fatal("the kernel isn't asked")
	}
	wantUnknown(t, accepted)
}

func TestTheServiceAdmitsItsGroup(t *testing.T) {
	if !runsInChild(t, &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}) {
		return
	}
	// The process's own user becomes snipdb, in files that only this process sees.
	replace := func(file, text string) {
		own := filepath.Join(t.TempDir(), "file")
		must(t, os.WriteFile(own, []byte(text), 0o600))
		must(t, unix.Mount(own, file, "", unix.MS_BIND, ""))
		t.Cleanup(func() { must(t, unix.Unmount(file, 0)) })
	}
	replace("/etc/passwd", "snipdb:x:0:900::/:\nana:x:65534:1000::/:\n")
	replace("/etc/group", "snipdb:x:900:ben\n")
	if _, err := user.Lookup("ana"); err != nil {
		t.Skip(err) // a cache of the C library answers
	}
	g := NewGuard(Options{ServiceGroup: true})
	_, ana := connectAsNobody(t, "127.0.0.1")
	wantRefusal(t, g.Check(ana), "usermod -aG snipdb")

	replace("/etc/group", "snipdb:x:900:ben,ana\n")
	must(t, g.Check(ana))
	wantRefusal(t, NewGuard(Options{}).Check(ana), "user 65534")
}
