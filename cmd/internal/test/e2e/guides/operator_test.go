package guides

import (
	"strings"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
)

// The test follows the steps in CERTIFICATES.md that replace the CA. After each step that copies files to the nodes,
// every node must accept the administrator's requests. In the end, the nodes must refuse the administrator's old
// certificate, and an application's token must still work.
func TestCertificatesPageReplacesALostAndAnOldCA(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	o := newOperator(t, 3)
	addrs := []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}
	o.follow(CommandsUnder(t, clusterPage, "Start a cluster"))
	replace := func(heading string) {
		for _, command := range CommandsUnder(t, CertificatesPage, heading) {
			o.follow([]string{command})
			if !strings.Contains(command, "scp ") {
				continue
			}
			for _, addr := range addrs {
				o.desk.eventually(o.exports+"snipctl doc get notes first --timeout 2s --endpoints "+addr+":8001", "Stored on")
			}
		}
		for _, addr := range addrs {
			o.desk.eventually("! curl --cacert prod/ca/ca.crt --cert old/admin/client.crt --key old/admin/client.key "+
				"https://"+addr+":8001/v1/collections", "")
		}
		o.expect("echo text | snipctl doc put notes second --token " + o.values["TOKEN"])
	}
	o.desk.must("mv prod old; cp ../10.0.0.1/n1/ca.crt old.crt")
	o.desk.must("mkdir prod; grep -A1 ^backup ../10.0.0.1/n1/snipdb.yaml >prod/settings.yaml")
	replace("If prod is lost")
	o.desk.must("rm -r old; cp -r prod old")
	replace("Replace the CA")
}

func TestANodeStartsAfterOfflineCommandsOfRoot(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	m := newLAN(t).desk
	const serve = "exec snipdb serve --node-id n1 --data-dir data"
	node := m.start(serve)
	m.must("snipctl wait --timeout 80s; echo kept | snipctl doc put notes a")
	m.must("snipctl backup create --to file:///mnt/backups")
	for _, script := range []string{
		"snipdb inspect --replay; snipdb inspect-log; snipdb recover",
		"mv data old; snipdb restore --from file:///mnt/backups --data-dir data --node-id n1",
	} {
		_ = node.Process.Kill()
		_ = node.Wait()
		m.as("root").must(script)
		if left := m.as("root").must("find data -user root"); left != "" {
			t.Fatalf("%s has left to root:\n%s", script, left)
		}
		node = m.start(serve)
		m.eventually("snipctl doc get notes a", "kept")
	}
}
