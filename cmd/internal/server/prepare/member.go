package prepare

import (
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/snipdb/snipdb/cmd/internal/settings"
)

// The ports follow the defaults of `snipdb serve`, 8001 and 7001.
const (
	defaultPort   = 8001
	raftPortBelow = 1000
)

// member is a node in the inventory.
type member struct {
	ID       string `yaml:"id"`
	Shard    string `yaml:"shard"`
	Host     string `yaml:"host"`
	Port     uint16 `yaml:"port"`
	RaftPort uint16 `yaml:"raft_port"`
	// BootstrapExpect is the number of nodes with which this one may form its shard. With 0, it can only join.
	BootstrapExpect int `yaml:"bootstrap_expect,omitempty"`
	// Moved is set if a node that may form its shard has been given another host, where it may have no data.
	Moved bool `yaml:"moved,omitempty"`
}

var (
	// hostAndPorts matches HOST[:PORT[:RAFT_PORT]], with an IPv6 address in brackets.
	hostAndPorts = regexp.MustCompile(`^(?:\[([^\]]+)\]|([^:\[\]]+))(?::(\d+))?(?::(\d+))?$`)
	hostName     = regexp.MustCompile(`^\w([\w-]*\w)?(\.\w([\w-]*\w)?)*$`)
	// numericEnd matches a mistyped IPv4 address, which would otherwise pass as a name.
	numericEnd = regexp.MustCompile(`(^|\.)\d+$`)
)

// parseMember parses ID=ADDRESS.
func parseMember(arg string) (m member, err error) {
	id, address, found := strings.Cut(arg, "=")
	if !found {
		return m, fmt.Errorf("%q is not a node; write its id and address, as in n1=10.0.0.1", arg)
	}
	if err := checkID(id); err != nil {
		return m, err
	}
	m.ID = id
	if err := m.parseAddress(address); err != nil {
		return m, fmt.Errorf("%s: %w", id, err)
	}
	return m, nil
}

// checkID returns an error unless the id can also name the node's folder.
func checkID(id string) error {
	if err := settings.CheckNodeID(id); err != nil {
		return err
	}
	taken := id == adminFolder || id == caFolder || slices.Contains([]string{".yaml", ".tmp"}, filepath.Ext(id))
	// A leading dash would make the folder an option of the commands that copy it.
	if taken || id[0] == '.' || id[0] == '-' {
		return fmt.Errorf("%q can't be the name of a node's folder; choose another id, such as n1", id)
	}
	return nil
}

func (m *member) parseAddress(address string) (err error) {
	// An IPv6 address without brackets has no port.
	if ip, err := netip.ParseAddr(address); err == nil && ip.Is6() {
		address = "[" + address + "]"
	}
	parts := hostAndPorts.FindStringSubmatch(address)
	if parts == nil {
		return fmt.Errorf("%q is not an address such as db1.example.com, 10.0.0.1:8002 or [fd00::1]:8002", address)
	}
	if m.Host, err = parseHost(parts[1] + parts[2]); err != nil {
		return err
	}
	if m.Port, err = parsePort(parts[3], defaultPort); err != nil {
		return err
	}
	if parts[4] == "" && m.Port <= raftPortBelow {
		return fmt.Errorf("name the port for Raft too, as in %s:7001", address)
	}
	if m.RaftPort, err = parsePort(parts[4], m.Port-raftPortBelow); err != nil {
		return err
	}
	if m.Port == m.RaftPort {
		return fmt.Errorf("the API and Raft need different ports, and both have %d", m.Port)
	}
	return nil
}

// parseHost returns the canonical form of a name or an IP address, so that equal hosts have equal texts.
func parseHost(text string) (string, error) {
	ip, err := netip.ParseAddr(text)
	if err != nil {
		if !hostName.MatchString(text) || numericEnd.MatchString(text) {
			return "", fmt.Errorf("%q is not a host name or an IP address", text)
		}
		return strings.ToLower(text), nil
	}
	// A zone names an interface of one machine, and a certificate can't have it.
	if ip.Zone() != "" || ip.Unmap().IsUnspecified() || ip.IsMulticast() {
		return "", fmt.Errorf("other machines can't connect to %s; use the address at which they reach this one", text)
	}
	return ip.Unmap().String(), nil
}

func parsePort(text string, fallback uint16) (uint16, error) {
	if text == "" {
		return fallback, nil
	}
	port, err := strconv.ParseUint(text, 10, 16)
	if err != nil || port == 0 {
		return 0, fmt.Errorf("%s is not a port; it must be 1 to 65535", text)
	}
	return uint16(port), nil
}

// find returns the node with an id, or nil.
func find(nodes []member, id string) *member {
	if i := slices.IndexFunc(nodes, func(m member) bool { return m.ID == id }); i >= 0 {
		return &nodes[i]
	}
	return nil
}

func hostPort(host string, port uint16) string {
	return net.JoinHostPort(host, strconv.Itoa(int(port)))
}

func (m member) httpAddr() string { return hostPort(m.Host, m.Port) }
func (m member) raftAddr() string { return hostPort(m.Host, m.RaftPort) }
func (m member) url() string      { return "https://" + m.httpAddr() }

// address returns the node's ADDRESS as the command takes it.
func (m member) address() string { return fmt.Sprintf("%s:%d", m.httpAddr(), m.RaftPort) }

func (m member) isLoopback() bool {
	if ip, err := netip.ParseAddr(m.Host); err == nil {
		return ip.IsLoopback()
	}
	return m.Host == "localhost"
}

// listenHost returns the host on which the node listens; "" means all interfaces. A node with a name needs that,
// because its own machine may resolve the name to a loopback address, as Debian's /etc/hosts does.
func (m member) listenHost() string {
	if _, err := netip.ParseAddr(m.Host); err == nil || m.isLoopback() {
		return m.Host
	}
	return ""
}
