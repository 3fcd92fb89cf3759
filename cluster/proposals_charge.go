package cluster

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/cluster/internal/peers"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/failpoint"
)

// A committed entry can't be refused: a node that dies of it dies again at each restart, and so do the others. So the
// leader charges each command its cost before it proposes the entry (invariant G9). It does so when the previous entry
// is applied, because an earlier command may make a later one far more expensive.
//
// The commands of an entry share one budget of memory and work (command.Cost.FitsStep), not counting the light ones. A
// command that exceeds the budget begins an entry. If it exceeds the budget's memory, its caller first waits for the
// node's one reservation, and for room in the process.

const (
	// roomPollInterval is how often the holder of the reservation checks whether the process has room.
	roomPollInterval = 100 * time.Millisecond
	// maxDeferringOwners ends the estimates for one entry once so many owners have a command that doesn't fit.
	maxDeferringOwners = 8
	// The commands of a forwarded request get one response, and the request's size is what bounds their work. A command
	// that takes more than sharedWork, plus sharedWorkPerByte of its size, is sent again in a request of its own.
	sharedWork        = 2 * time.Millisecond
	sharedWorkPerByte = time.Microsecond
)

// EntryCosts let a leader bound what applying an entry takes. It assumes that all members have as much memory.
type EntryCosts struct {
	// Estimate returns the cost of a command that is applied next, and dated ms.
	Estimate func(ctx context.Context, c *command.Command, ms int64) (command.Cost, error)
	// MemoryLimit is the most memory that one entry may take, in bytes; 0: unknown, so none is refused.
	MemoryLimit int64
	// MakeRoom shrinks the caches, and reports whether the process can then grow by that many bytes.
	MakeRoom func(bytes int64) bool
}

// instruction says what becomes of a proposal once its cost is known.
type instruction int

const (
	joinEntry        instruction = iota
	deferToNextEntry             // it goes back to the front of its owner's queue
	reserveFirst                 // its caller gets the reservation, and queues it again
	sendAlone                    // the node that forwarded it repeats it in a request of its own
	sendAloneToWait              // like sendAlone, and that request will wait for the reservation
	refuse                       // it fails, and isn't applied
)

// verdict is an instruction with its argument.
type verdict struct {
	instruction instruction
	bytes       int64 // for reserveFirst: the memory that the proposal needs
	err         error // for refuse
}

func refusal(err error) verdict { return verdict{instruction: refuse, err: err} }

// hasCost reports whether a command may touch stored documents.
func hasCost(c *command.Command) bool {
	switch c.GetOp().(type) {
	case *command.Command_Mutation, *command.Command_Batch, *command.Command_Prepare, *command.Command_Commit,
		*command.Command_SetIdEntries, *command.Command_FenceIdEntries:
		return true
	}
	return false
}

// charge returns the proposals of a batch that make the next entry. It refuses the others, or puts them back into the
// queue. It reads the state without holding mu, because the disk may hang.
func (p *proposals) charge(ctx context.Context, batch []*proposal) []*proposal {
	if p.costs == nil || !slices.ContainsFunc(batch, func(pr *proposal) bool { return pr.command != nil }) {
		return batch
	}
	behind := p.awaitInherited(ctx)
	var entry command.Cost
	var verdicts map[*proposal]verdict // of the proposals that don't join the entry
	var deferring []fair.Owner
	for _, pr := range batch {
		var v verdict
		switch {
		case pr.command == nil:
			continue
		case behind != nil:
			v = refusal(behind)
		case len(deferring) == maxDeferringOwners || slices.Contains(deferring, pr.owner):
			v = verdict{instruction: deferToNextEntry} // an owner's commands stay in their order
		default:
			v = p.addCost(ctx, &entry, pr)
			if v.instruction == deferToNextEntry {
				deferring = append(deferring, pr.owner)
			}
		}
		if v.instruction == joinEntry {
			continue
		}
		if verdicts == nil {
			verdicts = map[*proposal]verdict{}
		}
		verdicts[pr] = v
	}
	if verdicts == nil {
		return batch
	}
	return p.withdraw(verdicts)
}

// awaitInherited waits until a new leader has applied the commands of earlier terms. Until then, its state may lack the
// data that a command touches, or the stored result of a retry.
func (p *proposals) awaitInherited(ctx context.Context) error {
	inherited := p.inherited.Load()
	if applied, _ := p.state.Applied(); applied >= inherited {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, p.o.ElectionTimeout)
	defer cancel()
	if p.state.WaitApplied(ctx, inherited) != nil {
		return errCatchingUp
	}
	return nil
}

