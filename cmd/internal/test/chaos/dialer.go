package chaos

import (
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// dialers maps sockets to the processes that own them.
type dialers struct {
	// processes returns the names of the processes to scan, by pid.
	processes func() map[int]string

	mu      sync.Mutex        // held during a scan; guards what follows
	of      map[uint32]string // process names by socket inode, as of the last scan
	scanned time.Time         // when the last scan began
}

// dialer returns the name of the process that opened a connection, or "" for an unknown process. It asks the kernel,
// because the bytes of an encrypted connection don't identify the sender. Scanning all sockets is slow, and during a
// partition the nodes redial constantly, so the callers that wait for a scan share its result.
func (s *dialers) dialer(from, to net.Addr) string {
	inode, err := socketInode(addrPort(from), addrPort(to))
	if err != nil {
		return "" // the connection is closed already
	}
	return s.owner(inode, time.Now())
}

// owner returns the name of the process that owns the socket with this inode, or "" if it isn't found. open is a time
// at which the socket was known to be open.
func (s *dialers) owner(inode uint32, open time.Time) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	// Scan only if no scan has begun since the socket was open. If such a scan has missed the socket, no later scan
	// will find it. That happens when a dial times out while it waits for the mutex. Scanning again for each of these
	// dials would make the dials queued behind them time out too.
	if _, known := s.of[inode]; !known && !s.scanned.After(open) {
		s.scanned = time.Now()
		s.of = map[uint32]string{}
		for pid, name := range s.processes() {
			s.scan(pid, name)
		}
	}
	return s.of[inode]
}

// scan records the sockets of a process.
func (s *dialers) scan(pid int, name string) {
	dir := fmt.Sprintf("/proc/%d/fd/", pid)
	entries, _ := os.ReadDir(dir) // it may have ended
	for _, e := range entries {
		target, _ := os.Readlink(dir + e.Name())
		text, isSocket := strings.CutPrefix(strings.TrimSuffix(target, "]"), "socket:[")
		if inode, err := strconv.ParseUint(text, 10, 32); isSocket && err == nil {
			s.of[uint32(inode)] = name
		}
	}
}

func addrPort(a net.Addr) netip.AddrPort {
	ap := a.(*net.TCPAddr).AddrPort()
	return netip.AddrPortFrom(ap.Addr().Unmap(), ap.Port())
}

// socketInode asks the kernel for one end of an IPv4 connection, see sock_diag(7). On a machine with thousands of
// connections, searching /proc/net/tcp would take longer than a node's dial timeout.
func socketInode(local, remote netip.AddrPort) (uint32, error) {
	type id struct {
		LocalPort, RemotePort [2]byte // network byte order
		Local, Remote         [16]byte
		Interface             uint32
		Cookie                [2]uint32
	}
	request := struct {
		unix.NlMsghdr
		Family, Protocol, Extensions, _ uint8
		States                          uint32
		id
	}{
		Type:     unix.SOCK_DIAG_BY_FAMILY,
		Flags:    unix.NLM_F_REQUEST,
		Family:   unix.AF_INET,
		Protocol: unix.IPPROTO_TCP,
		States:   ^uint32(0),
		Cookie:   [2]uint32{^uint32(0), ^uint32(0)}, // any
	}
	binary.BigEndian.PutUint16(request.LocalPort[:], local.Port())
	binary.BigEndian.PutUint16(request.RemotePort[:], remote.Port())
	copy(request.Local[:], local.Addr().AsSlice())
	copy(request.Remote[:], remote.Addr().AsSlice())
	request.Len = uint32(binary.Size(request))
	var response struct {
		unix.NlMsghdr
		Family, State, Timer, Retransmits uint8
		id
		Expires, Received, Sent, User, Inode uint32
	}

	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_INET_DIAG)
	if err != nil {
		return 0, fmt.Errorf("chaos: sock_diag: %w", err)
	}
	defer func() { _ = unix.Close(fd) }()
	message, err := binary.Append(nil, binary.NativeEndian, request)
	if err != nil {
		return 0, err
	}
	if err := unix.Sendto(fd, message, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return 0, fmt.Errorf("chaos: sock_diag: %w", err)
	}
	got := make([]byte, 4<<10)
	n, _, err := unix.Recvfrom(fd, got, 0)
	if err != nil {
		return 0, fmt.Errorf("chaos: sock_diag: %w", err)
	}
	_, err = binary.Decode(got[:n], binary.NativeEndian, &response)
	if err != nil || response.Type != unix.SOCK_DIAG_BY_FAMILY {
		// The kernel has sent an error message in place of the socket's description.
		return 0, fmt.Errorf("chaos: there is no connection from %v to %v", local, remote)
	}
	return response.Inode, nil
}
