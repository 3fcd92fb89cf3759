package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/internal/poll"
	"github.com/snipdb/snipdb/cluster/status"
)

// A node with Raft state doesn't look for its cluster, so it wouldn't notice that its join
// addresses belong to another one. Its directory may come from elsewhere, or it was once started
// without --join and bootstrapped a cluster of its own. As the leader of that cluster, it would
// acknowledge writes that no other node has. So it keeps asking its join addresses for their
// cluster. It also asks the other members, because one of them may have been started with an empty
// directory and without --join, or may have been recovered or restored.
//
//   - If it is the only voter of its cluster, and all responses name another cluster, it doesn't
//     start. If it notices that later, it serves only local reads.
//   - If it is one of several voters, all join addresses name another cluster, and it has had no
//     leader since its start, it ends.
//   - Otherwise it goes on, and its log and status show the addresses of another cluster. It needs
//     a majority to acknowledge anything, so with a leader that is right.
const (
	// joinPollInterval is how often the join addresses and the members are asked for their identity.
	joinPollInterval = 2 * time.Second
	// joinPollTimeout limits one poll of all of them.
	joinPollTimeout = time.Second
	// foreignTimeoutFactor is how long one of several voters waits for a leader before it ends because
	// of its join addresses, in election timeouts.
	foreignTimeoutFactor = 3
	// logForeignEvery is how often join addresses of another cluster are logged.
	logForeignEvery = 10 * time.Second
)

// joinVerdict is the result of the last check. At most one text is set.
type joinVerdict struct {
	stops string // why this node must not serve its cluster
	notes string // what an operator should correct
}

// joinWatch asks the join addresses for their cluster. It remembers the last response of each, for
// when one doesn't answer.
type joinWatch struct {
	o         Options
	host      *Host
	log       *slog.Logger
	identity  *identity
	replica   *replica
	roster    *roster
	fencing   *fencingState
	urls      []string // without this node's own
	identify  func(ctx context.Context, url string) (status.Identity, error)
	responses map[string]status.Identity // by URL
	members   []status.Identity          // of this node's cluster, in the last check
	// strays counts the members at whose address a node of another cluster responds.
	strays atomic.Int64
}

func (g *Group) newJoinWatch() *joinWatch {
	w := &joinWatch{
		o: g.o, host: g.host, log: g.log, identity: g.identity, replica: g.replica, roster: g.roster,
		fencing:  g.fencing,
		identify: g.identify, responses: map[string]status.Identity{},
	}
	for _, url := range g.o.Join {
		// Skip this node's own address: its API may not be up yet, and its identity is known.
		url = strings.TrimRight(url, "/")
		if url != strings.TrimRight(g.roster.self.HTTPAddr, "/") {
			w.urls = append(w.urls, url)
		}
	}
	return w
}

// others returns the ids of the other members that have an API, by the URL of the API.
func (w *joinWatch) others() map[string]string {
	others := map[string]string{}
	if w.roster.isOutdated() {
		return others
	}
	for _, s := range w.replica.servers() {
		m, _ := w.roster.row(string(s.ID))
		// The state lags behind the Raft configuration, so its record of a member may still have an old address.
		current := s.Address == serverAddress(m.ID, m.RaftAddr)
		if current && m.ID != w.roster.self.ID && m.HTTPAddr != "" {
			others[strings.TrimRight(m.HTTPAddr, "/")] = m.ID
		}
	}
	return others
}

// joinView summarizes the responses of one poll. The counts are of join addresses only.
type joinView struct {
	cluster   string   // another cluster, or ""
	strangers []string // its nodes
	own       int      // number of nodes of this node's cluster
	unknown   int      // number of nodes that have not answered, or have no cluster
	strays    []string // members at whose address is another cluster
}

// onlyStrangers reports whether all responses name another cluster.
func (v joinView) onlyStrangers() bool { return v.cluster != "" && v.own == 0 }

func (v joinView) text(own string) string {
	return fmt.Sprintf("this node belongs to cluster %s, the join addresses to %s (%s): correct --join, or "+
		"empty the data directory and start the node again, so that it joins; to read its data first, start "+
		"it without --join",
		own, v.cluster, strings.Join(v.strangers, ", "))
}

// poll fetches the identity of all join addresses and members concurrently. With hurry, it stops at the first
// response from another node of this node's cluster.
func (w *joinWatch) poll(ctx context.Context, hurry bool) joinView {
	type response struct {
		url string
		id  status.Identity
		err error
	}
	own, others := w.identity.clusterID(), w.others()
	urls := slices.Clone(w.urls)
	for url := range others {
		if !slices.Contains(urls, url) {
			urls = append(urls, url)
		}
	}
	responses := make(chan response, len(urls))
	ctx, cancel := poll.WithTimeout(ctx, joinPollTimeout)
	defer cancel()
	for _, url := range urls {
		go func() {
			id, err := w.identify(ctx, url)
			responses <- response{url, id, err}
		}()
	}
	w.members = nil
	for range urls {
		a := <-responses
		if a.err != nil {
			continue
		}
		w.responses[a.url] = a.id
		if own == "" || a.id.ClusterID != own {
			continue
		}
		w.members = append(w.members, a.id)
		if hurry && a.id.NodeID != w.roster.self.ID {
			cancel()
		}
	}
	return w.view(own, others)
}

