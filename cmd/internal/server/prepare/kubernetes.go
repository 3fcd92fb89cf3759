package prepare

import (
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"regexp"

	"github.com/goccy/go-yaml"

	"github.com/snipdb/snipdb/cluster/shards"
)

// These are as in deploy/kubernetes.yaml and deploy/kubernetes-shard.yaml.
const (
	replicas      = 3
	clientService = "snipdb"
	nodeService   = "snipdb-nodes"
	// forwardedURL is where `kubectl port-forward service/snipdb 8001` listens.
	forwardedURL = "https://localhost:8001"
)

// dnsLabel matches the shard names that can be part of the name of a StatefulSet.
var dnsLabel = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]*[a-z0-9])?$`)

func statefulSet(shard string) string {
	if shard == shards.Default {
		return "snipdb"
	}
	return "snipdb-" + shard
}

func secretName(shard string) string { return statefulSet(shard) + "-certs" }
func secretFile(shard string) string { return secretName(shard) + ".yaml" }

// applyKubernetes checks a request for a cluster on Kubernetes. If it forms a shard without naming the nodes, they are
// the pods of the manifest.
func (inv *inventory) applyKubernetes(r *request) error {
	shard := r.targetShard()
	switch {
	case r.kubernetes && !inv.Kubernetes:
		return fmt.Errorf("the cluster in %s doesn't run on Kubernetes, whose pods have other names and addresses; "+
			"name another folder", r.dir)
	case !inv.Kubernetes:
		return nil
	case r.backupTo != "" || r.model != "":
		return errors.New("on Kubernetes, set the backup store and the model in the ConfigMap of the manifest")
	case !dnsLabel.MatchString(shard):
		return fmt.Errorf("--shard is %q; on Kubernetes it must be lower-case letters, digits and '-'", shard)
	}
	inv.addHosts([]string{clientService, "localhost"})
	if len(r.nodes) > 0 || len(inv.inShard(shard)) > 0 {
		return nil
	}
	for i := range replicas {
		pod := fmt.Sprintf("%s-%d", statefulSet(shard), i)
		m, err := parseMember(pod + "=" + pod + "." + nodeService)
		if err != nil {
			return fmt.Errorf("--shard: %w", err)
		}
		r.nodes = append(r.nodes, m)
	}
	return nil
}

// secret returns the manifest of the Secret with the certificates and keys in the folders of a shard's nodes.
func secret(dir folder, shard string, nodes []member) ([]byte, error) {
	files := map[string]string{"ca.crt": dir.path(caFolder, "ca.crt")}
	for _, m := range nodes {
		files[m.ID+".crt"] = dir.path(m.ID, "node.crt")
		files[m.ID+".key"] = dir.path(m.ID, "node.key")
	}
	data := map[string]string{}
	for key, file := range files {
		content, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		data[key] = base64.StdEncoding.EncodeToString(content)
	}
	labels := map[string]string{"app.kubernetes.io/name": "snipdb"}
	return yaml.Marshal(yaml.MapSlice{
		{Key: "apiVersion", Value: "v1"},
		{Key: "kind", Value: "Secret"},
		{Key: "metadata", Value: map[string]any{"name": secretName(shard), "labels": labels}},
		{Key: "data", Value: data},
	})
}
