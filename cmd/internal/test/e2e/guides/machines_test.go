package guides

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

// A lan is a set of machines for commands that name fixed addresses and paths. Each machine is a network namespace and
// a mount namespace, with a home directory, /etc and /var/lib of its own. All share /mnt. None can reach the host's
// network. Only root can make them, but the commands run as other users.
type lan struct {
	t   *testing.T
	dir string // /mnt on the machines
	// desk is the administrator's machine. It has the bridge that connects the others.
	desk     *machine
	machines map[string]*machine // by address
}

type machine struct {
	lan  *lan
	addr string
	pid  int    // of a process that holds the namespaces
	user string // who runs the commands
}

const (
	lanPasswd = "root:x:0:0::/root:/bin/sh\nana:x:61000:61000::/:/bin/sh\nsnipdb:x:61001:61001::/:/bin/sh\n"
	lanGroup  = "root:x:0:\nana:x:61000:\nsnipdb:x:61001:\n"
	lanPath   = "PATH=/mnt/bin:/usr/sbin:/usr/bin:/sbin:/bin"
	// lanScp stands in for `scp -r SOURCE HOST:[FOLDER]`, because the machines have no SSH server.
	lanScp = "#!/bin/sh\nexec cp \"$1\" \"$2\" \"/mnt/home/${3%:*}/${3##*:}\"\n"
)

func newLAN(t *testing.T) *lan {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("only root can make the namespaces")
	}
	for _, tool := range []string{"unshare", "nsenter", "setpriv", "ip", "curl"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skip(err)
		}
	}
	l := &lan{t: t, dir: t.TempDir(), machines: map[string]*machine{}}
	l.onHost(`mkdir bin home backups && cp "$1" bin/snipdb && cp "$2" bin/snipctl && printf %s "$3" >bin/scp &&
		chmod -R 755 . && chmod 777 backups`, proctest.Binary(t, "snipdb"), proctest.Binary(t, "snipctl"), lanScp)
	l.desk = l.boot("10.0.0.100")
	l.desk.as("root").must(`ip link add name lan type bridge; ip link set lan up
		ip addr add 10.0.0.100/24 dev lan; ip addr add fd00::100/64 dev lan nodad`)
	return l
}

func (l *lan) onHost(script string, args ...string) {
	l.t.Helper()
	cmd := exec.Command("sh", append([]string{"-ec", script, "sh"}, args...)...)
	cmd.Dir = l.dir
	if output, err := cmd.CombinedOutput(); err != nil {
		l.t.Fatalf("%s: %v\n%s", script, err, output)
	}
}

// at returns the machine at 10.0.0.N, which is also fd00::N. The first call makes it.
func (l *lan) at(addr string) *machine {
	l.t.Helper()
	if m := l.machines[addr]; m != nil {
		return m
	}
	m := l.boot(addr)
	number := strings.TrimPrefix(addr, "10.0.0.")
	l.desk.as("root").must(fmt.Sprintf(`ip link add name port%s type veth peer name eth0 netns %d
		ip link set port%[1]s master lan up`, number, m.pid))
	m.as("root").must(fmt.Sprintf(`ip link set eth0 up
		ip addr add %s/24 dev eth0; ip addr add fd00::%s/64 dev eth0 nodad`, addr, number))
	return m
}

func (l *lan) boot(addr string) *machine {
	l.t.Helper()
	l.onHost(`umask 022; mkdir -p "home/$1" "etc/$1" "lib/$1"; chown 61000:61000 "home/$1"; cd "etc/$1"
		printf %s "$2" >passwd; printf %s "$3" >group; echo 127.0.0.1 localhost >hosts`, addr, lanPasswd, lanGroup)
	const mounts = `mount --bind "$1" /mnt; mount --bind "/mnt/etc/$2" /etc; mount --bind "/mnt/lib/$2" /var/lib
		ip link set lo up; echo ready; exec sleep infinity`
	holder := exec.Command("unshare", "--net", "--mount", "--propagation=private",
		"sh", "-ec", mounts, "sh", l.dir, addr)
	holder.Env = []string{lanPath}
	holder.Stderr = os.Stderr
	holder.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	output, err := holder.StdoutPipe()
	if err == nil {
		err = holder.Start()
	}
	if err != nil {
		l.t.Fatal(err)
	}
	l.t.Cleanup(func() {
		_ = holder.Process.Kill()
		_ = holder.Wait()
	})
	if _, err := bufio.NewReader(output).ReadString('\n'); err != nil {
		l.t.Fatalf("make the machine %s: %v", addr, err)
	}
	l.machines[addr] = &machine{lan: l, addr: addr, pid: holder.Process.Pid, user: "ana"}
	return l.machines[addr]
}

// as returns the same machine for another user.
func (m machine) as(user string) *machine {
	m.user = user
	return &m
}

// hostPath returns the host's path of a file in one of the machine's own folders: "home", "etc" or "lib".
func (m *machine) hostPath(folder, name string) string {
	return filepath.Join(m.lan.dir, folder, m.addr, name)
}

// command returns a shell in the home directory. Each program executes the next, so all have one process id.
func (m *machine) command(ctx context.Context, script string) *exec.Cmd {
	const strict = `set -eo pipefail; cd; curl() { command curl --silent --show-error --fail-with-body "$@"; }` + "\n"
	cmd := exec.CommandContext(ctx, "nsenter", "--target", strconv.Itoa(m.pid), "--net", "--mount",
		"setpriv", "--reuid", m.user, "--regid", m.user, "--clear-groups", "--pdeathsig=KILL",
		"bash", "-c", strict+script)
	cmd.Env = []string{lanPath, "HOME=/mnt/home/" + m.addr, "SNIPDB_PROFILE=small"}
	cmd.WaitDelay = time.Second
	return cmd
}

func (m *machine) run(script string) (string, error) {
	ctx, cancel := context.WithTimeout(m.lan.t.Context(), proctest.Timeout)
	defer cancel()
	output, err := m.command(ctx, script).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("on %s: %s: %w\n%s", m.addr, script, err, output)
	}
	return string(output), err
}

func (m *machine) must(script string) string {
	m.lan.t.Helper()
	output, err := m.run(script)
	if err != nil {
		m.lan.t.Fatal(err)
	}
	return output
}

// eventually repeats a script until it succeeds and prints the text.
func (m *machine) eventually(script, want string) {
	m.lan.t.Helper()
	proctest.Eventually(m.lan.t, script, func() error {
		output, err := m.run(script)
		if err == nil && !strings.Contains(output, want) {
			err = fmt.Errorf("no %q in:\n%s", want, output)
		}
		return err
	})
}

// daemon is a command that runs in the background.
type daemon struct {
	*exec.Cmd
	script string
	log    string // the path of its output
}

// start runs a script in the background until the test ends. The script must execute its last command.
func (m *machine) start(script string) *daemon {
	t := m.lan.t
	t.Helper()
	log, err := os.CreateTemp(m.lan.dir, "log")
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	d := &daemon{Cmd: m.command(t.Context(), script), script: script, log: log.Name()}
	d.Stdout = log
	d.Stderr = log
	if err := d.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = d.Wait() // the test's context has killed it
		if t.Failed() {
			output := d.output()
			t.Logf("on %s: %s\n%s", m.addr, script, output[max(0, len(output)-3000):])
		}
	})
	return d
}

func (d *daemon) output() string {
	text, _ := os.ReadFile(d.log)
	return string(text)
}