func (w *joinWatch) view(own string, others map[string]string) joinView {
	var v joinView
	for url, member := range others {
		id := w.responses[url]
		// A cluster that was recovered from this one may have the only current data, unless it has lost to this one.
		isSuccessor := contract.Lineage(id.Lineage).Replaces(own) && !w.fencing.lineage().Replaces(id.ClusterID)
		if id.NodeID == member && id.ClusterID != "" && id.ClusterID != own && !isSuccessor {
			v.strays = append(v.strays, fmt.Sprintf("%s at %s", member, url))
		}
	}
	slices.Sort(v.strays)
	for _, url := range w.urls {
		id, ok := w.responses[url]
		switch {
		case ok && id.NodeID == w.roster.self.ID && id.RaftAddr == w.roster.self.RaftAddr:
		case w.fencing.lineage().Replaces(id.ClusterID), contract.Lineage(id.Lineage).Replaces(own),
			contract.Lineage(id.Lineage).Replaces(id.ClusterID):
			// Not a foreign cluster: one of the two was recovered from the other's data, or the other has been
			// replaced. The fencing state handles that.
		case !ok || id.ClusterID == "":
			v.unknown++
		case id.ClusterID == own:
			v.own++
		default:
			v.cluster = id.ClusterID
			v.strangers = append(v.strangers, fmt.Sprintf("%s at %s", id.NodeID, url))
		}
	}
	slices.Sort(v.strangers)
	return v
}

// check returns an error if the only voter of a cluster must not become its leader.
func (w *joinWatch) check(ctx context.Context) error {
	own := w.identity.clusterID()
	if len(w.urls) == 0 || own == "" {
		return nil
	}
	if v := w.poll(ctx, true); v.onlyStrangers() && w.fencing.replaced() == nil {
		return fmt.Errorf("cluster: %s", v.text(own))
	}
	for _, m := range w.members {
		if m.NodeID == w.roster.self.ID && w.roster.isCopyOf(m.RaftAddr) {
			return fmt.Errorf("cluster: %w", w.roster.foundDuplicate(m.RaftAddr))
		}
	}
	return nil
}

func (w *joinWatch) run(ctx context.Context) {
	began, logged := time.Now(), time.Time{}
	led := false // whether this node has had a leader since its start
	for ; ; contract.Pause(ctx, w.o.tuning.joinPollInterval) {
		if ctx.Err() != nil || w.fencing.replaced() != nil {
			return
		}
		own := w.identity.clusterID()
		if !w.replica.running() || own == "" {
			continue // it is still looking for its cluster
		}
		v := w.poll(ctx, false)
		if ctx.Err() != nil || w.fencing.replaced() != nil {
			return
		}
		if id, _ := w.replica.leader(); id != "" {
			led = true
		}
		w.fencing.joinVerdict.Store(w.judge(v, own))
		w.strays.Store(int64(len(v.strays)))
		w.learnMoves(ctx)
		if v.cluster != "" && time.Since(logged) >= logForeignEvery {
			logged = time.Now()
			w.log.Error("join addresses belong to another cluster",
				"cluster", own, "other", v.cluster, "nodes", v.strangers)
		}
		if v.onlyStrangers() && v.unknown == 0 && !led && time.Since(began) > foreignTimeoutFactor*w.o.ElectionTimeout {
			w.host.o.Fatal(fmt.Errorf("cluster: %s", v.text(own)))
			return
		}
		if len(w.urls) == 0 {
			w.replica.waitIfAlone(ctx)
		}
	}
}

func (w *joinWatch) judge(v joinView, own string) *joinVerdict {
	leader, _ := w.replica.leader()
	switch {
	case v.cluster == "" && len(v.strays) > 0:
		return &joinVerdict{notes: fmt.Sprintf("%s: a member, but it belongs to another cluster now: stop it, "+
			"move its data directory away, and start it again with --join", strings.Join(v.strays, ", "))}
	case v.cluster == "":
		return &joinVerdict{}
	case v.onlyStrangers() && w.replica.isOnlyVoter():
		return &joinVerdict{stops: v.text(own)}
	case v.onlyStrangers() && leader == "":
		return &joinVerdict{notes: v.text(own)}
	}
	return &joinVerdict{notes: fmt.Sprintf("the join addresses of %s belong to another cluster, %s: "+
		"correct --join, or empty the data directories of those nodes",
		strings.Join(v.strangers, ", "), v.cluster)}
}

// learnMoves notices members with another address than the configured one.
func (w *joinWatch) learnMoves(ctx context.Context) {
	var wg sync.WaitGroup
	for _, m := range w.members {
		wg.Go(func() {
			if err := w.roster.learnAddress(ctx, m.NodeID, m.RaftAddr); err != nil {
				w.log.Debug("a member seems to have moved", "peer", m.NodeID, "address", m.RaftAddr, "error", err)
			}
		})
	}
	wg.Wait()
}
