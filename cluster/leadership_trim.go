package cluster

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/admission"
)

const (
	// The stored results may take the smallest voter's disk divided by diskPerResults. While a voter's disk is low,
	// they may take at most the mark divided by markPerResults.
	diskPerResults = 10
	markPerResults = 8
	// trimWarningInterval is the shortest time between two log lines about trimming.
	trimWarningInterval = time.Hour
)

// diskBytes returns the size of the data disk, or 0 if it is unknown.
func diskBytes(o admission.Options) uint64 {
	if o.DiskFree == nil {
		return 0
	}
	_, total, err := o.DiskFree()
	if err != nil {
		return 0
	}
	return total
}

// resultLimit returns how many bytes the stored results may take, given this node's disk and the responses of the other
// voters. It returns 0 if the size of no disk is known.
func resultLimit(o admission.Options, isLow bool, voters map[raft.ServerID]progressResponse) uint64 {
	smallest := diskBytes(o)
	for _, p := range voters {
		isLow = isLow || p.DiskLow
		if smallest == 0 || p.DiskBytes != 0 && p.DiskBytes < smallest {
			smallest = p.DiskBytes
		}
	}
	limit := smallest / diskPerResults
	if isLow {
		limit = min(limit, o.Mark(smallest)/markPerResults)
	}
	return limit
}

// setResultLimit wakes trimResults with a limit, which replaces one that is still waiting. Only one goroutine may call
// it, so the channel has room.
func (l *leadership) setResultLimit(limit uint64) {
	l.takeResultLimit()
	l.resultLimits <- limit
}

// takeResultLimit removes and returns the limit that is waiting, if there is one.
func (l *leadership) takeResultLimit() (limit uint64, ok bool) {
	select {
	case limit = <-l.resultLimits:
		return limit, true
	default:
		return 0, false
	}
}

// trimResults keeps the stored results from crowding a voter's disk, until the context ends. It works after each check
// of the voters' disks, so it needs no timer, and tries again after a failure. Its commands bypass the gate, because
// they free space.
func (l *leadership) trimResults(ctx context.Context) {
	if l.resultsToTrim == nil {
		return
	}
	l.takeResultLimit() // one from an earlier term may be for a disk that is no longer low
	var limit uint64
	var warned, complained time.Time
	for more := false; ctx.Err() == nil; {
		if newer, ok := l.takeResultLimit(); ok {
			limit = newer
		} else if !more {
			select {
			case <-ctx.Done():
				return
			case limit = <-l.resultLimits:
			}
		}
		var trimmed uint32
		var err error
		trimmed, more, err = l.trimStep(ctx, limit)
		if err != nil && ctx.Err() == nil && time.Since(complained) >= trimWarningInterval {
			complained = time.Now()
			l.log.Warn("trimming the stored responses failed; it will be retried", "error", err)
		}
		l.metrics.trimmedResults.Add(float64(trimmed))
		if trimmed > 0 && time.Since(warned) >= trimWarningInterval {
			warned = time.Now()
			l.log.Warn("stored responses crowd a voter's disk: the oldest large ones lose their titles, metadata and "+
				"texts. Larger disks would keep them", "limit_bytes", limit)
		}
	}
}

// trimStep proposes at most one command, and returns how many results that has trimmed. more says that the next step is
// due at once. The error is from reading the results: a failed proposal is logged where it fails.
func (l *leadership) trimStep(ctx context.Context, limit uint64) (trimmed uint32, more bool, _ error) {
	if limit == 0 {
		return 0, false, nil
	}
	trim, more, err := l.resultsToTrim(ctx, limit)
	if err != nil {
		return 0, false, err
	}
	if trim == nil {
		return 0, more, nil
	}
	result, err := l.proposals.system(ctx, "trim stored responses", trim)
	return result.GetUpdated(), more && err == nil && result.GetOutcome().Applied(), nil
}
