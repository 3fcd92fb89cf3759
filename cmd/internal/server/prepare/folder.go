package prepare

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/snipdb/snipdb/cluster/certs"
	"github.com/snipdb/snipdb/storage/atomicfile"
)

// The names in a cluster's folder. The package comment says what each is for.
const (
	caFolder      = "ca"
	adminFolder   = "admin"
	inventoryFile = "nodes.yaml"
	sharedFile    = "settings.yaml"
	nodeFile      = "snipdb.yaml"
	adminFile     = "snipctl.yaml"
)

// adminName is the name of the client certificate that nodes accept as the administrator's.
const adminName = "admin"

// ifLost is the advice for a user who can't find the cluster's folder, or its CA.
const ifLost = `If it is lost, follow "If prod is lost" in the manual's CERTIFICATES.md`

// ownFile returns the name of the file with the user's settings for one node.
func ownFile(id string) string { return "settings-" + id + ".yaml" }

// folder is the path of a cluster's folder.
type folder string

func (f folder) path(names ...string) string {
	return filepath.Join(string(f), filepath.Join(names...))
}
func (f folder) caKey() string { return f.path(caFolder, "ca.key") }

// plan is a checked request, with the texts that it will write.
type plan struct {
	*request
	inventory *inventory
	previous  []member      // the nodes before the request
	shared    *userSettings // nil on Kubernetes
	// adoptsCA is true if a new folder has a CA already, such as that of a cluster that was set up by hand.
	adoptsCA bool
	// settings has the text of each generated settings file, by its path.
	settings map[string][]byte
	// changed has the folders in which this run has written a file.
	changed map[string]bool
	// expires is when the first of the certificates expires.
	expires time.Time
	// endsWithCA is true if a certificate is valid only until its CA expires.
	endsWithCA bool
	warnings   []warning
}

func run(r *request, output io.Writer) error {
	if !exists(string(r.dir)) {
		// A wrong request must not leave a folder behind.
		if _, err := newPlan(r); err != nil {
			return err
		}
		if err := os.MkdirAll(string(r.dir), 0o700); err != nil {
			return err
		}
	}
	lock, err := lockFolder(r.dir)
	if err != nil {
		return err
	}
	defer lock.Close()
	p, err := newPlan(r)
	if err != nil {
		return err
	}
	if err := p.write(); err != nil {
		return err
	}
	_, err = io.WriteString(output, p.instructions())
	return err
}

// lockFolder keeps other runs out until the file is closed. Two runs could otherwise both make a key for one node.
func lockFolder(dir folder) (*os.File, error) {
	file, err := os.Open(string(dir))
	if err != nil {
		return nil, err
	}
	// Other errors are ignored, because some network file systems can't lock a directory.
	if err := unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB); errors.Is(err, unix.EWOULDBLOCK) {
		_ = file.Close()
		return nil, fmt.Errorf("another snipdb prepare is writing to %s; run the command again when it has ended", dir)
	}
	return file, nil
}

// newPlan checks a request against the folder, without changing anything.
func newPlan(r *request) (*plan, error) {
	inv, err := readInventory(r.dir)
	if err != nil {
		return nil, err
	}
	previous := slices.Clone(inv.Nodes)
	isNew := len(previous) == 0
	if err := inv.apply(r); err != nil {
		return nil, err
	}
	if isNew {
		if err := checkUnused(r.dir); err != nil {
			return nil, err
		}
	}
	// A cluster's CA is made only once: its nodes wouldn't trust another one.
	if !isNew || exists(r.dir.path(caFolder)) {
		if err := checkCA(r.dir); err != nil {
			return nil, err
		}
	}
	p := &plan{
		request:   r,
		inventory: inv,
		previous:  previous,
		adoptsCA:  isNew && exists(r.dir.path(caFolder)),
		settings:  map[string][]byte{},
		changed:   map[string]bool{},
	}
	if err := p.planAdminSettings(); err != nil {
		return nil, err
	}
	if inv.Kubernetes { // the nodes' settings are in the manifest
		return p, nil
	}
	return p, p.planNodeSettings()
}

