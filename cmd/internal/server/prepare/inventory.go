package prepare

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/goccy/go-yaml"

	"github.com/snipdb/snipdb/cluster/shards"
	"github.com/snipdb/snipdb/cmd/internal/server/node"
	"github.com/snipdb/snipdb/storage/snippet"
)

const inventoryHeader = "# The nodes of this cluster. Change them with snipdb prepare --add and --remove.\n"

// inventory is the content of nodes.yaml. That of a new cluster has no nodes.
type inventory struct {
	Kubernetes bool `yaml:"kubernetes,omitempty"`
	// Hosts are in the certificates of all nodes, besides each node's own.
	Hosts []string `yaml:"hosts,omitempty"`
	Nodes []member `yaml:"nodes"`
}

func readInventory(dir folder) (*inventory, error) {
	inv := new(inventory)
	file := dir.path(inventoryFile)
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return inv, nil
	}
	if err != nil {
		return nil, err
	}
	if err := inv.decode(text); err != nil {
		return nil, fmt.Errorf("%s is damaged; undo its last edit, or put a copy back: %w", file, err)
	}
	return inv, nil
}

func (inv *inventory) decode(text []byte) error {
	if err := yaml.UnmarshalWithOptions(text, inv, yaml.Strict()); err != nil {
		return errors.New(yaml.FormatError(err, false, false))
	}
	if len(inv.Nodes) == 0 {
		return errors.New("it has no nodes")
	}
	// Ids and shards become parts of paths.
	for _, m := range inv.Nodes {
		if _, err := parseMember(m.ID + "=" + m.address()); err != nil {
			return err
		}
		if err := snippet.ValidateName("shard", m.Shard); err != nil {
			return err
		}
	}
	return nil
}

func (inv *inventory) encode() ([]byte, error) {
	text, err := yaml.Marshal(inv)
	return append([]byte(inventoryHeader), text...), err
}

// inShard returns the nodes of a shard.
func (inv *inventory) inShard(shard string) []member {
	return slices.DeleteFunc(slices.Clone(inv.Nodes), func(m member) bool { return m.Shard != shard })
}

// firstNodes returns the nodes that may form a shard.
func (inv *inventory) firstNodes(shard string) []member {
	return slices.DeleteFunc(inv.inShard(shard), func(m member) bool { return m.BootstrapExpect == 0 })
}

// joinURLs returns the join addresses of a shard's nodes: all of that shard, and all of the shard default, which has
// the catalog. The list is never empty, because a node without join addresses forms a cluster of its own.
func (inv *inventory) joinURLs(shard string) (urls []string) {
	for _, m := range inv.Nodes {
		if m.Shard == shard || m.Shard == shards.Default {
			urls = append(urls, m.url())
		}
	}
	return urls
}

// apply changes the inventory as the request says. Applying a request twice gives the same result as applying it once.
func (inv *inventory) apply(r *request) error {
	if len(inv.Nodes) == 0 {
		if err := checkNewCluster(r); err != nil {
			return err
		}
		inv.Kubernetes = r.kubernetes
	}
	if err := inv.applyKubernetes(r); err != nil {
		return err
	}
	if r.shard != "" && len(r.nodes) == 0 && !inv.Kubernetes {
		return fmt.Errorf("--shard needs nodes, as in: --shard %s n4=10.0.0.4 n5=10.0.0.5 n6=10.0.0.6", r.shard)
	}
	// Decide this before the removals. If all nodes of a shard are replaced, the new ones must not form it again.
	shardExists := len(inv.inShard(r.targetShard())) > 0
	before := &inventory{Nodes: slices.Clone(inv.Nodes)}
	for _, id := range r.remove {
		if err := inv.remove(r, id); err != nil {
			return err
		}
	}
	if err := inv.checkAddresses(r); err != nil {
		return err
	}
	for _, m := range r.nodes {
		if err := inv.add(r, m, shardExists); err != nil {
			return err
		}
	}
	for _, shard := range before.shardNames() {
		inv.updateFirstNodes(before.firstNodes(shard))
	}
	inv.addHosts(r.hosts)
	return inv.check()
}

// checkNewCluster returns an error if the request is meant for a cluster that exists. Then the folder's name is
// mistyped, or the working directory is wrong, and going on would prepare a second cluster.
func checkNewCluster(r *request) error {
	changesCluster := r.add || r.renew || len(r.remove) > 0 || r.targetShard() != shards.Default
	hasNodes := len(r.nodes) > 0 || r.kubernetes
	if changesCluster || !hasNodes {
		return fmt.Errorf("there is no cluster in %s: name the folder in which it was prepared. %s. "+
			"For a new cluster, run: snipdb prepare %s n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3",
			r.dir, ifLost, quote(string(r.dir)))
	}
	return nil
}

func (inv *inventory) remove(r *request, id string) error {
	found := find(inv.Nodes, id)
	if found == nil {
		// A removed node keeps its folder, which tells a repeated request from a mistyped id.
		if checkID(id) == nil && exists(r.dir.path(id)) {
			return nil
		}
		return fmt.Errorf("--remove: there is no node %q; the cluster has %s", id, ids(inv.Nodes))
	}
	removed := *found
	if len(r.nodes) > 0 && r.shard == "" && removed.Shard != shards.Default {
		return fmt.Errorf("%s is in the shard %s: to replace it there, add --shard %[2]s", id, removed.Shard)
	}
	inv.Nodes = slices.DeleteFunc(inv.Nodes, func(m member) bool { return m.ID == id })
	return nil
}

