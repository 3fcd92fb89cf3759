// wait: "embedded". Polls the documents of a call for as long as they get vectors.
import { SnipdbError } from "./errors.js";
import { inURLs } from "./scope.js";
import { sleep } from "./transport.js";

/**
 * @import { CallOptions, Owner } from "./index.js"
 * @import { Scope } from "./scope.js"
 * @import { Reply } from "./transport.js"
 * @typedef {{ owner?: Owner, ids: string[] }} OwnerIDs documents that have the same owner
 * @typedef {OwnerIDs & { missing?: number }} Portion one request's, with the fewest texts without a vector so far
 */

const firstPause = 50; // milliseconds between polls
const maxPause = 1000;

/** The wait of one call. It ends early at a timeout that the caller has set, or else after one without progress. */
export class VectorWait {
  #scope;
  #call;
  #began = performance.now();
  #gaveUp = false;

  /**
   * @param {Scope} scope
   * @param {CallOptions} options
   */
  constructor(scope, { timeout = scope.ownTimeout, signal }) {
    this.#scope = scope;
    this.#call = { timeout, signal };
  }

  /**
   * Goes on after a write for which the node has waited, and returns whether all texts have their vectors.
   *
   * @param {Reply} reply
   * @param {OwnerIDs[]} written
   */
  async after({ status, headers }, written) {
    if (status !== 202) return true;
    if (headers.get("X-Snipdb-Warning")?.includes("has no embedder")) return false; // the caller has got that warning
    return await this.#follow(written).catch((error) => this.#giveUp(error));
  }

  /**
   * Waits after writes for which the nodes haven't waited. The collection must have an embedder.
   *
   * @param {OwnerIDs[]} written
   */
  async poll(written) {
    if (this.#gaveUp) return false; // each further wait would take another timeout
    this.#began = performance.now();
    return await this.#follow(written).catch((error) => this.#giveUp(error));
  }

  /** @param {OwnerIDs[]} written */
  async pollIfEmbedder(written) {
    try {
      if (await this.#scope.settings.embedder(this.#call)) return await this.poll(written);
    } catch (error) {
      return this.#giveUp(error);
    }
    this.warnOfNoEmbedder();
    return false;
  }

  /** Gives the nodes' warning for a write with `wait`, in a call in which the client does the waiting. */
  warnOfNoEmbedder() {
    const { name, transport } = this.#scope;
    transport.warnOnce(
      `the collection "${name}" has no embedder, so its texts get no vectors and are found by their words ` +
        "only. To search by meaning, start the nodes with --model unless they have one, and run: " +
        `snipctl collection update ${name} --embedder local`,
    );
  }

  /**
   * Polls until all texts have their vectors. Returns false after a stall; the deadline is an error.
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
        if (await hasAdvanced(this.#scope.forOwner(portion.owner).until(deadline), portion, this.#call)) {
          progressed = performance.now();
          isStalled = false;
        }
        if (portion.ids.length > 0 && !isStalled) break; // the later portions matter only before giving up
      }
      portions = portions.filter(({ ids }) => ids.length > 0);
      if (portions.length === 0) {
        await this.#advanceSession();
      } else if (isStalled) {
        this.#gaveUp = progressed === this.#began; // otherwise the embedder may only have refused some texts
        return this.#warn(`none of them got a vector for ${stallTimeout / 1000} seconds`);
      } else {
        const now = performance.now();
        await sleep(Math.max(Math.min(Math.max(pause, now - began), deadline - now), 0), signal); // longer if slow
      }
    }
    return true;
  }

  /** Makes later reads include the vectors, which other nodes may not have yet. */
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

/**
 * Takes the finished documents out of a portion, and returns whether it has got vectors since the last poll.
 *
 * @param {Scope} scope
 * @param {Portion} portion
 * @param {CallOptions} options
 */
async function hasAdvanced(scope, portion, options) {
  const docs = await scope.getMany(portion.ids, options);
  // Without an owner, ids find the namesakes of all owners too.
  const ownerless = new Set(docs.filter(({ owner }) => !owner).map(({ id }) => id));
  const own = docs.filter(({ id, owner }) => !owner || !ownerless.has(id));
  const texts = own.flatMap(({ id, snippets }) => snippets.map(({ embedded }) => ({ id, embedded })));
  const missing = texts.filter(({ embedded }) => !embedded);
  const before = portion.missing ?? texts.length;
  portion.ids = [...new Set(missing.map(({ id }) => id))];
  portion.missing = Math.min(before, missing.length);
  return missing.length < before;
}
