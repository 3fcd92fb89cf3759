package shards

import (
	"context"

	"github.com/snipdb/snipdb/cluster/contract"
)

// maxExpiryCommands bounds the commands of one call of deleteExpired.
const maxExpiryCommands = 20

// deleteExpired deletes this shard's expired documents, because one of them may be why a step of a migration was
// refused. The leader deletes them anyway, but only every few seconds, and each step would wait for that.
func (mg *migrator) deleteExpired(ctx context.Context) error {
	for range maxExpiryCommands {
		// The refusal has raised latestMs to the time by which the step was judged, and the deletion is dated no
		// earlier (R4). But another shard's wrong clock may have raised it further.
		deletion, err := mg.o.State.Expired(ctx, min(mg.client.latestMs(), mg.now().Add(ClockSkew).UnixMilli()))
		if err != nil || deletion == nil {
			return err
		}
		r, err := mg.client.proposeTo(ctx, mg.o.Name, contract.Write{Authenticated: true}, deletion)
		if err != nil || !r.GetOutcome().Applied() { // a document may be locked: the next conflict leads here again
			return err
		}
	}
	return nil
}
