// Implements `wait: "embedded"`: polls the written documents for as long as new vectors keep arriving.
import { SnipdbError } from "./errors.js";
import { inURLs } from "./scope.js";
import { sleep, warnsOfNoEmbedder } from "./transport.js";

/**
 * @import { CallOptions, Owner } from "./index.js"
 * @import { Scope } from "./scope.js"
 * @import { Reply } from "./transport.js"
 * @typedef {{ owner?: Owner, ids: string[] }} OwnerIDs documents that have the same owner
 * @typedef {OwnerIDs & { missing?: number }} Portion documents that one request polls. `missing` is the lowest number
 *   of texts without a vector that any poll has found
 */

const firstPause = 50; // milliseconds between polls
const maxPause = 1000;

/**
 * Waits for the vectors of one call's documents. If the caller has set a timeout, it limits each wait: putMany, for
 * example, waits once per batch. Otherwise a wait gives up once no new vector has arrived for the length of the default
 * timeout.
 */
export class VectorWait {
  #scope;
  #call;
  #began = performance.now();
  #gaveUp = false;
  #onlyTexts;
  #revision = 0; // of the write, if its response has one

  /**
   * @param {Scope} scope
   * @param {CallOptions} options
   * @param {{ onlyTexts?: boolean }} [write] onlyTexts says that the write neither puts a document nor sets a title
   */
  constructor(scope, { timeout = scope.ownTimeout, signal }, { onlyTexts = false } = {}) {
    this.#scope = scope;
    this.#onlyTexts = onlyTexts;
    this.#call = { timeout, signal };
  }

  /**
   * Returns whether all texts have their vectors, after a write that has asked the node to wait for them. If the node's
   * wait has ended early (status 202), the client first continues the wait by polling.
   *
   * @param {Reply} reply
   * @param {OwnerIDs[]} written
   */
  async after({ status, headers, body }, written) {
    if (status !== 202) return true;
    // No vectors will come without an embedder. The caller has already been shown the node's warning.
    if (warnsOfNoEmbedder(headers)) return false;
    this.#revision = body.revision ?? 0;
    return await this.#follow(written).catch((error) => this.#giveUp(error));
  }

  /** Begins the wait for another write of the call. Returns false if the call has given up waiting. */
  restart() {
    this.#began = performance.now();
    return !this.#gaveUp;
  }

