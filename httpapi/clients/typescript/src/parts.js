// Writes texts in one request, or in several ("parts") if that request is refused as too large (413). If a part fails,
// the previous version of the document is restored.
//
// Each part is conditional on the revision that the previous part produced (optimistic concurrency), so two writers'
// texts can't be mixed. If somebody else changes the document but not its texts, for example by patching the metadata,
// the part is retried with the new revision.
import { queryOf } from "./conditions.js";
import { timePatches } from "./copies.js";
import { maxWriteBytes, partsOf, quotaBytes } from "./documents.js";
import { SnipdbError, amended, errorOf, hasCode } from "./errors.js";
import { newID } from "./ids.js";
import { inPath, missing } from "./scope.js";
import { VectorWait } from "./waiting.js";

/**
 * @import { CallOptions, Document, Owner, PutOptions, Stored } from "./index.js"
 * @import { Replaced, Times } from "./copies.js"
 * @import { inputOf } from "./documents.js"
 * @import { Relative, Scope } from "./scope.js"
 * @import { Request, Write } from "./transport.js"
 * @typedef {Times & { snippets: object[], split?: boolean, owner?: Owner }} Texts the body of a put or an append
 * @typedef {Omit<Request, "body" | "wait"> & { body: Texts }} TextsRequest
 * @typedef {{ revision: number, texts: unknown[], updatedAt: Date, line?: string }} Version
 *   a stored version of a document. `line` is the document as an export returns it
 */

// A write's timeout is multiplied by its size in units of maxWriteBytes, up to this factor. At this factor, the default
// timeout gives each attempt a minute, which is the most that nodes allow.
const maxTimeoutFactor = 6;
// The maximum number of attempts to read the stored version and write the first part, if other writers keep changing
// the document in between.
const maxPartAttempts = 5;
// The maximum number of attempts for each write after the first part, if other writers keep changing the document
// without touching its texts.
const maxConflicts = 20;
// An undo gets at least this many milliseconds, so that a short call timeout can't cause the old text to be lost.
const minUndoTimeout = 30_000;
const maxBatch = 1000; // operations
// To restore a document, the client cuts its exported JSON at this field, and sends everything before the cut verbatim.
// Parsing and encoding it again could round numbers in the metadata.
const snippetsField = ',"snippets":';
const timeWarning = (/** @type {string} */ id) =>
  `check the saved_at and expires_at of document ${JSON.stringify(id)}, which couldn't be set after its parts`;
const partsWarning =
  "texts are too large for one write, so they are written in parts. Readers can see the document incomplete, and it " +
  "stays so if this program is killed. Upgrade the cluster, raise a proxy's limit, or write less at once";

/** @param {number} bytes */
const sizeFactor = (bytes) => Math.min(Math.ceil(bytes / maxWriteBytes) || 1, maxTimeoutFactor);

/** @param {{ content?: string }[]} snippets */
const contentsOf = (snippets) => snippets.map(({ content }) => content);

/**
 * @param {Scope} scope
 * @param {ReturnType<typeof inputOf>} input
 * @param {PutOptions & Pick<Request, "revision" | "absent">} options
 */
export function putInput(scope, { id, fields, bytes }, options) {
  return storeTexts(scope, { method: "PUT", path: `/docs/${inPath(id)}`, body: fields, ...options }, id, bytes);
}

/**
 * Sends a put or an append as one atomic write, or in parts if the nodes refuse it as too large.
 *
 * @param {Scope} scope
 * @param {TextsRequest & PutOptions} given
 * @param {string} id
 * @param {number} bytes the size of the snippets as stored
 */
