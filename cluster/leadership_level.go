package cluster

import (
	"context"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/fsm/command"
)

// raiseLevel raises the format level to the highest one that all members support. The leader must have applied an
// entry of its term, or its list of members may be outdated.
func (l *leadership) raiseLevel(ctx context.Context) {
	now, highest := l.state.Level()
	if now >= highest {
		return
	}
	level, _ := l.roster.knownLevel(ctx, l.replica.servers())
	if level <= now {
		return
	}
	_, err := l.proposals.system(ctx, "raise the format level", l.roster.setLevel(level))
	if err == nil {
		l.log.Info("all members know the next format level: older releases can't join any more",
			"level", level, "before", now)
	}
}

// RaiseLevel raises the format level to at least level, without waiting for the leader to do so. If a member
// doesn't support that level, the error names the member.
func (g *Group) RaiseLevel(ctx context.Context, level uint32) error {
	if now, _ := g.state.Level(); now >= level {
		return nil
	}
	if known, why := g.roster.knownLevel(ctx, g.replica.servers()); known < level {
		return why
	}
	r, err := g.Propose(ctx, g.roster.setLevel(level))
	if err != nil {
		return err
	}
	g.log.Info("the format level was raised: older releases can't join any more", "level", level)
	return g.state.WaitApplied(ctx, r.GetIndex())
}

func (r *roster) setLevel(level uint32) *command.Command {
	raise := &command.SetLevel{Level: level, Release: r.self.Version}
	return &command.Command{Op: &command.Command_SetLevel{SetLevel: raise}}
}

// knownLevel returns the highest format level that all members support. why names the member that keeps the level
// from being higher. An unreachable member may come back with an older release, so the level is 0 until all respond.
func (r *roster) knownLevel(ctx context.Context, members []raft.Server) (level uint32, why error) {
	progress := r.progress(ctx, members)
	_, level = r.state.Level()
	for _, m := range members {
		p, answers := progress[m.ID]
		if !answers {
			return 0, refused("node %s doesn't answer, and may have an older release: start it, or remove it", m.ID)
		}
		if p.Level < level {
			row, _ := r.row(string(m.ID))
			level = p.Level
			why = refused("node %s runs snipdb %s, which knows format levels up to %d: install %s",
				m.ID, row.Version, p.Level, r.self.Version)
		}
	}
	return level, why
}
