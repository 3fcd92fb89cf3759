package cluster

import (
	"bytes"
	"errors"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

func TestRaftLogsThroughSlog(t *testing.T) {
	var out bytes.Buffer
	withoutTime := func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}
	h := slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug, ReplaceAttr: withoutTime})
	l := newRaftLogger(slog.New(h))
	for _, c := range []struct {
		log  func()
		want string
	}{
		{func() { l.Info("entering follower state", "follower", l.Name()) },
			`level=DEBUG msg="entering follower state" component=raft follower=raft`},
		{func() { l.Info("election won", "term", 3) }, `level=INFO msg="election won" component=raft term=3`},
		{func() { l.Warn("previous log term mis-match") }, `level=DEBUG msg="previous log term mis-match" component=raft`},
		{func() { l.Error("failed to heartbeat to") }, `level=DEBUG msg="failed to heartbeat to" component=raft`},
		{func() { l.Warn("a", "error", errors.New("no route")) }, `level=WARN msg=a component=raft error="no route"`},
		{func() { l.Error("b", "received", hclog.Fmt("%d / %d", 1, 2)) },
			`level=ERROR msg=b component=raft received="1 / 2"`},
		{func() { l.Debug("x") }, `level=DEBUG msg=x component=raft`},
		{func() { l.Warn("d", 1, 2) }, `level=WARN msg=d component=raft 1=2`},
		{func() { l.Named("transport").With("a", 1).Warn("e", "b", 2) }, `level=WARN msg=e component=raft.transport a=1 b=2`},
	} {
		out.Reset()
		c.log()
		if got := strings.TrimSpace(out.String()); got != c.want {
			t.Errorf("logged %s\nwant   %s", got, c.want)
		}
	}
}

func TestRoutineErrorsOfRaftAreDebugLines(t *testing.T) {
	var out bytes.Buffer
	l := newRaftLogger(slog.New(slog.NewTextHandler(&out, nil)))
	for _, ended := range []error{net.ErrClosed, syscall.ECONNRESET} {
		l.Error("failed to decode incoming command", "error", &net.OpError{Op: "read", Net: "tcp", Err: ended})
	}
	l.Error("failed to get log", "index", 15, "error", raft.ErrLogNotFound)
	if out.Len() > 0 {
		t.Errorf("it is logged: %s", &out)
	}
	l.Error("failed to decode incoming command", "error", errors.New("unknown rpc type 77"))
	if !strings.Contains(out.String(), "level=ERROR") {
		t.Errorf("another error is logged as %q", &out)
	}
}

// raftSource returns the source of hashicorp/raft.
func raftSource(t *testing.T) string {
	t.Helper()
	dir, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "github.com/hashicorp/raft").Output()
	must(t, err)
	files, err := filepath.Glob(filepath.Join(strings.TrimSpace(string(dir)), "*.go"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no source of the library in %s: %v", dir, err)
	}
	var source strings.Builder
	for _, file := range files {
		text, err := os.ReadFile(file)
		must(t, err)
		source.Write(text)
	}
	return source.String()
}

// An update of the library may change its messages.
func TestRaftLogsTheMessagesWithOwnLevels(t *testing.T) {
	source := raftSource(t)
	for _, msg := range slices.Concat(raftInfo, raftDebug) {
		if !strings.Contains(source, `("`+msg+`"`) {
			t.Errorf("the library doesn't log %q", msg)
		}
	}
}

func TestRepeatedLinesAreCounted(t *testing.T) {
	r := raftLog{repeated: map[string]*repeated{}}
	start := time.Now()
	for _, c := range []struct {
		msg  string
		at   time.Duration
		held int
		due  bool
	}{
		{"a", 0, 0, true}, {"a", time.Second, 0, false}, {"b", time.Second, 0, true}, {"a", 59 * time.Second, 0, false},
		{"a", time.Minute, 2, true}, {"a", 2 * time.Minute, 0, true},
	} {
		if held, due := r.due(c.msg, start.Add(c.at)); held != c.held || due != c.due {
			t.Errorf("%s after %v: %d held back, due %v; want %d, %v", c.msg, c.at, held, due, c.held, c.due)
		}
	}
}

func TestANodeAnswersOnlyWhileItsCallsSucceed(t *testing.T) {
	c := newContacts(slog.New(slog.DiscardHandler), time.Second)
	now := time.Now()
	c.called("frozen", now, now, nil)
	c.called("killed", now, now, nil)
	c.called("killed", now, now, errors.New("connection refused"))
	if !c.answers("frozen", now.Add(100*time.Millisecond)) {
		t.Error("a node counts as silent between two heartbeats")
	}
	if c.answers("frozen", now.Add(time.Second)) || c.answers("killed", now) || c.answers("new", now) {
		t.Error("a silent node counts as answering")
	}
}

// A node that is away for an hour is logged twice, a call that fails now and then never.
func TestASilentNodeIsLoggedOnce(t *testing.T) {
	var out bytes.Buffer
	c := newContacts(slog.New(slog.NewTextHandler(&out, nil)), time.Second)
	start, refused := time.Now(), errors.New("connection refused")
	call := func(at time.Duration, err error) { c.called("n2", start.Add(at), start.Add(at), err) }
	call(0, refused)
	call(100*time.Millisecond, nil)
	call(2*time.Second, refused)
	call(2900*time.Millisecond, refused)
	if out.Len() > 0 {
		t.Errorf("too early: %s", &out)
	}
	for at := 3 * time.Second; at < time.Hour; at += time.Second {
		call(at, refused)
	}
	if got := out.String(); strings.Count(got, "\n") != 1 ||
		!strings.Contains(got, `level=WARN msg="a node does not answer" peer=n2 error="connection refused"`) {
		t.Errorf("logged %s", got)
	}
	out.Reset()
	call(time.Hour, nil)
	call(time.Hour+time.Second, nil)
	if got := out.String(); strings.Count(got, "\n") != 1 ||
		!strings.Contains(got, `level=INFO msg="a node answers again" peer=n2 silent_for=59m58s failed_calls=3599`) {
		t.Errorf("logged %s", got)
	}
	// Without calls for an hour, this node can't know how long the other one was silent.
	out.Reset()
	call(2*time.Hour, refused)
	call(2*time.Hour+2*time.Second, refused)
	out.Reset()
	call(3*time.Hour, nil)
	if out.Len() > 0 {
		t.Errorf("logged %s", &out)
	}
}