// checkUnused returns an error if the folder of a new cluster has anything but the user's settings, a CA, or what an
// interrupted run has left. It may be a folder for something else, or that of a cluster whose inventory is lost.
func checkUnused(dir folder) error {
	entries, err := os.ReadDir(string(dir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, entry := range entries {
		name := strings.TrimSuffix(entry.Name(), ".tmp")
		isOwnFile, _ := filepath.Match(ownFile("*"), name)
		if !isOwnFile && !slices.Contains([]string{caFolder, sharedFile, inventoryFile, "lost+found"}, name) {
			return fmt.Errorf("%s has %s, and no %s that lists a cluster's nodes; for a new cluster, name a new folder",
				dir, entry.Name(), inventoryFile)
		}
	}
	return nil
}

func checkCA(dir folder) error {
	for _, file := range []string{dir.caKey(), dir.path(caFolder, "ca.crt")} {
		if _, err := os.Stat(file); err != nil {
			return fmt.Errorf("%w; put that file of the cluster's CA back, and repeat the command. %s", err, ifLost)
		}
	}
	return nil
}

func (p *plan) planAdminSettings() (err error) {
	file := p.dir.path(adminFolder, adminFile)
	if err := checkUnedited(file, "set your changes as SNIPCTL_ variables or in a copy"); err != nil {
		return err
	}
	p.settings[file], err = adminSettings(p.inventory)
	return err
}

func (p *plan) planNodeSettings() (err error) {
	if p.shared, err = readSharedSettings(p.request); err != nil {
		return err
	}
	for _, m := range p.inventory.Nodes {
		own, err := readUserSettings(p.dir.path(ownFile(m.ID)))
		if err != nil {
			return err
		}
		file := p.dir.path(m.ID, nodeFile)
		if err := checkUnedited(file, "move your changes to "+p.shared.file+" or "+own.file); err != nil {
			return err
		}
		if p.settings[file], err = nodeSettings(p.inventory, m, p.shared, own); err != nil {
			return err
		}
		if err := p.compareSettings(m, file); err != nil {
			return err
		}
	}
	return nil
}

func (p *plan) write() error {
	if err := p.writeSources(); err != nil {
		return err
	}
	for _, m := range p.inventory.Nodes {
		if err := p.writeNode(m); err != nil {
			return err
		}
	}
	if err := p.writeAdmin(); err != nil {
		return err
	}
	if p.inventory.Kubernetes {
		return p.writeSecrets()
	}
	return nil
}

// writeSources writes the inventory last. Until it is there, a repeated run still treats the cluster as new.
func (p *plan) writeSources() error {
	if !exists(p.dir.path(caFolder)) {
		if err := createCA(p.dir); err != nil {
			return err
		}
	}
	if p.shared != nil {
		if err := p.writeFile(p.shared.file, p.shared.text, 0o600); err != nil {
			return err
		}
	}
	text, err := p.inventory.encode()
	if err != nil {
		return err
	}
	return p.writeFile(p.dir.path(inventoryFile), text, 0o600)
}

// createCA makes the CA's folder under another name and renames it, so that it has both files or doesn't exist.
func createCA(dir folder) error {
	temporary := dir.path(caFolder + ".tmp")
	// A CA that an interrupted run left behind has signed no certificate, so it is safe to delete.
	if err := os.RemoveAll(temporary); err != nil {
		return err
	}
	if err := os.Mkdir(temporary, 0o700); err != nil {
		return err
	}
	if err := certs.CreateCA(temporary, filepath.Join(temporary, "ca.key"), certs.CALifetime); err != nil {
		return err
	}
	if err := os.Rename(temporary, dir.path(caFolder)); err != nil {
		return err
	}
	return atomicfile.SyncDir(string(dir))
}

func (p *plan) writeNode(m member) error {
	dir := p.dir.path(m.ID)
	hosts := []string{m.Host}
	for _, host := range p.inventory.Hosts {
		if host != m.Host {
			hosts = append(hosts, host)
		}
	}
	open := func() (*certs.Files, error) { return certs.OpenNode(dir, m.ID, hosts, slog.New(slog.DiscardHandler)) }
	renew := func() (time.Time, error) { return certs.RenewNode(dir, p.dir.caKey(), m.ID, hosts, certs.LeafLifetime) }
	return p.writeFolder(dir, nodeFile, open, renew)
}

func (p *plan) writeAdmin() error {
	dir := p.dir.path(adminFolder)
	open := func() (*certs.Files, error) { return certs.OpenClient(dir) }
	renew := func() (time.Time, error) { return certs.RenewClient(dir, p.dir.caKey(), adminName, certs.LeafLifetime) }
	return p.writeFolder(dir, adminFile, open, renew)
}

// writeFolder brings the folder of a node or the administrator up to date. It issues a certificate if the request
// renews, or if open finds none that its owner could use.
func (p *plan) writeFolder(
	dir, settingsName string, open func() (*certs.Files, error), renew func() (time.Time, error),
) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	ca, err := os.ReadFile(p.dir.path(caFolder, "ca.crt"))
	if err != nil {
		return err
	}
	if err := p.writeFile(filepath.Join(dir, "ca.crt"), ca, 0o644); err != nil {
		return err
	}
	var expires time.Time
	if files, err := open(); err == nil {
		expires, _ = files.Expires() // zero for a client that has only ca.crt
	}
	if p.renew || expires.IsZero() {
		if expires, err = renew(); err != nil {
			return err
		}
		p.changed[dir] = true
	}
	if files, err := open(); err == nil {
		own, ca := files.Expires()
		p.endsWithCA = p.endsWithCA || !own.Before(ca)
	}
	if p.expires.IsZero() || expires.Before(p.expires) {
		p.expires = expires
	}
	file := filepath.Join(dir, settingsName)
	if text, planned := p.settings[file]; planned {
		return p.writeFile(file, text, 0o600)
	}
	return nil
}

func (p *plan) writeSecrets() error {
	for _, shard := range p.inventory.shardNames() {
		text, err := secret(p.dir, shard, p.inventory.inShard(shard))
		if err != nil {
			return err
		}
		if err := p.writeFile(p.dir.path(secretFile(shard)), text, 0o600); err != nil {
			return err
		}
	}
	return nil
}

// writeFile replaces a file, unless it has that content already.
func (p *plan) writeFile(file string, content []byte, mode fs.FileMode) error {
	if present, err := os.ReadFile(file); err == nil && bytes.Equal(present, content) {
		return nil
	}
	p.changed[filepath.Dir(file)] = true
	return atomicfile.Write(file, bytes.NewReader(content), atomicfile.Options{Mode: mode})
}

// exists reports whether a path is in use. If that can't be told, it is, and the next access reports the error.
func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}
