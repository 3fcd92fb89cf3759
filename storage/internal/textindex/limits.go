package textindex

import "time"

// Limits are the options of these names, which SetLimits changes.
type Limits struct{ CacheBytes, DeltaBytes int64 }

// SetLimits evicts what exceeds the limits, and flushes deltas in the background. The owner filters and the indexes of
// small owners keep their share of Options.CacheBytes, and vocabularies stay while searches use them.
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
