// Package embedder embeds snippets that have no vector, with models that run in the process or speak OpenAI's
// embeddings protocol. The leader does this for each collection that has an embedder. The texts of searches are
// embedded on every node. DESIGN.md has the rules and their reasons.
//
// The entry points:
//
//   - embedders.go, options.go: Embedders, which holds a node's models, and the settings of one model.
//   - query.go: the vector for the text of a search.
//   - offer.go: vectors for clients that store them themselves.
//   - reranker.go, reranker_scale.go: the client of a rerank API.
//
// The leader's work, in the order in which a text passes through it:
//
//   - work.go: the loop that polls the state during one term.
//   - scan.go: finds the snippets without a vector.
//   - backlog.go: queues them by owner, and forms batches. Its first comment explains the whole path.
//   - batch.go: embeds a batch, and proposes its vectors.
//   - cache.go: reuses the vectors of equal inputs.
//   - loans.go, helper.go: let the other nodes embed batches.
//   - retry.go: retries, bisects or gives up a batch that has failed.
//   - compose.go: finds the vectors that earlier releases made of decomposed text.
//   - progress.go, metrics.go: what users and operators see of this.
//
// Calling a model:
//
//   - model.go: builds the input from a snippet and its document's title, and makes one call.
//   - endpoint.go: HTTP requests to a model server, and what its errors mean.
//   - breaker.go: the circuit breaker.
//   - local.go, baseline.go, unreadable.go: models in the process, which package bert runs.
//
// Keeping the vectors of different models apart:
//
//   - fingerprint.go: the model's name that is stored with vectors, and which settings a collection gets.
//   - othershards.go: asks the other shards for their model before a shard stores its first vector.
//   - unrecorded.go: checks old vectors whose settings weren't recorded.
//   - foreign.go: compares clients' vectors with the model's.
//   - drift.go: detects that a model server has new weights under the same name.
//
// Changing a collection's model:
//
//   - reembed.go: tries the new model, and drops old vectors.
//   - change.go: switches all shards to the new model once its vectors are complete.
//   - resume.go: decides whether a repeated request can keep the new vectors made so far.
//   - standin.go: finds the embedder that has the old model until the switch.
//   - compare.go, sample.go: choose by a stored vector among embedders whose models have the same name.
//   - outage.go: keeps the collection usable while the old model is down.
package embedder