// updateFirstNodes decides whether the nodes that could form a shard before the request still can. They can only all
// together, and one of them must never have left its machine. If the shard has run, that node has its data and keeps
// the others from forming a second one. So a mistyped address can be corrected without knowing whether it has run.
func (inv *inventory) updateFirstNodes(first []member) {
	var remaining []*member
	oneStays := false
	for _, old := range first {
		if m := find(inv.Nodes, old.ID); m != nil && m.Shard == old.Shard {
			remaining = append(remaining, m)
			m.Moved = old.Moved || m.Host != old.Host
			oneStays = oneStays || !m.Moved
		}
	}
	for _, m := range remaining {
		if oneStays && len(remaining) == len(first) {
			m.BootstrapExpect = len(first)
		} else {
			m.BootstrapExpect = 0
			m.Moved = false
		}
	}
}

// checkAddresses returns an error if the request gives nodes other addresses without removing them. That may be meant
// for another cluster, so the error names the command that moves them.
func (inv *inventory) checkAddresses(r *request) error {
	shard := r.targetShard()
	var moved []member
	var addresses, arguments []string
	for _, m := range r.nodes {
		if known := find(inv.inShard(shard), m.ID); known != nil && known.address() != m.address() {
			moved = append(moved, m)
			addresses = append(addresses, m.ID+" has the address "+known.address())
			arguments = append(arguments, m.ID+"="+quote(m.address()))
		}
	}
	if len(moved) == 0 {
		return nil
	}
	command := "snipdb prepare " + quote(string(r.dir))
	if shard != shards.Default {
		command += " --shard " + shard
	}
	command += " --add " + strings.Join(arguments, " ") + " --remove " + idList(moved)
	stays := func(old member) bool {
		m := find(moved, old.ID)
		keepsHost := m == nil || m.Host == old.Host
		return keepsHost && !old.Moved
	}
	if slices.ContainsFunc(inv.firstNodes(shard), stays) {
		return fmt.Errorf("%s. To correct or change that, run:\n  %s", strings.Join(addresses, ", "), command)
	}
	return fmt.Errorf("%s. If the shard %s has run, change that with:\n  %s\nIf it has never run, %s",
		strings.Join(addresses, ", "), shard, command, inv.howToBeginAgain(r.dir, shard))
}

// howToBeginAgain returns the advice for a shard that was prepared wrongly and has never run. It deletes nothing,
// because the CA may be in use.
func (inv *inventory) howToBeginAgain(dir folder, shard string) string {
	if shard == shards.Default {
		return "prepare the cluster in a new folder"
	}
	return fmt.Sprintf("remove all its nodes, and then prepare it again:\n  snipdb prepare %s --remove %s",
		quote(string(dir)), idList(inv.inShard(shard)))
}

func (inv *inventory) add(r *request, m member, shardExists bool) error {
	m.Shard = r.targetShard()
	known := find(inv.Nodes, m.ID)
	switch {
	case known != nil && known.Shard != m.Shard:
		return fmt.Errorf("%s is a node of the shard %s; ids must be unique across all shards", m.ID, known.Shard)
	case known != nil:
		return nil // the request is repeated
	case shardExists && !r.add:
		return fmt.Errorf("%s has a cluster whose shard %s lacks %s. To let that node join, add --add; for another "+
			"cluster, name another folder. If the shard has never run, %s",
			r.dir, m.Shard, m.ID, inv.howToBeginAgain(r.dir, m.Shard))
	case !shardExists && r.add:
		return fmt.Errorf("there is no shard %s: correct --shard, or leave out --add to form it", m.Shard)
	case !shardExists:
		m.BootstrapExpect = len(r.nodes)
	}
	if m.BootstrapExpect > node.MaxVoters {
		return fmt.Errorf("at most %d nodes can form a shard; three or five are best", node.MaxVoters)
	}
	inv.Nodes = append(inv.Nodes, m)
	return nil
}

func (inv *inventory) addHosts(hosts []string) {
	for _, host := range hosts {
		if !slices.Contains(inv.Hosts, host) {
			inv.Hosts = append(inv.Hosts, host)
		}
	}
}

// check returns an error if the nodes couldn't run together.
func (inv *inventory) check() error {
	if len(inv.inShard(shards.Default)) == 0 {
		return errors.New("--remove would leave the shard default without a node; name another one with --add")
	}
	first := inv.Nodes[0]
	users := map[string]string{} // the id of the node at each host and port
	for _, m := range inv.Nodes {
		if m.isLoopback() != first.isLoopback() {
			return fmt.Errorf("%s is at %s and %s at %s, but other machines can't reach a loopback address; "+
				"use loopback for all nodes or for none", first.ID, first.Host, m.ID, m.Host)
		}
		for _, addr := range []string{m.httpAddr(), m.raftAddr()} {
			if other, taken := users[addr]; taken {
				return fmt.Errorf("%s and %s both have %s; give nodes on one machine different ports, as in %s and %s",
					other, m.ID, addr, hostPort(m.Host, defaultPort), hostPort(m.Host, defaultPort+1))
			}
			users[addr] = m.ID
		}
	}
	return nil
}

// shardNames returns the shards that have nodes.
func (inv *inventory) shardNames() (names []string) {
	for _, m := range inv.Nodes {
		if !slices.Contains(names, m.Shard) {
			names = append(names, m.Shard)
		}
	}
	return names
}

func ids(nodes []member) string {
	var all []string
	for _, m := range nodes {
		all = append(all, m.ID)
	}
	return strings.Join(all, ", ")
}

// idList returns the ids as the value of --remove.
func idList(nodes []member) string { return strings.ReplaceAll(ids(nodes), " ", "") }
