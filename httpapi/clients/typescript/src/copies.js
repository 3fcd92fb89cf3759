// Refuses a copy of a document that would lose the vectors that the program has made.
import { isSameOwner, omitsVectors, ownerOf } from "./documents.js";
import { SnipdbError, failBeforeWrite } from "./errors.js";

/** @import { CallOptions, DocumentInput, Owner } from "./index.js" */
/** @import { Scope } from "./scope.js" */

/**
 * Returns a function for the documents of one call. It takes a document with the id and the owner that it is to get,
 * and returns its refusal, if any.
 *
 * @param {Scope} scope
 * @param {CallOptions & { many?: boolean }} options
 */
export function vectorGuard(scope, { many, timeout, signal }) {
  /** @type {string | undefined} */
  let embedder;
  /** @type {(doc: DocumentInput<object>, id: string, owner: Owner | undefined) => Promise<SnipdbError | undefined>} */
  return async (doc, id, owner) => {
    if (embedder || !omitsVectors(doc)) return undefined;
    // A document that is written over one with the same texts keeps the stored vectors.
    const read = () => scope.forOwner(owner).get(id, { timeout, signal, consistency: "linearizable" });
    const stored = isSameOwner(ownerOf(doc.owner), owner) && (await read().catch(failBeforeWrite));
    const isOriginal = stored && omitsVectors(stored) && stored.content === doc.content;
    // Asking for the embedder takes a write. That pays for an original only if it may save the reads of others.
    if (many || !isOriginal) embedder ??= (await scope.settings.embedder({ timeout, signal })) ?? "";
    if (embedder || isOriginal) return undefined;
    const detail =
      "the copy would lose its vectors, because the document was read without them and the collection has no " +
      "embedder. Read it with { vectors: true }, or to copy only its texts, put { id, content }";
    const problem = { code: "invalid_field", status: 422, field: "vectors", id };
    return new SnipdbError(detail, { ...problem, outcome: "not_applied" });
  };
}