export async function storeTexts(scope, { wait, ...request }, id, bytes) {
  const { method, body, timeout = scope.transport.timeout } = request;
  const vectorWait = new VectorWait(scope, request, { onlyTexts: method === "POST" });
  // The first part reuses the idempotency key of the whole write. An earlier attempt through another node may have
  // stored everything, and the first part must not be applied on top of that.
  const shared = { key: newID(), mayBeApplied: false };
  try {
    const whole = { ...request, shared, wait: wait === "embedded", timeout: sizeFactor(bytes) * timeout };
    const { stored, reply } = await scope.store(whole);
    if (wait) stored.embedded = await vectorWait.after(reply, [{ owner: stored.owner, ids: [id] }]);
    return stored;
  } catch (error) {
    if (!(error instanceof SnipdbError) || error.status !== 413 || partsOf(body.snippets).length === 1) throw error;
  }
  scope.transport.warnOnce(partsWarning);
  const stored = await new Writer(scope.forOwner(body.owner ?? scope.owner), id, { ...request, shared }).run();
  if (wait) {
    const hasVectors = body.snippets.every((snippet) => "vector_base64" in snippet);
    stored.embedded = hasVectors || (await vectorWait.pollIfEmbedder([{ owner: stored.owner, ids: [id] }]));
  }
  return stored;
}

/** Writes the parts of one document with conditional requests, and tracks what has been stored so far. */
class Writer {
  #scope;
  #id;
  #path;
  #whole;
  #call;
  /** @type {Version | null} */
  #old = null;
  #revision = 0;
  /** @type {unknown[]} */
  #texts = [];
  #snippetCount = 0; // differs from #texts.length if the nodes split the texts
  /**
   * A write with an unknown outcome, and the document's texts if it is applied.
   *
   * @type {{ request: Relative, texts: unknown[] } | undefined}
   */
  #inDoubt;

  /**
   * @param {Scope} scope
   * @param {string} id
   * @param {TextsRequest & { shared: Write }} whole the write that was too large
   */
  constructor(scope, id, whole) {
    this.#scope = scope;
    this.#id = id;
    this.#path = `/docs/${inPath(id)}`;
    this.#whole = whole;
    this.#call = { signal: whole.signal, timeout: whole.timeout ?? scope.transport.timeout };
  }

