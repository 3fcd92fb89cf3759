package rank

import (
	"github.com/snipdb/snipdb/storage/search/text"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Corrections returns the corrections of a query's unknown words. A word without a candidate has none.
func Corrections(unknown []text.UnknownWord) (list []snippet.Correction) {
	for i := range unknown {
		if to := unknown[i].Correction(); to != "" {
			list = append(list, snippet.Correction{From: unknown[i].Word, To: to})
		}
	}
	return list
}

// correct corrects the words of the query that no shard has, given the counts of all shards. It returns the counts for
// the corrected query, which takes another round: a shard may have other forms of a word that only another shard has
// proposed.
func (c *coordinator) correct(counts []*Counts) ([]*Counts, error) {
	var unknown []text.UnknownWord
	first := true
	for _, n := range counts {
		switch {
		case n.Text == nil: // the shard doesn't have the collection
		case first:
			unknown = n.Unknown
			first = false
		default:
			unknown = text.UnknownToBoth(unknown, n.Unknown)
		}
	}
	c.corrections = Corrections(unknown)
	if len(c.corrections) == 0 {
		return counts, nil
	}
	return c.countAll(text.Correct(c.q.Text, unknown))
}

// countAll returns the counts of each shard.
func (c *coordinator) countAll(corrected string) ([]*Counts, error) {
	counts := make([]*Counts, len(c.shards))
	err := c.scatter(func(i int, shard Shard) (err error) {
		counts[i], err = shard.Count(c.ctx, corrected)
		return err
	})
	return counts, err
}
