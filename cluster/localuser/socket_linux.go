package localuser

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// loopbackDevice is the index of lo, which is the same in every network namespace.
	loopbackDevice = 1
	// loopbackMTU is the least path MTU of a connection through lo. Other devices have far less.
	loopbackMTU = 65535
	// infoAttribute is INET_DIAG_INFO, the attribute with a socket's tcp_info.
	infoAttribute = 2
)

var errClosed = errors.New("the client's socket is closed, or the connection has passed a NAT, so it has no user")

// socketUser returns the owner of the socket whose own address is from, and which is connected to to.
func socketUser(from, to *net.TCPAddr) (uid int, err error) {
	s, err := findSocket(from, to)
	switch {
	case errors.Is(err, errClosed) && leavesThisKernel(to, from):
		return 0, errUnknown
	case err != nil:
		return 0, err
	case s.Inode == 0: // the process has closed the socket, and what remains of it may be reported as root's
		return 0, errClosed
	case int(s.UID) == unmappedUser():
		return 0, errUnknown
	}
	return int(s.UID), nil
}

// leavesThisKernel reports whether a connection between loopback addresses goes through a network device, as from
// Windows to WSL. That its other socket is missing proves nothing, because a client can discard its socket silently.
func leavesThisKernel(local, remote *net.TCPAddr) bool {
	own, err := findSocket(local, remote)
	return err == nil && own.pathMTU > 0 && own.pathMTU < loopbackMTU
}

// unmappedUser returns the id that stands for all users outside this process's user namespace, or -1 if there are none.
// See user_namespaces(7).
var unmappedUser = sync.OnceValue(func() int {
	mapping, err := os.ReadFile("/proc/self/uid_map")
	if err != nil || slices.Contains(strings.Fields(string(mapping)), "4294967295") { // one range has all ids
		return -1
	}
	text, _ := os.ReadFile("/proc/sys/kernel/overflowuid")
	if uid, err := strconv.Atoi(strings.TrimSpace(string(text))); err == nil {
		return uid
	}
	return 65534 // the kernel's default
})

// socketID is inet_diag_sockid. See sock_diag(7) for it and the following structures.
type socketID struct {
	SourcePort, DestinationPort [2]byte // big-endian
	Source, Destination         [16]byte
	Device                      uint32
	Cookie                      uint64
}

// diagRequest is a netlink message with an inet_diag_req_v2.
type diagRequest struct {
	Header                          unix.NlMsghdr
	Family, Protocol, Attributes, _ uint8
	States                          uint32
	ID                              socketID
}

// diagResponse is a netlink message with an inet_diag_msg. Attributes follow it.
type diagResponse struct {
	Header              unix.NlMsghdr
	_, State, _, _      uint8
	ID                  socketID
	_, _, _, UID, Inode uint32
}

type socket struct {
	diagResponse
	pathMTU uint32 // 0 if unknown
}

// findSocket looks up one connected TCP socket, and returns errClosed if there is none.
func findSocket(from, to *net.TCPAddr) (socket, error) {
	response, err := askKernel(newRequest(from, to))
	if errors.Is(err, unix.ENOENT) {
		return socket{}, errClosed
	}
	if err != nil {
		return socket{}, fmt.Errorf("ask the kernel for the connection's user: %w", err)
	}
	var s socket
	n, err := binary.Decode(response, binary.NativeEndian, &s.diagResponse)
	if err != nil {
		return socket{}, fmt.Errorf("decode the kernel's description of a socket: %w", err)
	}
	if s.State == unix.BPF_TCP_LISTEN { // without a connected socket, the kernel finds whoever listens on its port
		return socket{}, errClosed
	}
	s.pathMTU = pathMTU(response[n:])
	return s, nil
}

func newRequest(from, to *net.TCPAddr) diagRequest {
	r := diagRequest{
		Header:     unix.NlMsghdr{Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST},
		Family:     unix.AF_INET6,
		Protocol:   unix.IPPROTO_TCP,
		Attributes: 1 << (infoAttribute - 1),
		// With the device, the kernel also finds a socket that is bound to it. A cookie of all ones matches any socket.
		ID: socketID{Device: loopbackDevice, Cookie: math.MaxUint64},
	}
	r.Header.Len = uint32(binary.Size(r))
	source, destination := from.IP, to.IP
	if source.To4() != nil { // this also finds an IPv6 socket with IPv4-mapped addresses
		r.Family = unix.AF_INET
		source, destination = source.To4(), destination.To4()
	}
	copy(r.ID.Source[:], source)
	copy(r.ID.Destination[:], destination)
	binary.BigEndian.PutUint16(r.ID.SourcePort[:], uint16(from.Port))
	binary.BigEndian.PutUint16(r.ID.DestinationPort[:], uint16(to.Port))
	return r
}

// askKernel sends a request, and returns the response. It never waits, because the kernel responds within the write.
func askKernel(r diagRequest) ([]byte, error) {
	request, err := binary.Append(nil, binary.NativeEndian, r)
	if err != nil {
		return nil, err
	}
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	if _, err := unix.Write(fd, request); err != nil {
		return nil, err
	}
	response := make([]byte, 1024)
	n, err := unix.Read(fd, response)
	if err != nil {
		return nil, err
	}
	if binary.NativeEndian.Uint16(response[unsafe.Offsetof(r.Header.Type):]) == unix.NLMSG_ERROR {
		return nil, unix.Errno(-int32(binary.NativeEndian.Uint32(response[unix.SizeofNlMsghdr:])))
	}
	return response[:n], nil
}

// pathMTU returns the path MTU in a socket's attributes, or 0. Each attribute begins with its length and its type, and
// is padded to four bytes.
func pathMTU(attributes []byte) uint32 {
	const at = unix.SizeofRtAttr + int(unsafe.Offsetof(unix.TCPInfo{}.Pmtu))
	for len(attributes) >= at+4 {
		if binary.NativeEndian.Uint16(attributes[2:]) == infoAttribute {
			return binary.NativeEndian.Uint32(attributes[at:])
		}
		length := max(int(binary.NativeEndian.Uint16(attributes)), unix.SizeofRtAttr)
		attributes = attributes[min((length+3)&^3, len(attributes)):]
	}
	return 0
}