  /**
   * Resends the refused write with only its first part, then appends the other parts. After any exception, the parts
   * written so far are undone.
   */
  async run() {
    const { body } = this.#whole;
    const [first = [], ...others] = partsOf(body.snippets);
    let stored;
    let count = 0;
    try {
      stored = await this.#begin(first);
      count = first.length;
      for (const part of others) {
        stored = await this.#append(part, body.split);
        count += part.length;
      }
    } catch (error) {
      throw this.#revision || this.#inDoubt ? await this.#undoAfter(error, count) : error;
    }
    if (!body.created_at && !body.expires_at) return stored;
    this.#call.signal = undefined; // all texts are stored, so set the timestamps even if the caller aborts now
    const replaced = this.#old?.line && { ...JSON.parse(this.#old.line), updatedAt: this.#old.updatedAt };
    return (await this.#keepTimes(body, replaced)) ?? stored;
  }

  /**
   * Reads the stored version, and sends the first part.
   *
   * @param {object[]} snippets
   */
  async #begin(snippets) {
    const { method, body, shared, revision, absent } = this.#whole;
    const isPut = method === "PUT";
    const ownCondition = Boolean(revision || absent);
    const request = { ...this.#whole, body: { ...body, snippets } };
    const call = { ...this.#call, timeout: maxTimeoutFactor * this.#call.timeout };
    for (let attempt = 1; ; attempt++) {
      const old = await storedVersion(this.#scope, this.#id, isPut ? body.snippets : undefined, call).catch((error) => {
        const outcome = shared.mayBeApplied ? "unknown" : "not_applied";
        throw error instanceof SnipdbError ? amended(error, { outcome }) : error;
      });
      if (!old && !isPut) throw missing(this.#id);
      this.#old = old;
      // Make the first part conditional on the version just read. Otherwise another writer could store a version in
      // between, which an undo would replace with the older one.
      const condition = old ? { revision: old.revision } : { absent: true };
      const texts = [...(old && !isPut ? old.texts : []), ...contentsOf(snippets)];
      try {
        return await this.#attempt(ownCondition ? request : { ...request, ...condition }, texts);
      } catch (error) {
        if (ownCondition || !hasCode(error, "revision_mismatch", "already_exists")) throw error;
        if (attempt === maxPartAttempts) {
          if (old || !this.#scope.owner) throw error;
          // The id is taken, but this owner can't read the document.
          throw amended(/** @type {SnipdbError} */ (error), { code: "owner_conflict", status: 409 });
        }
      }
      // The retry needs a new idempotency key, because the nodes have stored their refusal under the old key.
      shared.key = newID();
    }
  }

  /**
   * @param {object[]} snippets
   * @param {boolean} [split]
   */
  #append(snippets, split) {
    const texts = [...this.#texts, ...contentsOf(snippets)];
    return this.#write({ method: "POST", path: `${this.#path}/snippets`, body: { snippets, split } }, texts);
  }

  /**
   * Patches the document's timestamps to those that a single put would have set. Returns the patched document, or
   * undefined if no patch was applied. The texts are already stored, so a failure only causes a warning.
   *
   * @param {Texts} put
   * @param {Replaced} [old]
   */
  async #keepTimes(put, old) {
    let patched;
    try {
      // If the nodes have split the texts, compare the stored snippets: the client can't predict the split.
      const { snippets } = (old && put.split && (await this.#read())) || put;
      for (const body of timePatches({ ...put, snippets }, old)) {
        patched = await this.#write({ method: "PATCH", path: this.#path, body }, this.#texts);
      }
    } catch (error) {
      // These codes need no warning. They mean that the cluster is too old for saved_at, or that somebody else has
      // since changed the texts or deleted the document.
      const isExpected = hasCode(error, "invalid_json", "invalid_field", "revision_mismatch", "not_found");
      if (!isExpected) this.#scope.transport.warnOnce(timeWarning(this.#id));
    }
    return patched;
  }

  /**
   * Undoes the parts, and returns the error to throw. A SnipdbError is amended to say what has become of the document.
   * With any other error, a failed undo is reported in a warning.
   *
   * @param {unknown} error
   * @param {number} count how many texts are known to be stored
   */
  async #undoAfter(error, count) {
    const failure = await this.#undo().catch((reason) => String(reason?.detail ?? reason));
    const partly = count
      ? `only the beginning was stored, at least ${count} of ${this.#whole.body.snippets.length} texts`
      : "the beginning alone may be stored";
    const state = failure ? `${partly}, and undoing that has failed: ${failure}` : "the earlier parts were undone";
    if (error instanceof SnipdbError) {
      const outcome = failure ? "unknown" : "not_applied"; // "not_applied" promises that the old version is stored
      return amended(error, { detail: `${error.detail}; ${state}`, outcome, id: this.#id });
    }
    if (failure) console.warn(`snipdb: document ${JSON.stringify(this.#id)}: ${state}`);
    return error;
  }

  /**
   * Restores the previous version, or deletes the document if it is new. The undo fails if somebody else has changed
   * the texts meanwhile.
   */
  async #undo() {
    const old = this.#old;
    const timeout = Math.max(this.#call.timeout, minUndoTimeout);
    const forWrites = sizeFactor(old?.line?.length ?? 0) * timeout;
    this.#scope = this.#scope.until(performance.now() + timeout + forWrites);
    this.#call = { timeout, signal: undefined }; // ignore an abort, or the old text would be lost
    // Reading the document usually shows whether a write with an unknown outcome was applied. That doesn't work for the
    // first part, which may still be in flight, or for texts that the nodes split, which no longer equal what was sent.
    // In those cases, repeat the write with the same idempotency key to learn its result.
    if (this.#inDoubt && (this.#whole.body.split || !this.#revision)) {
      try {
        await this.#attempt(this.#inDoubt.request, this.#inDoubt.texts);
      } catch (error) {
        if (!this.#revision && !(await this.#adoptRevision())) throw error;
      }
    }
    this.#call.timeout += forWrites;
    if (old && this.#whole.method === "POST") await this.#truncate(old.texts.length);
    else if (old?.line) await this.#putBack(old.line);
    else await this.#write({ method: "DELETE", path: this.#path }, []);
    if (old?.line) await this.#keepTimes(JSON.parse(old.line));
  }

  /**
   * Restores a document from its exported line. The first request has all snippets, and each 413 halves the number of
   * snippets per request.
   *
   * @param {string} line
   */
  async #putBack(line) {
    const head = line.slice(0, line.lastIndexOf(snippetsField));
    const { snippets } = JSON.parse(line);
    for (let done = 0, count = snippets.length; ; ) {
      const part = snippets.slice(done, done + count);
      try {
        if (done > 0) {
          await this.#append(part);
        } else {
          const body = `${head}${snippetsField}${JSON.stringify(part)}}`;
          await this.#write({ method: "PUT", path: this.#path, body }, contentsOf(part));
        }
      } catch (error) {
        if (!(error instanceof SnipdbError) || error.status !== 413 || part.length <= 1) throw error;
        count = Math.floor(part.length / 2);
        continue;
      }
      done += part.length;
      if (done === snippets.length) return;
    }
  }

  /**
   * Deletes the snippets that were appended.
   *
   * @param {number} length the number of snippets to keep
   */
  async #truncate(length) {
    const target = { op: "delete_snippet", id: this.#id, owner: this.#scope.owner };
    const deleteLast = async () => {
      const operations = Array.from({ length: Math.min(this.#snippetCount - length, maxBatch) }, (_, i) => ({
        ...target, index: this.#snippetCount - 1 - i, if_revision: i === 0 ? this.#revision : undefined,
      }));
      const batch = { path: "/batch", body: { operations }, write: true, ...this.#call };
      const { body } = await this.#scope.call({ method: "POST", ...batch });
      const snippetCount = this.#snippetCount - operations.length;
      this.#record({ revision: body.results.at(-1).revision, snippetCount }, this.#texts.slice(0, snippetCount));
    };
    while (this.#snippetCount > length) await this.#whileOwn(deleteLast);
  }

  /**
   * Sends a write, on condition that nobody else has changed the document's texts.
   *
   * @param {Relative} request
   * @param {unknown[]} texts the document's texts after the write
   */
  #write(request, texts) {
    return this.#whileOwn(() => {
      const shared = { key: newID(), mayBeApplied: false };
      return this.#attempt({ ...request, shared, revision: this.#revision }, texts);
    });
  }

  /**
   * Runs a conditional write. After a revision conflict it retries, unless the other writer has changed the texts.
   *
   * @template Result
   * @param {() => Promise<Result>} write
   */
  async #whileOwn(write) {
    for (let attempt = 1; ; attempt++) {
      try {
        return await write();
      } catch (error) {
        const mayRetry = hasCode(error, "revision_mismatch") && attempt < maxConflicts;
        if (!mayRetry || !(await this.#adoptRevision())) throw error;
      }
    }
  }

  /**
   * Sends a write, and records its result. After an exception, the write is recorded as possibly applied ("in doubt"),
   * unless the error proves that it was refused.
   *
   * @param {Relative} request
   * @param {unknown[]} texts
   */
  async #attempt(request, texts) {
    this.#call.signal?.throwIfAborted();
    try {
      const { stored } = await this.#scope.store({ ...request, ...this.#call });
      this.#record(stored, texts);
      return stored;
    } catch (error) {
      const isRefused = error instanceof SnipdbError && error.outcome === "not_applied";
      if (!isRefused && !hasCode(error, "idempotency_key_reused")) this.#inDoubt = { request, texts };
      throw error;
    }
  }

  /**
   * Reads the document, and reports whether its texts are still those that this writer has stored. If so, the next
   * write expects the document's current revision.
   */
  async #adoptRevision() {
    const found = await this.#read();
    if (!found) return false;
    const { snippets } = found;
    const has = (/** @type {unknown[]} */ texts) =>
      texts.length === snippets.length && snippets.every(({ content }, i) => content === texts[i]);
    if (this.#inDoubt && has(this.#inDoubt.texts)) {
      this.#record(found, this.#inDoubt.texts);
      return true;
    }
    // The texts are unchanged if no snippet is newer than this writer's last write, or if their contents are equal.
    // Both checks are needed. Contents differ if the nodes have split the texts, and a snippet's revision also rises
    // when a client only sets its vector.
    const isUntouched =
      snippets.length === this.#snippetCount && snippets.every(({ revision }) => revision <= this.#revision);
    if (!this.#revision || !(isUntouched || has(this.#texts))) return false;
    this.#record(found, this.#texts);
    return true;
  }

  #read() {
    return this.#scope.get(this.#id, { ...this.#call, consistency: "linearizable" });
  }

  /**
   * @param {Pick<Stored, "revision" | "snippetCount">} doc
   * @param {unknown[]} texts
   */
  #record({ revision, snippetCount }, texts) {
    this.#revision = revision;
    this.#snippetCount = snippetCount;
    this.#texts = texts;
    // A write that was in doubt can no longer be applied, because it expects an older revision.
    this.#inDoubt = undefined;
  }
}

/**
 * Reads the stored version of a document, so that an undo can restore it. This takes two reads: a get for the revision,
 * and then an export, which has all the data to restore but no revision. If a write that is conditional on the revision
 * succeeds later, the document can't have changed between the two reads.
 *
 * @param {Scope} scope
 * @param {string} id
 * @param {object[] | undefined} texts the new snippets of a put, or undefined for an append
 * @param {CallOptions} options
 * @returns {Promise<Version | null>}
 */
async function storedVersion(scope, id, texts, options) {
  for (let attempt = 0; attempt < maxPartAttempts; attempt++) {
    const found = await scope.get(id, { ...options, consistency: "linearizable" });
    if (!found) return null;
    const version = { revision: found.revision, texts: contentsOf(found.snippets), updatedAt: found.updatedAt };
    const exported = exportedLine(scope, found, options);
    // Undoing an append needs the exported line only to restore timestamps, so a failed export is tolerated.
    if (!texts) return { ...version, line: await exported.catch(() => undefined) };
    const line = await exported;
    if (!line) continue;
    const growth = quotaBytes(texts) - quotaBytes(JSON.parse(line).snippets);
    if (found.owner) await checkQuota(scope.forOwner(found.owner), growth, options);
    return { ...version, line };
  }
  throw new SnipdbError("others keep changing the document; try again", { code: "write_conflict", status: 409 });
}

/**
 * Exports one document and returns its line. Returns undefined if the document has changed since it was read.
 *
 * @param {Scope} scope
 * @param {Pick<Document, "id" | "owner" | "updatedAt">} found
 * @param {CallOptions} options
 * @returns {Promise<string | undefined>}
 */
async function exportedLine(scope, { id, owner, updatedAt }, options) {
  // An export can't select by id, so it selects by the millisecond of the last change.
  const query = queryOf({ updatedSince: updatedAt, updatedBefore: new Date(updatedAt.getTime() + 1) }, owner);
  const withTimes = new URLSearchParams([...query, ["with_saved_at", "true"]]);
  const read = { path: "/export", consistency: "linearizable", asText: true, ...options };
  const { body } = await scope.call({ method: "GET", ...read, query: withTimes });
  return body.split("\n").slice(0, -1).find((/** @type {string} */ line) => {
    const exported = JSON.parse(line);
    return exported.id === id && (owner || !exported.owner);
  });
}

/**
 * Refuses to replace a document if its owner is over quota, both now and after the replacement. The nodes would accept
 * the first part if it shrinks the document. They would then refuse a later part, and also the undo, which would leave
 * the document truncated.
 *
 * @param {Scope} scope
 * @param {number} growth bytes
 * @param {CallOptions} options
 */
async function checkQuota(scope, growth, options) {
  const { body } = await scope.call({ method: "GET", path: "", ...options }).catch((error) => {
    if (!hasCode(error, "forbidden")) throw error;
    // A token that is limited to one owner may not GET the settings. It may send an empty PUT, which changes nothing
    // and returns them.
    return scope.call({ method: "PUT", path: "", body: {}, write: true, ...options });
  });
  const limit = body.quota?.bytes;
  if (!limit) return;
  const usage = { path: "/usage", query: scope.withOwner(), consistency: "linearizable", ...options };
  const used = (await scope.call({ method: "GET", ...usage })).body.items[0]?.bytes ?? 0;
  if (Math.min(used, used + growth) <= limit) return;
  const detail = `the owner has ${used} bytes, which is above its quota of ${limit}; delete documents first`;
  const quota = { resource: "bytes", limit, used, requested: Math.max(growth, 0) };
  throw errorOf({ code: "quota_exceeded", quota }, detail, { status: 403 });
}
