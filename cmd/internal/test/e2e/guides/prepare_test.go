package guides

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

const clusterPage = "deploy/manual/CLUSTER.md"

var backupDone = regexp.MustCompile(`"backup task done".* action=create`)

// A user who isn't root runs the commands of CLUSTER.md as they are written, with their addresses and paths. The user
// then adds a second shard, renews the certificates, and restores both shards.
func TestClusterPage(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	o := newOperator(t, 7)
	section := func(heading string) []string { return CommandsUnder(t, clusterPage, heading) }

	o.follow(section("Start a cluster"))
	o.expect("snipctl doc get notes first --consistency linearizable", "Stored on three machines.")
	const anonymous = "command curl -s --cacert prod/admin/ca.crt https://10.0.0.2:8001/v1/collections/notes/docs/first"
	o.expect(anonymous, "needs a token")
	o.expect("for i in $(seq 20); do echo text | snipctl doc put notes d$i; done") // enough to reach both shards
	firstNodes := slices.Collect(maps.Values(o.nodes))

	o.follow(section("Replace a node"))
	o.expect("snipctl members list -o json | grep -c '\"voter\": true'", "3")
	o.expect("snipctl --endpoints 10.0.0.4:8001 doc get notes second --consistency local", "Written without n3.")
	proctest.Eventually(t, "the schedule makes a backup", func() error {
		for _, node := range append(firstNodes, o.nodes["10.0.0.4"]) {
			if backupDone.MatchString(node.output()) {
				return nil
			}
		}
		return ErrNotYet
	})

	o.followSections(ShardsPage, "Add a shard")
	o.desk.eventually(o.exports+"snipctl shards -o json | grep -c '\"slots\": 128'", "2")

	const keysAndCertificates = "cat prod/*/node.key prod/*/client.key prod/ca/ca.key | cksum; cat prod/*/*.crt | cksum"
	before := strings.Split(o.desk.must(keysAndCertificates), "\n")
	o.values["in 1 2 3"] = "in 1 2 4 5 6 7" // the nodes that the cluster has by now
	o.followSections(CertificatesPage, "Renew the certificates")
	if after := strings.Split(o.desk.must(keysAndCertificates), "\n"); after[0] != before[0] || after[1] == before[1] {
		t.Errorf("the checksums of keys and certificates were %q, and are %q", before, after)
	}
	for addr, node := range o.nodes {
		proctest.Eventually(t, addr+" uses its new certificate", func() error {
			// A node looks for new files when a connection needs them.
			_, err := o.desk.run(fmt.Sprintf("curl --cacert prod/admin/ca.crt https://%s:8001/readyz", addr))
			if err == nil && !strings.Contains(node.output(), "using new certificates") {
				return ErrNotYet
			}
			return err
		})
	}

	o.followSections(ShardsPage, "Back up, restore, recover")
	for addr := range o.nodes {
		o.loseData(addr)
	}
	if output, err := o.at("10.0.0.5").run("snipdb restore --config n5/snipdb.yaml"); err == nil {
		t.Errorf("a node of shard b has restored another shard:\n%s", output)
	} else {
		WantText(t, output, "is of shard default", "is for shard b", "--cluster")
	}
	o.followSections(ShardsPage, "Restore all shards")
	// The empty nodes start first here, which is the order in which they might form a second cluster.
	for _, addr := range slices.Backward(slices.Sorted(maps.Keys(o.nodes))) {
		o.at(addr).start(o.nodes[addr].script)
	}
	o.expect("snipctl wait --nodes 6 --timeout 80s")
	o.expect("snipctl export notes - --token "+o.values["TOKEN"]+" | grep -c '\"id\"'", "22")
}

// A folder that is installed as CLUSTER.md says runs with the unit's command and user, while /etc is read-only. The
// test does what systemd would. The nodes have a name, an IPv6 address, and other ports on the same machine.
func TestAPreparedFolderFitsTheUnit(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	l := newLAN(t)
	setting := func(key string) string { return unitSetting(t, key) }
	first, second := l.at("10.0.0.1"), l.at("10.0.0.2")
	for _, m := range []*machine{l.desk, second} {
		m.as("root").must("echo 10.0.0.1 db1 >>/etc/hosts")
	}
	first.as("root").must("echo 127.0.1.1 db1 >>/etc/hosts") // as on Debian
	l.desk.must(`snipdb prepare prod n1=db1 n2=fd00::2 'n3=[fd00::2]:8002'
		scp -r prod/n1 10.0.0.1:; scp -r prod/n2 10.0.0.2:; scp -r prod/n3 10.0.0.2:`)

	first.must("mkdir n1/data") // as if the node had run from its folder
	data := "/var/lib/" + setting("StateDirectory")
	install := strings.TrimPrefix(CommandsUnder(t, clusterPage, "Run as a service")[0], "sudo ")
	first.as("root").must(fmt.Sprintf("install -d /etc/snipdb; install -d -o %s -m %s %s\n%s\n%s",
		setting("User"), setting("StateDirectoryMode"), data, install, "mount -o remount,bind,ro /etc"))
	first.as(setting("User")).start("cd /; exec " + setting("ExecStart"))
	second.start("cd /; exec snipdb serve --config ~/n2/snipdb.yaml")
	second.start("mv n3 'other name'; cd 'other name'; exec snipdb serve --config snipdb.yaml")

	l.desk.must("mv prod/admin mine; cd /; snipctl --config ~/mine/snipctl.yaml wait --nodes 3 --timeout 80s")
	first.as("root").must("test -d " + data + "/state")
	second.must("test -d n2/data/state -a -d 'other name/data/state'")
	if _, err := first.run("cat /etc/snipdb/node.key"); err == nil {
		t.Error("another user can read the service's key")
	}
}

