package postgres

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

const (
	minPostgres = 17 // for the builtin locale
	installHint = `The comparison needs Postgres 17 or newer, with pgvector 0.7 or newer. On Debian 13:
    apt-get install postgresql-17 postgresql-17-pgvector
Elsewhere, with conda or micromamba:
    micromamba create -p /var/tmp/postgres -c conda-forge postgresql pgvector
and add POSTGRES=/var/tmp/postgres/bin to the make command.`

	// Postgres refuses to run as root, so root starts it as the user nobody.
	nobody = 65534
)

// findPostgres returns the folder with Postgres's programs: the given one, that of postgres on the PATH, or Debian's
// newest.
func findPostgres(folder string) (string, error) {
	program := filepath.Join(folder, "postgres")
	if _, err := exec.LookPath(program); err != nil && folder == "" {
		if installed, _ := filepath.Glob("/usr/lib/postgresql/*/bin/postgres"); len(installed) > 0 {
			program = installed[len(installed)-1]
		}
	}
	cmd := exec.Command(program, "--version")
	version, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("found no Postgres: %w\n%s", err, installHint)
	}
	var major int
	if _, err := fmt.Sscanf(string(version), "postgres (PostgreSQL) %d", &major); err != nil || major < minPostgres {
		return "", fmt.Errorf("%s is %s%s", cmd.Path, version, installHint)
	}
	// The other programs are beside the real file, which the PATH may have only a link to.
	program, err = filepath.EvalSymlinks(cmd.Path)
	return filepath.Dir(program), err
}

// processes are a primary and its standbys in a temporary folder. They are stopped and removed with the benchmark.
type processes struct {
	tb       testing.TB
	ctx      context.Context
	programs string
	dir      string
	password string // keeps the machine's other users out
	nodes    []node // the primary is the first
}

type node struct {
	pid   int
	port  string
	admin *pgconn.PgConn // for all that isn't a client's request
}

func startProcesses(ctx context.Context, tb testing.TB, programs string, nodes int) *processes {
	// Another user couldn't enter tb.TempDir.
	dir, err := os.MkdirTemp("", "snipdb-postgres-")
	must(tb, "make a folder for Postgres", err)
	tb.Cleanup(func() { _ = os.RemoveAll(dir) })
	p := &processes{tb: tb, ctx: ctx, programs: programs, dir: dir, password: rand.Text()}
	must(tb, "write the password", os.WriteFile(filepath.Join(dir, "password"), []byte(p.password), 0o600))
	if os.Geteuid() == 0 {
		must(tb, "give the password to nobody", os.Chown(filepath.Join(dir, "password"), nobody, nobody))
		must(tb, "give the folder to nobody", os.Chown(dir, nobody, nobody))
	}
	p.run("initdb", "--pgdata=primary", "--username=postgres", "--auth=scram-sha-256", "--pwfile=password",
		"--encoding=UTF8", "--locale-provider=builtin", "--builtin-locale=C.UTF-8", "--no-sync")
	if nodes == 1 {
		p.start("primary")
		return p
	}
	p.start("primary", "--"+replicationSetting)
	for i := 1; i < nodes; i++ {
		standby := fmt.Sprint("standby", i)
		p.run("pg_basebackup", "--pgdata="+standby, "--host=127.0.0.1", "--port="+p.nodes[0].port,
			"--username=postgres", "--write-recovery-conf", "--checkpoint=fast")
		p.start(standby)
	}
	return p
}

func (p *processes) command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(p.programs, program), args...)
	cmd.Dir = p.dir
	cmd.Env = []string{"PGPASSWORD=" + p.password, "LC_ALL=C"}
	// On SIGQUIT, Postgres ends its children and frees its shared memory, without a checkpoint.
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGQUIT}
	if os.Geteuid() == 0 {
		cmd.SysProcAttr.Credential = &syscall.Credential{Uid: nobody, Gid: nobody}
	}
	return cmd
}

func (p *processes) run(program string, args ...string) {
	out, err := p.command(program, args...).CombinedOutput()
	if errors.Is(err, os.ErrPermission) && os.Geteuid() == 0 {
		p.tb.Fatalf("%v: the user nobody runs Postgres, and must be able to enter %s and %s", err, p.programs, p.dir)
	}
	if err != nil {
		p.tb.Fatalf("%s: %v\n%s", program, err, out)
	}
}

// start starts a node on its data directory, and waits until it accepts connections.
func (p *processes) start(name string, args ...string) {
	n := node{port: freePort(p.tb)}
	args = append(args, "--port="+n.port, "--listen_addresses=127.0.0.1", "--unix_socket_directories=",
		"--log_min_messages=fatal") // other errors reach the client
	for _, setting := range serverSettings {
		args = append(args, "--"+setting)
	}
	log, err := os.Create(filepath.Join(p.dir, name+".log"))
	must(p.tb, "create the log of Postgres", err)
	defer log.Close()
	cmd := p.command("postgres", append([]string{"-D", name}, args...)...)
	cmd.Stderr = log
	must(p.tb, "start Postgres", cmd.Start())
	p.tb.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGQUIT)
		_ = cmd.Wait()
		if text, _ := os.ReadFile(log.Name()); p.tb.Failed() && len(text) > 0 {
			p.tb.Logf("the end of the log of Postgres's %s:\n%s", name, text[max(0, len(text)-2000):])
		}
	})
	n.pid = cmd.Process.Pid
	proctest.Eventually(p.tb, "Postgres is ready", func() error {
		must(p.tb, "wait for Postgres", p.ctx.Err())
		n.admin, err = p.dial(n)
		return err
	})
	p.nodes = append(p.nodes, n)
}

func (p *processes) dial(n node) (*pgconn.PgConn, error) {
	const format = "postgres://postgres:%s@127.0.0.1:%s/postgres?sslmode=disable&connect_timeout=10"
	conn, err := pgconn.Connect(p.ctx, fmt.Sprintf(format, p.password, n.port))
	if err == nil {
		p.tb.Cleanup(func() { _ = conn.Close(context.Background()) })
	}
	return conn, err
}

func freePort(tb testing.TB) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(tb, "find a free port", err)
	defer l.Close()
	return strconv.Itoa(l.Addr().(*net.TCPAddr).Port)
}
