// Package rank orders the hits of a search. It gets scores from a [Source], which is one database or several shards
// ([ScatterGather]), and every node computes the same order from them. It reads no words itself: package language
// finds the speakers and dates of a query, and the [Traits] of a snippet.
//
// # The formula
//
// A search by text ranks by BM25, and one by vector by similarity. A hybrid search takes the best 100 hits of each
// side, and goes through these steps. After each, the scores are divided by the highest.
//
// Fusion (rank.go). Each side shares out a total of one, and is trusted as far as its best hit stands out:
//
//	score  = (1 − alpha)·trust·share of the text + alpha·trust·share of the vector
//	share  = margin² / the sum of margin² over the side's hits
//
//	text:    margin = BM25 − BM25 of the last hit
//	         trust  = 0.75 · best margin / √(upper bound of BM25 · highest IDF)
//	vector:  margin = (distance of the last hit − distance) / distance, scaled down so that the best is at most 2
//	         trust  = best margin · share of snippets with a vector · anisotropy
//	         anisotropy = 0.5 / distance of the last hit, within 1 and 2.5;
//	                      it falls to 1 as the best margin goes from 0.5 to 0.25
//
// The vector is that of the query without the names of speakers, if the server has made it. Snippets that aren't turns
// of a conversation get their scores from a second fusion, with the vector of the whole query (speakers.go). In such a
// search, the other forms of a word have its full weight.
//
// Context (context.go). The best 20 hits pass on a part of their scores to the two snippets before and after them:
//
//	score += 0.2 · score of each such neighbour; 0.4 for the one just before a turn of the named speaker
//
// In the documents of these hits, the first snippet below a heading that the query names then counts twice.
//
// Facts (facts.go), with two vectors and one speaker. The best snippet that is no turn and names the speaker passes the
// hits before it, if its cosine with the first vector is more than 0.4 of theirs, counted from the baseline. It
// passes a more relevant hit only if that is weak by this vector and no good match. A question about an event
// skips this.
//
// Time (time.go), with recency, around, or a date in the query (understand.go). A snippet that names that date counts
// as created then, unless that is all it shares with the query and the best hit is a good match. closeness is how near
// a hit comes to the best by text and by vector, from 0 to 1:
//
//	boost  = (1 + 2·decay(age)) · (1 + 9·decay(time outside the period)), where decay halves with each half-life
//	score += (boost / lowest boost − 1) · (max(score, closeness) + 0.02 for a date in the query)
//
// Speaker (speakers.go), if the query names exactly one:
//
//	score ·= 1/8 for the turns of others
//
// The exception is a statement among the two turns that match best, not counting the speaker's weak ones
// (statements.go). It ranks above weak hits of lower relevance. It keeps its full score if it addresses or names
// the speaker, and had twice the score of any turn of theirs before context and time.
//
// The last two steps also apply to a search by text, and time to one by vector. The fusions rrf and dbsf keep their
// published formulas and skip the context and the facts. Before the last two steps, scores other than those of the
// fusion above are squared, so that they fall about as steeply.
//
// Length (length.go), with Understand and the fusion above, for a snippet that is one turn of a conversation:
//
//	score ·= 100 / its words, within 1/4 and 1
//
// Then come the limit on relevance, one hit for each document, and maximal marginal relevance, as far as the search
// asks for them. If more hits are wanted than these lists have, another round with ten times as many follows
// (ranking.go).
//
// A hit's relevance isn't part of its score. It depends only on the query, that snippet and its time (relevance.go).
//
// # Files
//
//	ranking.go      Source, and Ranking.Best, which runs the steps above
//	rank.go         top-k, the fusions, and maximal marginal relevance
//	context.go      neighbours and named sections
//	time.go         the boost by time, and the extra candidates that it needs
//	understand.go   the speakers and dates of a query, and the Traits of a snippet
//	speakers.go     demoting the turns of others; the second fusion, for facts
//	facts.go        the fact about the speaker that comes before the speaker's turns
//	statements.go   the turns of others that are spared
//	length.go       demoting long turns
//	relevance.go    relevance, and the limit on it
//	distributed.go  the coordinator of several shards, which is a Source; typos.go corrects its query
package rank
