// Package localuser keeps a machine's other users away from a port on loopback, to which each of them can connect. It
// asks the kernel who owns the socket at the other end of a connection. Only Linux can tell, and not in every sandbox.
package localuser

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/user"
	"slices"
	"strconv"
	"sync"
)

// service is the name of the packaged service's user, and of its group.
const service = "snipdb"

// errUnknown means that the kernel can't name the user, for a reason that this user has no control of.
var errUnknown = errors.New("the kernel can't tell which user has connected")

// Options say whom a Guard admits besides the process's own user and root.
type Options struct {
	// ServiceGroup admits the members of the group snipdb, if the process runs as the user snipdb.
	ServiceGroup bool
	// Strict refuses a connection whose user the kernel can't tell.
	Strict bool
}

// A Guard decides which users may use a port. A nil Guard admits everybody.
type Guard struct {
	strict bool
	works  bool
	// group is the id of the group whose members are admitted, or "".
	group string
}

// NewGuard returns a Guard. Call it before serving: it finds out whether the kernel answers, and clients must not be
// able to make that fail, for example by using up the process's files.
func NewGuard(o Options) *Guard {
	g := &Guard{strict: o.Strict, works: Works()}
	if !o.ServiceGroup {
		return g
	}
	if self, err := user.LookupId(strconv.Itoa(os.Geteuid())); err == nil && self.Username == service {
		g.group = self.Gid
	}
	return g
}

// Blind returns an error if a Guard that should keep other users away can't do so.
func (g *Guard) Blind() error {
	if g != nil && !g.strict && !g.works {
		return fmt.Errorf("%w, so all users of this machine are admitted", errUnknown)
	}
	return nil
}

// Works reports whether the kernel can tell this process's user from others.
func Works() bool { return works() }

var works = sync.OnceValue(func() bool {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return false
	}
	defer listener.Close()
	conn, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		return false
	}
	defer conn.Close()
	uid, err := socketUser(conn.LocalAddr().(*net.TCPAddr), conn.RemoteAddr().(*net.TCPAddr))
	return err == nil && uid == os.Geteuid()
})

// Check returns an error, whose text is meant for the client, if an accepted connection is of a user who isn't
// admitted. Call it once, right after accepting, because a client that has closed its socket is refused. Connections
// to an address beyond loopback pass.
func (g *Guard) Check(conn net.Conn) error {
	local, isTCP := conn.LocalAddr().(*net.TCPAddr)
	if g == nil || !isTCP || !local.IP.IsLoopback() {
		return nil
	}
	uid, err := g.userAt(conn.RemoteAddr().(*net.TCPAddr), local)
	switch {
	case errors.Is(err, errUnknown) && !g.strict:
		return nil
	case err != nil:
		return err
	case uid == 0 || uid == os.Geteuid():
		return nil
	case g.group == "":
		return fmt.Errorf("only root and the server's own user are served, and the client runs as user %d", uid)
	case isMember(uid, g.group):
		return nil
	}
	return fmt.Errorf("only root and the group %[1]s are served, and user %[2]d isn't in that group: "+
		"run `sudo usermod -aG %[1]s USER`", service, uid)
}

type refusalKey struct{}

// ConnContext checks a connection, and keeps the result for Refusal. It fits http.Server.ConnContext.
func (g *Guard) ConnContext(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, refusalKey{}, g.Check(conn))
}

// Refusal returns the error of Check for a request's connection.
func Refusal(ctx context.Context) error {
	err, _ := ctx.Value(refusalKey{}).(error)
	return err
}

func (g *Guard) userAt(remote, local *net.TCPAddr) (uid int, err error) {
	if !g.works {
		return 0, errUnknown
	}
	return socketUser(remote, local)
}

// isMember reports whether a user has the group as its primary or a supplementary one. It reads the machine's files
// each time, so that a new member needs neither a new login nor a restart of the node.
func isMember(uid int, group string) bool {
	u, err := user.LookupId(strconv.Itoa(uid))
	if err != nil {
		return false
	}
	groups, err := u.GroupIds()
	return err == nil && slices.Contains(groups, group)
}