// kubernetesObject has the fields of a ConfigMap, Secret or StatefulSet that decide how a pod's node starts.
type kubernetesObject struct {
	Kind     string
	Metadata struct{ Name string }
	Data     map[string]string
	Spec     struct {
		ServiceName string `yaml:"serviceName"`
		Replicas    int
		Template    struct{ Spec podSpec }
	}
}

type podSpec struct {
	Containers []struct {
		Args   []string
		Env    []struct{ Name, Value string }
		Mounts []struct {
			Name    string
			Path    string `yaml:"mountPath"`
			SubPath string `yaml:"subPath"`
		} `yaml:"volumeMounts"`
	}
	Volumes []struct {
		Name      string
		ConfigMap struct{ Name string } `yaml:"configMap"`
		Secret    struct {
			Name  string `yaml:"secretName"`
			Items []struct{ Key, Path string }
		}
	}
}

// kubelet starts the pods of manifests as processes, each on a machine of its own.
type kubelet struct {
	*lan
	objects map[string]kubernetesObject // by kind and name
	hosts   string                      // the pods' names, as lines of /etc/hosts
	pods    int
}

func (k *kubelet) apply(file string) {
	k.t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		k.t.Fatal(err)
	}
	for decoder := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var object kubernetesObject
		if err := decoder.Decode(&object); errors.Is(err, io.EOF) {
			return
		} else if err != nil {
			k.t.Fatalf("%s: %v", file, err)
		}
		k.objects[object.Kind+"/"+object.Metadata.Name] = object
		for i := range object.Spec.Replicas {
			k.startPod(fmt.Sprintf("%s-%d", object.Metadata.Name, i), object)
		}
	}
}

func (k *kubelet) startPod(name string, set kubernetesObject) {
	k.t.Helper()
	k.pods++
	m := k.at(fmt.Sprint("10.0.0.", k.pods))
	k.hosts += fmt.Sprintf("%s %s.%s\n", m.addr, name, set.Spec.ServiceName)
	for _, other := range k.machines {
		other.as("root").must(fmt.Sprintf("echo '127.0.0.1 localhost\n10.0.0.1 snipdb\n%s' >/etc/hosts", k.hosts))
	}
	container := set.Spec.Template.Spec.Containers[0]
	for path, content := range k.mountedFiles(set.Spec.Template.Spec) {
		file := m.hostPath("etc", strings.TrimPrefix(path, "/etc/"))
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o750), os.WriteFile(file, content, 0o440)); err != nil {
			k.t.Fatal(err)
		}
	}
	m.as("root").must("chgrp -R snipdb /etc/snipdb; install -d -o snipdb /var/lib/snipdb") // as fsGroup does
	script := ""
	for _, variable := range container.Env {
		value := strings.ReplaceAll(variable.Value, "$(SNIPDB_NODE_ID)", name)
		if value == "" { // it comes from the pod's name
			value = name
		}
		script += fmt.Sprintf("export %s=%s\n", variable.Name, value)
	}
	m.as("snipdb").start(script + "exec snipdb " + strings.Join(container.Args, " "))
}

// mountedFiles returns the files that a pod gets from ConfigMaps and Secrets, by path.
func (k *kubelet) mountedFiles(pod podSpec) map[string][]byte {
	k.t.Helper()
	files := map[string][]byte{}
	for _, mount := range pod.Containers[0].Mounts {
		for _, volume := range pod.Volumes {
			if volume.Name != mount.Name {
				continue
			}
			if name := volume.ConfigMap.Name; name != "" {
				files[mount.Path] = []byte(k.objects["ConfigMap/"+name].Data[mount.SubPath])
			}
			for _, item := range volume.Secret.Items {
				content, err := base64.StdEncoding.DecodeString(k.objects["Secret/"+volume.Secret.Name].Data[item.Key])
				if err != nil || len(content) == 0 {
					k.t.Fatalf("the Secret %s has no %s: %v", volume.Secret.Name, item.Key, err)
				}
				files[filepath.Join(mount.Path, item.Path)] = content
			}
		}
	}
	return files
}

// With the commands of KUBERNETES.md, nodes start from the Secrets and the manifests, and form two shards.
func TestTheSecretsFitTheManifests(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	k := &kubelet{lan: newLAN(t), objects: map[string]kubernetesObject{}}
	for _, command := range CommandsUnder(t, "deploy/manual/reference/KUBERNETES.md", "Start a cluster") {
		switch files, applies := strings.CutPrefix(command, "kubectl apply -f "); {
		case applies:
			for file := range strings.SplitSeq(files, " -f ") {
				if strings.HasPrefix(file, "deploy/") {
					k.apply(filepath.Join(RepositoryRoot, file))
				} else {
					k.apply(k.desk.hostPath("home", file))
				}
			}
		case strings.HasPrefix(command, "kubectl "): // `make test-host` runs the other commands of kubectl
		case strings.HasPrefix(command, "snipctl "):
			// On the machine of a pod, localhost is what port-forward would connect to.
			k.at("10.0.0.1").eventually("cd ../"+k.desk.addr+"; "+command, "leader")
		default:
			k.desk.must(command)
		}
	}
	k.desk.must("snipctl --config k8s/admin/snipctl.yaml --endpoints snipdb:8001 wait --nodes 6 --timeout 80s")
}
