package guides

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

// onMachine matches the comment by which the manual says where a command runs, such as "# on 10.0.0.1". A command
// without such a comment runs on the administrator's machine.
var onMachine = regexp.MustCompile(` +# on (10\.0\.0\.\d+)$`)

// operator runs the manual's commands on simulated machines (see lan), without changing their addresses and paths.
type operator struct {
	*lan
	exports string             // the shell's `export` commands that the page has run so far
	nodes   map[string]*daemon // by address
	server  *machine           // where the commands with sudo run
	// values maps a placeholder on the page, such as TOKEN, to its real value, usually from an earlier command's
	// output.
	values map[string]string
}

// newOperator returns an operator whose lan has the administrator's machine and the given number of other machines,
// with addresses from 10.0.0.1 on.
func newOperator(t *testing.T, machines int) *operator {
	t.Helper()
	o := &operator{lan: newLAN(t), nodes: map[string]*daemon{}, values: map[string]string{}}
	for i := 1; i <= machines; i++ {
		o.at(fmt.Sprint("10.0.0.", i))
	}
	return o
}

// printedValues maps each placeholder in the manual to the pattern that finds its real value in a command's output.
var printedValues = map[string]*regexp.Regexp{
	"TOKEN":    regexp.MustCompile(`(?m)^token +(\S+)$`),
	"TOKEN_ID": regexp.MustCompile(`(?m)^id +(\S+)\ntoken `),
	"ID":       regexp.MustCompile(`--cluster (\S+) --to-time`),

	"2026-12-18T10:15:00Z": regexp.MustCompile(`--to-time (\S+)`),
}

func (o *operator) followSections(page string, headings ...string) {
	o.t.Helper()
	for _, heading := range headings {
		o.follow(CommandsUnder(o.t, page, heading))
	}
}

func (o *operator) follow(commands []string) {
	o.t.Helper()
	for _, command := range commands {
		m := o.desk
		if where := onMachine.FindStringSubmatch(command); where != nil {
			m = o.at(where[1])
		}
		for word, value := range o.values {
			command = regexp.MustCompile(` `+word+`\b`).ReplaceAllLiteralString(command, " "+value)
		}
		switch {
		case strings.HasPrefix(command, "export "):
			o.exports += command + "\n"
		case strings.HasPrefix(command, "sudo "):
			o.sudo(strings.TrimPrefix(command, "sudo "))
		case strings.HasPrefix(strings.TrimPrefix(command, "bin/"), "snipdb serve"):
			o.nodes[m.addr] = m.start("exec " + command)
		case strings.HasPrefix(command, "kill "):
			m.must(strings.Replace(command, "PID", strconv.Itoa(o.nodes[m.addr].Process.Pid), 1))
			delete(o.nodes, m.addr)
		default:
			o.run(m, command)
		}
	}
}

// healthCheck matches the commands that fail while a cluster is settling, such as before its first backup.
var healthCheck = regexp.MustCompile(`^snipctl (status|doctor|check|wait|shards *(#|$))`)

// run runs one of the page's commands on m. If the command has a comment # finds "…", its output must contain that
// text. run also records the placeholder values that the command prints.
func (o *operator) run(m *machine, command string) {
	o.t.Helper()
	script := command
	if m == o.desk {
		script = o.exports + command
	}
	proctest.Eventually(o.t, command, func() error {
		output, err := m.run(script)
		// A manual backup is refused while a scheduled backup is running, so it is retried.
		transient := strings.Contains(output, "busy with another backup task") || healthCheck.MatchString(command)
		if err != nil && !transient {
			o.t.Fatal(err)
		}
		if hit := PromisedHit.FindStringSubmatch(command); hit != nil && err == nil {
			WantText(o.t, output, hit[1])
		}
		for word, pattern := range printedValues {
			if found := pattern.FindStringSubmatch(output); found != nil {
				o.values[word] = found[1]
			}
		}
		return err
	})
}

// expect runs a script of the test's own, to check the effect of the page's commands. The output must contain want.
func (o *operator) expect(script string, want ...string) {
	o.t.Helper()
	WantText(o.t, o.desk.must(o.exports+script), want...)
}

// loseData kills the node at an address, and moves its data directory away.
func (o *operator) loseData(addr string) {
	o.t.Helper()
	_ = o.nodes[addr].Process.Kill()
	_ = o.nodes[addr].Wait()
	o.at(addr).must("mv n?/data old-data")
}

// servicePath is the folder from which the service runs snipdb. Each simulated machine has its own, whereas they all
// share /usr/bin.
const servicePath = "/var/lib/bin"

func unitSetting(t *testing.T, key string) string {
	t.Helper()
	unit := ReadRepositoryFile(t, "deploy/snipdb.service")
	return regexp.MustCompile("(?m)^" + key + "=(.*)$").FindStringSubmatch(unit)[1]
}

// startServices follows "Start a cluster", but runs the nodes as services, with the given server program.
func (o *operator) startServices(program string) {
	o.t.Helper()
	o.onHost(`install "$1" bin/installed`, program)
	for _, command := range CommandsUnder(o.t, clusterPage, "Start a cluster") {
		where := onMachine.FindStringSubmatch(command)
		if where == nil {
			o.follow([]string{command})
			continue
		}
		o.server = o.at(where[1])
		o.sudo("mount --bind -o ro /usr /usr") // /usr belongs to the real host, so no example may change it
		o.sudo("install -d /etc/snipdb " + servicePath + "; ln -s /mnt/bin/installed " + servicePath + "/snipdb")
		o.values["n1"] = "n" + strings.TrimPrefix(where[1], "10.0.0.")
		o.followSections(clusterPage, "Run as a service")
	}
	delete(o.values, "n1")
	o.expect("snipctl wait --nodes 3 --timeout 80s")
}

// sudo runs a command as root on o.server. The simulated machines have no systemd, so this method emulates the
// systemctl commands that start and stop the service.
func (o *operator) sudo(command string) {
	o.t.Helper()
	command, _, _ = strings.Cut(command, " #")
	root := o.server.as("root")
	switch strings.TrimSpace(command) {
	case "systemctl stop snipdb":
		node := o.nodes[root.addr]
		_ = node.Process.Signal(syscall.SIGTERM)
		_ = node.Wait()
	case "systemctl start snipdb", "systemctl enable --now snipdb":
		user := unitSetting(o.t, "User")
		root.must("install -d -o " + user + " /var/lib/" + unitSetting(o.t, "StateDirectory"))
		o.nodes[root.addr] = root.as(user).start("cd /; exec " + servicePath + "/" + unitSetting(o.t, "ExecStart"))
	default:
		o.run(root, command)
	}
}
