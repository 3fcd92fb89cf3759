// Package rank orders the hits of a search. It gets scores from a [Source], which is one database or several shards
// ([ScatterGather]), and every node computes the same order from them. It reads no words itself: package language
// finds the speakers and dates of a query, and the [Traits] of a snippet.
//
// # The formula
//
// A search by text ranks by BM25, and a search by vector ranks by similarity. A hybrid search has both sides. It takes
// the best 100 hits of each side, and goes through the steps below. After each step, the scores are divided by the
// highest score.
//
// Fusion (rank.go). In the relative fusion, each side divides a total score of 1 among its hits. The more a side's best
// hit stands out, the more weight ("trust") that side gets:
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
// If the server has embedded the query, the vector leaves out the names of speakers. Snippets that aren't turns of a
// conversation then get their scores from a second fusion, which uses the vector of the whole query (speakers.go). In
// such a search, the other forms of a query word count as much as the word itself.
//
// Context (context.go). The best 20 hits pass on a part of their scores to the two snippets before and after them:
//
//	score += 0.2 · score of each such neighbour; 0.4 for the one just before a turn of the named speaker
//
// In the documents of these 20 hits, the score of the first snippet below a heading is then doubled if the
// query names the heading.
//
// Facts (facts.go), if the search has both vectors and names one speaker. A fact is a snippet that isn't a turn. The
// best fact that names the speaker moves ahead if it beats every hit before it. Other speakers' turns don't count,
// except for statements (see Speaker below). To beat a hit, the fact's cosine with the vector without names must exceed
// 0.4 times the hit's cosine, both measured from the baseline of unrelated texts. If the hit is at least as relevant as
// the fact, the hit must also be weak by that vector and not a good match overall. A question about an event skips this
// step.
//
// Time (time.go), if the search has recency or around, or the query has a date (understand.go). A snippet
// that names the query's date counts as created on that date. The exception is a snippet that shares only the
// date with the query, when the best hit is a good match. closeness, from 0 to 1, is how near a hit comes to
// the best scores by text and by vector:
//
//	boost  = (1 + 2·decay(age)) · (1 + 9·decay(time outside the period)), where decay halves with each half-life
//	score += (boost / lowest boost − 1) · (max(score, closeness) + 0.02 for a date in the query)
//
// If the search has the user's time, the period gets sharp edges: three quarters of its decay have a half-life of one
// hour. If the query then has at most one content word besides speakers and dates, 0.5 is added in place of 0.02.
// The same holds for a query with a date whose hits outside the period are all weak.
//
// If the query's date may be an aside (Understanding.SparesOrdinary), the hits that are neither turns nor remembered
// facts are ordered among themselves with 0.02, and with 0.5 in place of 9 unless they have every word of the topic.
// Their scores are then scaled so that the best of them has its full boost. A hybrid search skips this if all hits
// outside the period are unrelated.
//
// Speaker (speakers.go), if the query names exactly one speaker:
//
//	score ·= 1/8 for the turns of others
//
// Another person's statement is demoted less if it is one of the two best-matching turns, not counting the named
// speaker's weak turns (statements.go). Such a statement stays above weak hits of lower relevance. It keeps its full
// score if it addresses or names the speaker, and scored twice as high as any of the speaker's turns before the steps
// Context and Time.
//
// The steps Time and Speaker also apply to a search by text, and Time applies to a search by vector. The fusions rrf
// and dbsf keep their published formulas, and skip Context and Facts. Before Time and Speaker, scores that don't come
// from the relative fusion are squared, so that they fall about as steeply as that fusion's scores.
//
// Length (length.go), with Understand and the relative fusion, for a snippet that is one turn of a conversation:
//
//	score ·= 100 / its number of words, but at least 1/4 and at most 1
//
// A search by text applies Context, without headings, and Length before Time, and only to turns (turns.go).
//
// Finally, if the search asks for these steps, the ranking drops hits below the minimum relevance, keeps one hit per
// document, and reorders by maximal marginal relevance. If too few hits are left, another round follows with ten times
// as many hits of each side (ranking.go).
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
//	statements.go   statements by other speakers, which are demoted less
//	length.go       demoting long turns
//	turns.go        neighbours and long turns in a search by text
//	explain.go      the record of these steps for Search.Explain; a step changes a score only through it
//	relevance.go    relevance, and the limit on it
//	distributed.go  the coordinator of several shards, which is a Source; typos.go corrects its query
package rank
