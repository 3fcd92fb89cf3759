package prepare

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/snipdb/snipdb/cluster/shards"
)

// steps is a text of explanations, each followed by its commands.
type steps struct{ strings.Builder }

func (s *steps) say(format string, a ...any)     { fmt.Fprintf(s, "\n"+format+"\n", a...) }
func (s *steps) command(format string, a ...any) { fmt.Fprintf(s, "  "+format+"\n", a...) }

// instructions says what to copy where, and what to run. It follows from the request more than from what this run has
// changed, so that a run that repeats an interrupted one leaves nothing out.
func (p *plan) instructions() string {
	s := new(steps)
	fmt.Fprintf(s, "%s has the folders of %s and %s. Their certificates are valid until %s.\n",
		p.dir, ids(p.inventory.Nodes), adminFolder, p.expires.Format(time.DateOnly))
	fmt.Fprintf(s, "Keep a copy of it, away from the nodes: whoever has %s can become any node or client.\n",
		p.dir.caKey())
	for _, w := range p.warnings {
		s.say("Warning for %s: %s", ids(w.nodes), w.text)
	}
	if p.endsWithCA {
		s.say("Warning: the certificates end when their CA expires, so --renew can't extend them.\n" +
			`Before that day, follow "Replace the CA" in the manual's CERTIFICATES.md.`)
	}
	if count := len(p.inventory.inShard(p.targetShard())); len(p.nodes) > 0 && count%2 == 0 {
		s.say("The shard %s has %d nodes, which survive no more failures than %d. Learners don't count.",
			p.targetShard(), count, count-1)
	}
	if p.adoptsCA {
		s.say("The new certificates have only the nodes' addresses. If clients use other names, add them with --host.")
	}
	if p.inventory.Kubernetes {
		p.sayApply(s)
	} else {
		p.sayUpdate(s)
		p.sayStart(s)
	}
	p.sayRestartOthers(s)
	s.say("Use the cluster from this machine, or from any with a copy of %s:", p.dir.path(adminFolder))
	s.command("export SNIPCTL_CONFIG=%s", quote(absolute(p.dir.path(adminFolder, adminFile))))
	s.command("snipctl wait")
	if p.formsShard() && p.targetShard() == shards.Default {
		s.command("snipctl token create --role write")
	}
	p.sayRemove(s)
	p.sayBeginAgain(s)
	return s.String()
}

// sayRestartOthers adds the instruction for moving a node before its shard has formed: the shard's other nodes must be
// restarted too. The instruction begins with "if", because this command can't know whether the shard has formed.
func (p *plan) sayRestartOthers(s *steps) {
	if p.movesFirstNode() {
		s.say("If the shard %s hasn't formed yet, also start or restart its other nodes, with their new folders.",
			p.targetShard())
	}
}

// sayBeginAgain adds the instruction for removing a node that its shard needs in order to form: if the nodes have never
// run, the user must set the shard up again. Only the run that removes the node prints this.
func (p *plan) sayBeginAgain(s *steps) {
	before := &inventory{Nodes: p.previous}
	for _, shard := range p.inventory.shardNames() {
		if len(before.firstNodes(shard)) > 0 && len(p.inventory.firstNodes(shard)) == 0 {
			s.say("These steps are for nodes that have run together. Before their first start, %s",
				p.inventory.howToBeginAgain(p.dir, shard))
		}
	}
}

// movesFirstNode reports whether the request moves a node that may still form its shard.
func (p *plan) movesFirstNode() bool {
	isMoved := func(m member) bool { return slices.Contains(p.remove, m.ID) }
	return slices.ContainsFunc(p.inventory.firstNodes(p.targetShard()), isMoved)
}

