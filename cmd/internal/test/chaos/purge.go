package chaos

import "time"

// A purge rewrites every node's files, erases its log, clears stored responses and removes tombstones. Clients must
// notice nothing, except that the cursors of feeds may expire.

// purge runs `snipctl purge`. Half of the time, it first runs a purge during which it kills a node. That one may fail.
func (r *Run) purge(p Planned) {
	defer r.load.AllowResets()()
	if p.Pick%2 == 0 {
		ended := make(chan error, 1)
		go func() {
			_, err := r.snipctl(r.nodes, "purge")
			ended <- err
		}()
		time.Sleep(p.Hold)
		r.crash(p, r.one(p, r.mortals()))
		r.note("a purge during which a node was killed has ended: %v", <-ended)
		r.waitWhole()
	}
	r.note("purge")
	r.checkAvailableDuring("deleted data was purged", func() {
		if _, err := r.snipctl(r.nodes, "purge"); err != nil {
			r.violate("progress", "", "%v", err)
		}
	})
}

// purge runs `snipctl purge`, which also deletes stale entries of the id index. The check of the index must pass.
func (r *shardRun) purge() {
	defer r.load.AllowResets()()
	r.command("snipctl", "purge")
	r.command("snipctl", "check", "consistency", "--deep")
}
