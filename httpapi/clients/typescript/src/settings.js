import { fromJSON } from "./documents.js";
import { SnipdbError } from "./errors.js";

/**
 * @import { CallOptions, CollectionInfo, CollectionSettings } from "./index.js"
 * @import { Request, Transport } from "./transport.js"
 */

const maxOpenAttempts = 5; // each failure means that another program has just created or changed the collection

/** The settings that a program wants a collection to have, and the calls about the collection as a whole. */
export class Settings {
  #transport;
  #path;
  #wanted;
  /** @type {Promise<unknown> | undefined} */
  #prepared;

  /**
   * @param {Transport} transport
   * @param {string} path
   * @param {CollectionSettings} wanted
   */
  constructor(transport, path, wanted) {
    this.#transport = transport;
    this.#path = path;
    this.#wanted = given(wanted);
  }

  /** @param {CallOptions} [options] */
  info({ timeout, signal } = {}) {
    // It advances the session, so that later reads find the collection on every node.
    return this.#call({ method: "GET", consistency: "linearizable", advancesSession: true, timeout, signal });
  }

  /**
   * Creates the collection, or changes these settings.
   *
   * @param {object} settings
   * @param {CallOptions & { revision?: number, absent?: boolean }} [options]
   */
  put(settings, options) {
    return this.#call({ ...options, method: "PUT", body: JSON.stringify(settings), write: true });
  }

  /** @param {CallOptions} [options] */
  async create(options) {
    await this.put(this.#wanted, options);
    this.#prepared = Promise.resolve();
  }

  /**
   * Changes the settings of an existing collection.
   *
   * @param {CollectionSettings} settings
   * @param {"reindex" | "reembed" | undefined} action
   * @param {CallOptions} [options]
   */
  async change(settings, action, options) {
    if (action) {
      await this.#call({ ...options, method: "POST", body: JSON.stringify(settings), write: true }, `/${action}`);
    } else {
      await this.info(options); // a PUT would create it
      await this.put(settings, options);
    }
    for (const [name, value] of Object.entries(given(settings))) if (name in this.#wanted) this.#wanted[name] = value;
    return this.info(options);
  }

  /** @param {CallOptions} [options] */
  async drop(options) {
    this.#prepared = undefined;
    try {
      await this.#transport.call({ ...options, method: "DELETE", path: this.#path, write: true });
      return true;
    } catch (error) {
      if (hasCode(error, "not_found")) return false;
      throw error;
    }
  }

  /** Opens the collection before the first call that needs its settings. Without any, the first write creates it. */
  async prepare() {
    if (Object.keys(this.#wanted).length === 0) return;
    this.#prepared ??= this.#open(); // shared by all waiting calls, so none of them may abort it
    try {
      await this.#prepared;
    } catch (error) {
      // A read-only token can't create the collection, but may still use it.
      if (hasCode(error, "forbidden")) return;
      this.#prepared = undefined; // the next call tries it again
      throw error;
    }
  }

  /** Creates the collection, or gives it the wanted settings, but never removes or replaces its embedder. */
  async #open() {
    for (let attempts = 1; ; attempts++) {
      try {
        return await this.#tryOpen();
      } catch (error) {
        if (!hasCode(error, "already_exists", "revision_mismatch") || attempts === maxOpenAttempts) throw error;
      }
    }
  }

  async #tryOpen() {
    /** @type {CollectionInfo} */
    let info;
    try {
      info = await this.info();
    } catch (error) {
      if (hasCode(error, "not_found")) return this.put(this.#wanted, { absent: true });
      // An owner's token can't read settings, and its PUT only compares them.
      if (hasCode(error, "forbidden")) return this.put(this.#wanted);
      throw error;
    }
    const current = new Map(Object.entries(info));
    const changes = Object.fromEntries(Object.entries(this.#wanted).filter(([name, is]) => is !== current.get(name)));
    if ("embedder" in changes && info.embedder) {
      const detail =
        `the collection "${info.name}" has the embedder "${info.embedder}", and opening it with the embedder ` +
        `"${changes["embedder"]}" would change that for all programs. Leave the embedder out or use another ` +
        "collection; to change it, call reembed() or configure()";
      throw new SnipdbError(detail, {
        code: "collection_conflict", status: 409, field: "embedder", outcome: "not_applied",
      });
    }
    return Object.keys(changes).length === 0 ? info : this.put(changes, { revision: info.revision });
  }

  /** @param {Omit<Request, "path">} request */
  async #call(request, action = "") {
    return infoOf((await this.#transport.call({ ...request, path: this.#path + action })).body);
  }
}

/**
 * @param {Record<string, unknown>} json
 * @returns {CollectionInfo}
 */
export const infoOf = (json) => fromJSON({ embedder: "", approximate: false, rerank: false, ...json });

/**
 * @param {object} settings
 * @returns {Record<string, unknown>}
 */
const given = (settings) => Object.fromEntries(Object.entries(settings).filter(([, is]) => (is ?? null) !== null));

/**
 * @param {unknown} error
 * @param {string[]} codes
 */
const hasCode = (error, ...codes) => error instanceof SnipdbError && codes.includes(error.code);