// addCost decides what becomes of a proposal, and adds its cost to that of the entry if it joins the entry.
func (p *proposals) addCost(ctx context.Context, entry *command.Cost, pr *proposal) verdict {
	limit := failpoint.Value(failpoint.EntryMemory, p.costs.MemoryLimit)
	ceiling := limit
	if pr.divisible {
		ceiling = command.StepMemory
	}
	cost, err := p.costs.Estimate(command.WithMemoryCeiling(ctx, ceiling), pr.command, pr.ms)
	if err != nil {
		// The state machine meets the same fault, and knows how to deal with a damaged database.
		p.log.Warn("proposing a command without knowing its cost", "error", err)
		return verdict{instruction: joinEntry}
	}
	if pr.needsShare && !cost.Mandatory { // only the cost tells a retry, which stores nothing, from a new write
		if err := p.shares.check(pr.client, pr.collection); err != nil {
			return refusal(err)
		}
	}
	// The gate has admitted the command by its size, and would admit hundreds like it just above the threshold.
	if pr.needsSpace && !cost.Mandatory && cost.Stored > usualAmplification*pr.size+maxSmallBytes {
		if err := p.gate.CheckDisk(); err != nil {
			return refusal(err)
		}
	}
	pr.storedBytes = cost.Stored
	together := command.Cost{Memory: entry.Memory + cost.Memory, Work: entry.Work + cost.Work}
	reserves := limit > 0 && cost.Memory > command.StepMemory && !pr.reserved
	outweighsItsSize := cost.Work > sharedWork+sharedWorkPerByte*time.Duration(len(pr.encoded))
	switch {
	case !cost.Mandatory && limit > 0 && cost.Memory > limit:
		return refusal(tooMuchMemory(cost.Memory, limit))
	case !cost.Mandatory && pr.divisible && !cost.FitsStep():
		return refusal(&contract.CostError{Detail: "the write is too much work for one step"})
	case reserves && pr.shared:
		return verdict{instruction: sendAloneToWait}
	case reserves:
		return verdict{instruction: reserveFirst, bytes: min(cost.Memory, limit)}
	case outweighsItsSize && pr.shared:
		return verdict{instruction: sendAlone}
	case isLight(cost) && entry.Memory <= command.StepMemory:
		// A light command also joins an entry whose budget is spent. Otherwise it would wait for one entry of each busy
		// owner.
		return verdict{instruction: joinEntry}
	case *entry != command.Cost{} && !together.FitsStep():
		return verdict{instruction: deferToNextEntry}
	}
	*entry = together
	return verdict{instruction: joinEntry}
}

// isLight reports whether a whole entry of commands with this cost would fit into the budget.
func isLight(cost command.Cost) bool {
	return command.Cost{Memory: maxEntryCommands * cost.Memory, Work: maxEntryCommands * cost.Work}.FitsStep()
}

func tooMuchMemory(needed, limit int64) error {
	return &contract.CostError{Detail: fmt.Sprintf("this write would take about %d MiB or more of each node's memory "+
		"for the data that it stores, rewrites, deletes or returns, and one write may take %d MiB. Divide the batch, "+
		"or the document if it is a large one, or raise --memory-limit on all nodes", needed>>20+1, limit>>20)}
}

// withdraw removes the proposals with a verdict from those in flight, and returns the rest.
func (p *proposals) withdraw(verdicts map[*proposal]verdict) []*proposal {
	p.mu.Lock()
	defer p.mu.Unlock()
	// inFlight is empty if the disk hangs or the node stops, and the proposals have been failed meanwhile.
	for _, pr := range slices.Backward(p.inFlight) {
		switch v := verdicts[pr]; v.instruction {
		case joinEntry:
			continue
		case deferToNextEntry:
			pr.state.Store(waiting)
			p.queue.PushFront(pr.owner, pr)
			continue
		case reserveFirst:
			pr.bytesToReserve = v.bytes
		case sendAlone:
			pr.err = peers.ErrSendAlone // the other node gets its instruction as an error code
		case sendAloneToWait:
			pr.err = peers.ErrSendAloneToWait
		case refuse:
			pr.err = v.err
		}
		p.finishLocked(pr)
	}
	if p.closed {
		p.refuseQueued(contract.ErrShutdown)
	}
	p.inFlight = slices.DeleteFunc(slices.Clone(p.inFlight), func(pr *proposal) bool {
		return verdicts[pr].instruction != joinEntry
	})
	return p.inFlight
}

// reserveAndEnqueue waits for the reservation and for room in the process, and then queues a copy of a proposal that
// holds the reservation.
func (p *proposals) reserveAndEnqueue(ctx context.Context, first *proposal) (*proposal, error) {
	bytes := first.bytesToReserve
	exhausted := &contract.OverloadError{
		Reason:     contract.MemoryLow,
		RetryAfter: time.Second,
		Detail: fmt.Sprintf("this write needs about %d MiB of memory, which did not become free before its deadline; "+
			"try again, change less at once, or raise --memory-limit", bytes>>20+1),
	}
	if p.reservation.Acquire(ctx, first.owner, 1) != nil {
		return nil, exhausted
	}
	for !p.costs.MakeRoom(bytes) {
		if !contract.Pause(ctx, roomPollInterval) {
			p.reservation.Release(first.owner, 1)
			return nil, exhausted
		}
	}
	pr, err := p.prepare(first.command, first.encoded)
	if err != nil {
		p.reservation.Release(first.owner, 1)
		return nil, err
	}
	pr.ms = max(pr.ms, first.ms)
	pr.owner = first.owner
	pr.deadline = first.deadline
	pr.divisible = first.divisible
	pr.onAllowance = first.onAllowance
	pr.client = first.client
	pr.collection = first.collection
	pr.keyed = first.keyed
	pr.needsShare = first.needsShare
	pr.needsSpace = first.needsSpace
	pr.reserved = true
	return pr, p.enqueue(pr)
}