  /**
   * Waits for the vectors of writes for which no node has waited to the end.
   *
   * @param {OwnerIDs[]} written
   * @param {boolean} needsEmbedder false if all texts came with vectors, which an embedder may still replace
   */
  async poll(written, needsEmbedder = true) {
    // Once the call has given up, don't spend another timeout on each of its later writes.
    if (this.#gaveUp) return false;
    const { name, settings, transport } = this.#scope;
    try {
      if (await settings.embedder(this.#call)) return await this.#follow(written);
    } catch (error) {
      return this.#giveUp(error);
    }
    if (!needsEmbedder) return true;
    transport.warnOnce(
      `the collection "${name}" has no embedder, so its texts get no vectors and are found by their words ` +
        "only. To search by meaning, start the nodes with --model unless they have one, and run: " +
        `snipctl collection update ${name} --embedder local`,
    );
    return false;
  }

  /**
   * Polls until all texts have their vectors. Returns false if vectors stop arriving, and throws at the deadline.
   *
   * @param {OwnerIDs[]} written
   */
  async #follow(written) {
    const { timeout, signal } = this.#call;
    const deadline = this.#began + (timeout ?? Infinity);
    const stallTimeout = timeout ?? this.#scope.transport.timeout;
    let portions = portionsOf(written);
    let progressed = this.#began;
    for (let pause = firstPause; portions.length > 0; pause = Math.min(1.25 * pause, maxPause)) {
      const began = performance.now();
      let isStalled = began - progressed >= stallTimeout;
      for (const portion of portions) {
        if (await this.#hasAdvanced(this.#scope.forOwner(portion.owner).until(deadline), portion)) {
          progressed = performance.now();
          isStalled = false;
        }
        // A round normally stops at the first unfinished portion. Only when the wait is about to give up does it check
        // the later portions for progress too.
        if (portion.ids.length > 0 && !isStalled) break;
      }
      portions = portions.filter(({ ids }) => ids.length > 0);
      if (portions.length === 0) {
        await this.#advanceSession();
      } else if (isStalled) {
        // Skip the call's later waits only if no vector has arrived at all. If some have, the embedder works, and may
        // just have refused the remaining texts.
        this.#gaveUp = progressed === this.#began;
        return this.#warn(`none of them got a vector for ${stallTimeout / 1000} seconds`);
      } else {
        const now = performance.now();
        // Pause at least as long as the polls took, but not beyond the deadline.
        await sleep(Math.max(Math.min(Math.max(pause, now - began), deadline - now), 0), signal);
      }
    }
    return true;
  }

  /**
   * Removes the fully embedded documents from a portion, and reports whether any new vectors have arrived.
   *
   * @param {Scope} scope
   * @param {Portion} portion
   */
  async #hasAdvanced(scope, portion) {
    const docs = await scope.getMany(portion.ids, { ...this.#call, consistency: "session" });
    // If ids are per owner, a read without an owner also returns every owner's document with the same id. Ignore those
    // documents if there is an ownerless one, because that is the one that was written.
    const ownerless = new Set(docs.filter(({ owner }) => !owner).map(({ id }) => id));
    const own = docs.filter(({ id, owner }) => !owner || !ownerless.has(id));
    const missing = own.flatMap(({ id, snippets }) => snippets.filter(({ embedded }) => !embedded).map(() => id));
    // The first poll has no earlier count to compare with, so it works out how many vectors the write left missing.
    const before = portion.missing ?? own.reduce((sum, doc) => sum + this.#missingAfterWrite(doc), 0);
    portion.ids = [...new Set(missing)];
    portion.missing = Math.min(before, missing.length);
    return missing.length < before;
  }

  /**
   * Returns how many of a document's texts lacked a vector right after the write. A text with an earlier revision than
   * the write's normally had its vector. But if some earlier texts lack theirs after a put or a new title, the others
   * may have got theirs while the node waited, so all texts count.
   *
   * @param {{ revision: number, snippets: { revision: number, embedded: boolean }[] }} doc
   */
  #missingAfterWrite({ revision, snippets }) {
    const earlier = snippets.filter((text) => text.revision < (this.#revision || revision));
    const kept = earlier.filter(({ embedded }) => embedded).length;
    const mayAllBeNew = !this.#onlyTexts && kept < earlier.length;
    return mayAllBeNew ? snippets.length : snippets.length - kept;
  }

  /** Advances the session to the newest log index, so that session reads see the vectors even on a lagging node. */
  #advanceSession() {
    const query = new URLSearchParams({ limit: "1" });
    const read = { path: "/docs", query, consistency: "linearizable", advancesSession: true, ...this.#call };
    return this.#scope.call({ method: "GET", ...read });
  }

  /**
   * Turns an error into a warning, because the write has succeeded, and must not seem to have failed.
   *
   * @param {unknown} error
   */
  #giveUp(error) {
    if (!(error instanceof SnipdbError)) throw error;
    this.#gaveUp = true;
    return this.#warn(error.detail);
  }

  /** @param {string} reason */
  #warn(reason) {
    console.warn(
      `snipdb: the texts are stored in "${this.#scope.name}", but the wait for their vectors has ended early: ` +
        `${reason}. A search by meaning misses a text until it is embedded; info() shows the embedder's progress`,
    );
    return false;
  }
}

/**
 * @param {OwnerIDs[]} written
 * @returns {Portion[]}
 */
function portionsOf(written) {
  /** @type {Map<string, OwnerIDs>} */
  const byOwner = new Map();
  for (const { owner, ids } of written) {
    const group = byOwner.get(JSON.stringify(owner)) ?? { owner, ids: [] };
    for (const id of ids) group.ids.push(id);
    byOwner.set(JSON.stringify(owner), group);
  }
  const groups = [...byOwner.values()];
  return groups.flatMap(({ owner, ids }) => inURLs(ids).map((query) => ({ owner, ids: query.getAll("id") })));
}
