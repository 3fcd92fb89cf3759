package textindex

import "time"

// Limits holds new values of Options.CacheBytes and Options.DeltaBytes, for SetLimits.
type Limits struct{ CacheBytes, DeltaBytes int64 }

// SetLimits changes the memory limits. It evicts excess cache entries at once, and has excess deltas flushed in the
// background. The limits for owner filters and for the indexes of small owners still follow the original
// Options.CacheBytes. Vocabularies stay in memory while searches use them.
func (w *Indexes) SetLimits(l Limits) {
	w.storeLimits(l)
	w.dropIdleVocabularies(time.Now())
	w.shrinkSignatures()
	w.wake()
}

func (w *Indexes) storeLimits(l Limits) {
	w.deltaLimit.Store(l.DeltaBytes)
	w.signatureLimit.Store(l.CacheBytes / signatureShare)
	w.vocabularyLimit.Store(l.CacheBytes / vocabularyShare)
	w.postings.setTarget(l.CacheBytes - l.CacheBytes/signatureShare)
}

// shrinkSignatures evicts random blocks of phrase signatures until the rest is within the limit.
func (w *Indexes) shrinkSignatures() {
	excess := w.signatureBytes(false) - w.signatureLimit.Load()
	w.mu.RLock()
	defer w.mu.RUnlock()
	for _, c := range w.colls {
		for _, x := range c.all() {
			x.signatures.mu.Lock()
			for at, block := range x.signatures.blocks {
				if excess <= 0 {
					break
				}
				delete(x.signatures.blocks, at)
				excess -= int64(block.Bytes())
			}
			x.signatures.mu.Unlock()
		}
	}
}
