package chaos

import (
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"
)

// echo starts an echo server.
func echo(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				_, _ = io.Copy(c, c)
			}()
		}
	}()
	return l.Addr().String()
}

// homes are the addresses from which the nodes of these tests connect.
var homes = map[string]string{"n1": "127.0.0.2", "n3": "127.0.0.4"}

func whoLivesAt(from, _ net.Addr) string {
	for node, home := range homes {
		if from.(*net.TCPAddr).IP.String() == home {
			return node
		}
	}
	return ""
}

// dialFrom connects to a proxy as a node.
func dialFrom(node, addr string) (net.Conn, error) {
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(homes[node])}}
	return d.Dial("tcp", addr)
}

func dial(t *testing.T, addr, from string) *net.TCPConn {
	t.Helper()
	c, err := dialFrom(from, addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c.(*net.TCPConn)
}

// say sends a text and returns how long the echo took.
func say(c net.Conn, text string, wait time.Duration) (time.Duration, error) {
	start := time.Now()
	_ = c.SetDeadline(start.Add(wait))
	if _, err := io.WriteString(c, text); err != nil {
		return 0, err
	}
	got := make([]byte, len(text))
	if _, err := io.ReadFull(c, got); err != nil {
		return 0, err
	}
	if string(got) != text {
		return 0, errors.New("the echo is " + string(got))
	}
	return time.Since(start), nil
}

// pair connects n1 and n3 to n2.
func pair(t *testing.T) (n *Network, addr string, c1, c3 *net.TCPConn) {
	t.Helper()
	n = NewNetwork(whoLivesAt)
	t.Cleanup(n.Close)
	addr, err := n.Proxy("n2", echo(t))
	if err != nil {
		t.Fatal(err)
	}
	return n, addr, dial(t, addr, "n1"), dial(t, addr, "n3")
}

const (
	soon  = 5 * time.Second
	never = 150 * time.Millisecond
)

func TestBlackholeDelaysOneSender(t *testing.T) {
	for _, direction := range [][2]string{{"n1", "n2"}, {"n2", "n1"}} {
		n, _, c1, c3 := pair(t)
		n.Set(direction[0], direction[1], blackhole)
		if _, err := say(c1, "held", never); err == nil {
			t.Errorf("%v: the blackhole forwards data", direction)
		}
		if _, err := say(c3, "free", soon); err != nil {
			t.Errorf("%v: another sender is affected: %v", direction, err)
		}
		n.Heal()
		_ = c1.SetDeadline(time.Now().Add(soon))
		got := make([]byte, 4)
		if _, err := io.ReadFull(c1, got); err != nil || string(got) != "held" {
			t.Errorf("%v: after the heal came %q, %v", direction, got, err)
		}
	}
}

func TestBlackholeDelaysNewConnections(t *testing.T) {
	n, addr, _, _ := pair(t)
	n.Set("n1", "n2", blackhole)
	n.Set("n2", "n1", blackhole)
	c := dial(t, addr, "n1")
	if _, err := say(c, "held", never); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a new connection in a blackhole: %v", err)
	}
	n.Heal()
	_ = c.SetReadDeadline(time.Now().Add(soon))
	if _, err := io.ReadFull(c, make([]byte, 4)); err != nil {
		t.Errorf("after the heal: %v", err)
	}
}

func TestReset(t *testing.T) {
	n, addr, c1, c3 := pair(t)
	n.Set("n1", "n2", Mode{Kind: Reset})
	if _, err := say(c1, "lost", soon); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("an open connection: %v", err)
	}
	// A new one is reset while it is dialled, or right after it.
	again, err := dialFrom("n1", addr)
	if err == nil {
		defer again.Close()
		_, err = say(again, "lost", soon)
	}
	if !errors.Is(err, syscall.ECONNRESET) && !errors.Is(err, syscall.EPIPE) {
		t.Errorf("a new connection: %v", err)
	}
	if _, err := say(c3, "free", soon); err != nil {
		t.Error(err)
	}
}

func TestDelayAndBandwidth(t *testing.T) {
	n, _, c1, c3 := pair(t)
	n.Set("n1", "n2", Mode{Kind: Delay, Delay: 100 * time.Millisecond, Jitter: 20 * time.Millisecond})
	if took, err := say(c1, "slow", soon); err != nil || took < 80*time.Millisecond {
		t.Errorf("a delayed link took %v, %v", took, err)
	}
	n.Set("n1", "n2", Mode{Kind: Bandwidth, BytesPerSecond: 10000})
	if took, err := say(c1, strings.Repeat("x", 1000), soon); err != nil || took < 90*time.Millisecond {
		t.Errorf("1000 bytes at 10000 in a second took %v, %v", took, err)
	}
	n.Set("n1", "n2", Mode{Kind: Delay, Delay: time.Minute})
	if _, err := say(c3, "free", soon); err != nil {
		t.Errorf("another sender: %v", err)
	}
}

func TestDialerFindsTheProcessOfAConnection(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	processes := map[int]string{1: "init", os.Getpid(): "this test"}
	look := func() map[int]string { return processes }
	if got := (&dialers{processes: look}).dialer(c.LocalAddr(), c.RemoteAddr()); got != "this test" {
		t.Errorf("the connection is made by %q", got)
	}
	delete(processes, os.Getpid())
	if got := (&dialers{processes: look}).dialer(c.LocalAddr(), c.RemoteAddr()); got != "" {
		t.Errorf("a client is taken for %q", got)
	}
}

func TestScheduleDependsOnTheSeed(t *testing.T) {
	all := func(need) bool { return true }
	a := newSchedule(7, nil, all)
	b := newSchedule(7, nil, all)
	other := newSchedule(8, nil, all)
	seen := map[string]bool{}
	differs := false
	for range len(faultKinds()) {
		_, p := a.next()
		_, q := b.next()
		_, o := other.next()
		if p != q {
			t.Fatalf("the same seed gives %+v and %+v", p, q)
		}
		seen[p.Kind] = true
		differs = differs || p != o
	}
	if len(seen) != len(faultKinds()) || !differs {
		t.Errorf("the schedule has %d of %d kinds; another seed gives another schedule: %v", len(seen),
			len(faultKinds()), differs)
	}
}