// sayRemove is about the nodes that leave. If they are all that a shard has, its data must move to the others first.
func (p *plan) sayRemove(s *steps) {
	var emptied []string
	for _, id := range p.remove {
		if find(p.inventory.Nodes, id) != nil {
			continue // the node has moved, and stays in the cluster
		}
		removed := find(p.previous, id) // nil if the request is repeated
		isLastOfShard := removed != nil && len(p.inventory.inShard(removed.Shard)) == 0
		if !isLastOfShard {
			s.command("snipctl members remove %s    # then stop it, and delete %s", id, p.dir.path(id))
		} else if !slices.Contains(emptied, removed.Shard) {
			emptied = append(emptied, removed.Shard)
		}
	}
	for _, shard := range emptied {
		s.say("No node is left for the shard %s. If it has never run, you can prepare it again. "+
			"Otherwise, stop its nodes only when it is drained:", shard)
		s.command("snipctl shards drain %s    # unless you have done that", shard)
		s.command("snipctl shards --watch")
	}
}

func (p *plan) formsShard() bool { return len(p.nodes) > 0 && !p.add }

// sayUpdate is about the nodes that the request doesn't name, which are running.
func (p *plan) sayUpdate(s *steps) {
	others := slices.DeleteFunc(slices.Clone(p.inventory.Nodes), func(m member) bool {
		unaffected := p.formsShard() && !p.changed[p.dir.path(m.ID)]
		return find(p.nodes, m.ID) != nil || unaffected
	})
	if len(others) == 0 {
		return
	}
	if !others[0].isLoopback() {
		s.say("Copy these folders over their earlier copies, and under systemd install the files again:")
		p.sayCopy(s, others)
	}
	s.say("A running node uses a new certificate within seconds, and new settings at its next start.")
}

// sayStart is about the nodes that the request names.
func (p *plan) sayStart(s *steps) {
	if len(p.nodes) == 0 {
		return
	}
	when := ""
	onlyJoin := p.add && !p.movesFirstNode()
	if onlyJoin || p.targetShard() != shards.Default {
		when = ", while the cluster runs"
	}
	if p.nodes[0].isLoopback() {
		s.say("Start each new node in a terminal of its own%s:", when)
		for _, m := range p.nodes {
			s.command("snipdb serve --config %s", quote(p.dir.path(m.ID, nodeFile)))
		}
		return
	}
	s.say("Copy each new node's folder to its machine:")
	p.sayCopy(s, p.nodes)
	s.say("Start it there%s:", when)
	for _, m := range p.nodes {
		s.command("snipdb serve --config %s/%s    # on %s", m.ID, nodeFile, m.Host)
	}
	s.say("Or, where the package is installed, run it as a service. For %s:", p.nodes[0].ID)
	s.command("sudo install -o snipdb -m 600 %s/*.* /etc/snipdb", p.nodes[0].ID)
	s.command("sudo systemctl enable --now snipdb")
}

func (p *plan) sayCopy(s *steps, nodes []member) {
	for _, m := range nodes {
		host := m.Host
		if strings.Contains(host, ":") {
			host = "[" + host + "]"
		}
		s.command("scp -r %s %s", quote(p.dir.path(m.ID)), quote(host+":"))
	}
}

func (p *plan) sayApply(s *steps) {
	s.say("Apply the Secrets. Running nodes use new certificates once Kubernetes has updated their volumes:")
	for _, shard := range p.inventory.shardNames() {
		s.command("kubectl apply -f %s", quote(p.dir.path(secretFile(shard))))
	}
	if p.formsShard() && p.targetShard() == shards.Default {
		s.say("Write the name of your image into the manifest, and start the nodes:")
		s.command("kubectl apply -f deploy/kubernetes.yaml")
	} else if p.formsShard() {
		s.say("Write the name of your image and of the shard, %s, into the manifest, and start the nodes:", p.shard)
		s.command("kubectl apply -f deploy/kubernetes-shard.yaml")
	}
	s.say("Connect this machine to them:")
	s.command("kubectl port-forward service/%s %d &", clientService, defaultPort)
}

var plainWord = regexp.MustCompile(`^[\w./:@+,-]+$`)

// quote returns a text as one word of a shell command.
func quote(text string) string {
	if plainWord.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

// absolute returns a path that stays right in another working directory, if it can.
func absolute(path string) string {
	if full, err := filepath.Abs(path); err == nil {
		return full
	}
	return path
}
