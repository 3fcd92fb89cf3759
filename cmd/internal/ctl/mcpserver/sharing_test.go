package mcpserver_test

import (
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/ctl/mcpserver"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestFurtherOwnersAreOnlyRead(t *testing.T) {
	t.Parallel()
	all := newMemoryTest(t)
	readsTeam := func(o *mcpserver.Options) { o.ReadOwners = []wire.Owner{{Type: "agent", ID: "team"}} }
	for _, ids := range []string{wire.IDsGlobal, wire.IDsPerOwner} {
		all.subtest(ids, func(m memoryTest) {
			m.create(toolInput{"ids": ids})
			team := m.agent(ownedBy("team"))
			team.stores(toolInput{"id": "plan", "text": "The shared plan."})
			m.agent(ownedBy("ben")).stores(toolInput{"id": "bens", "text": "The secret plan."})
			ana := m.agent(ownedBy("ana"), readsTeam)
			ana.stores(toolInput{"text": "My own plan."}, "!shared", `!"owner"`)

			for _, arguments := range []toolInput{{}, {"query": "plan"}, {"owners": []string{}, "ids": []string{}}} {
				ana.must("search", arguments, "My own", `"owner":"agent/team","read_only":true`, "!secret", "!agent/ana")
			}
			ana.finds(toolInput{"owners": []string{"agent/team"}}, "The shared plan.")
			m.agent().finds(toolInput{"owner": "agent/team"}, "The shared plan.")
			ana.must("read", toolInput{"id": "plan"}, "shared")
			ana.isRefused("search", toolInput{"owner": "agent/ben"}, "can't read")
			ana.isRefused("search", toolInput{"ids": "plan"}, "call read")
			ana.isRefused("read", toolInput{"id": "bens", "owner": "agent/ben"}, "can't read")
			ana.isRefused("read", toolInput{"id": "bens"}, "no memory")

			ana.must("forget", toolInput{"ids": "plan"}, "not_found", "read-only", "!no memory")
			ana.isRefused("remember", toolInput{"text": "A newer plan.", "replaces": "plan"}, "read-only")
			ana.call("remember", toolInput{"text": "A namesake.", "id": "plan"})
			ana.isRefused("remember", toolInput{"text": "For all.", "owner": "agent/team"}, "can't change")
			ana.isRefused("forget", toolInput{"ids": "plan", "owner": "agent/team"}, "can't change")
			team.has("The shared plan.")
			ana.must("read", toolInput{"id": "plan", "owner": "agent/team"}, "shared")
			if ids == wire.IDsPerOwner {
				ana.must("read", toolInput{"id": "plan"}, "namesake")
			}
		})
	}
}

func TestASearchAndAReadTakeTheSameOwners(t *testing.T) {
	t.Parallel()
	m := newMemoryTest(t)
	ana := m.agent(ownedBy("ana"))
	ana.stores(toolInput{"id": "plan", "text": "My own plan."})
	m.agent(ownedBy("ben")).stores(toolInput{"text": "The secret plan."})

	// With --owner and no --read-owner, search and read both ignore the argument "owners".
	ana.must("search", toolInput{"owners": "me"}, "My own", "!secret", "ignored: owners")
	ana.must("read", toolInput{"id": "plan", "owners": "me"}, "My own", "ignored: owners")

	all := m.agent()
	for _, owners := range []any{"None", []string{}, []string{"agent/ana", "agent/ben"}} {
		all.must("search", toolInput{"owner": "agent/ana", "owners": owners}, "My own", "!secret", "!ignored")
		all.must("read", toolInput{"id": "plan", "owner": "agent/ana", "owners": owners}, "My own", "!ignored")
	}
	all.must("search", toolInput{"owner": "None", "owners": "agent/ana"}, "My own", "!secret")
	all.must("search", toolInput{"owner": []string{"agent/ana"}, "owners": "None"}, "My own", "!secret")
	all.isRefused("search", toolInput{"owner": "agent/ana", "owners": "agent/ben"}, "not both")
	all.isRefused("read", toolInput{"id": "plan", "owner": "agent/ana", "owners": "agent/ben"}, "not both")
}
