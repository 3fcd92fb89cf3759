package crashmatrix

import "github.com/snipdb/snipdb/cmd/internal/test/proctest"

// largeWrite is a write of a document that is larger than a log entry, during which a node dies. The document has an
// older version, and an owner with a quota.
type largeWrite struct {
	leaderDies bool // otherwise a follower
	// routerDies sends the request to the node that dies. Otherwise it goes to a follower that lives.
	routerDies  bool
	upload      bool
	beyondQuota bool
}

var (
	leaderStages   = largeWrite{leaderDies: true}.drive("leader")
	followerStages = largeWrite{}.drive("follower")
	leaderRoutes   = largeWrite{leaderDies: true, routerDies: true}.drive("leader-routes")
	followerRoutes = largeWrite{routerDies: true}.drive("follower-routes")

	leaderStagesUpload   = largeWrite{leaderDies: true, upload: true}.drive("leader-upload")
	followerRoutesUpload = largeWrite{routerDies: true, upload: true}.drive("follower-routes-upload")

	leaderStagesBeyondQuota   = largeWrite{leaderDies: true, beyondQuota: true}.drive("leader-beyond-quota")
	followerRoutesBeyondQuota = largeWrite{routerDies: true, beyondQuota: true}.drive("follower-routes-beyond-quota")
)

func (w largeWrite) drive(name string) drive {
	return drive{name: name, nodes: 3, args: wholeLog, kill: w.kill}
}

// kill begins the write. When the node is back, the document is read at all nodes, and the write repeated.
func (w largeWrite) kill(c *crash) *proctest.Node {
	n := c.Leader()
	followers := c.Others(n)
	if !w.leaderDies {
		n = followers[1]
	}
	router := followers[0]
	if w.routerDies {
		router = n
	}
	arm := func() { c.arm(n, c.result.point, c.result.hit) }
	c.resume = c.load.Large().Interrupt(router, w.upload, w.beyondQuota, arm)
	return c.fall(n, c.result.point)
}
