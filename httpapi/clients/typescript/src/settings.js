import { fromJSON } from "./documents.js";
import { SnipdbError, afterChanges, failBeforeWrite, hasCode } from "./errors.js";

/**
 * @import { CallOptions, CollectionInfo, CollectionOptions, CollectionSettings } from "./index.js"
 * @import { Reply, Request, Transport } from "./transport.js"
 */

const maxOpenAttempts = 5; // each failure means that another program has just created or changed the collection

/** The settings that a program wants a collection to have, and the calls about the collection as a whole. */
export class Settings {
  #transport;
  #path;
  #wanted;
  #mayCreate;
  /** @type {Promise<unknown> | undefined} */
  #prepared;

  /**
   * @param {Transport} transport
   * @param {string} path
   * @param {Omit<CollectionOptions, "owner" | "forceOwner">} options
   */
  constructor(transport, path, { createCollection = true, ...wanted }) {
    if (!["global", "per_owner"].includes(wanted.ids ?? "global")) {
      throw new TypeError(`snipdb: ids is "global" or "per_owner", not ${JSON.stringify(wanted.ids)}`);
    }
    this.#mayCreate = createCollection;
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
   * @param {CallOptions & { revision?: number, absent?: boolean, query?: URLSearchParams }} [options]
   */
  put(settings, options) {
    return this.#call({ ...options, method: "PUT", body: JSON.stringify(settings), write: true });
  }

  /**
   * Returns the name of the collection's embedder. This request is allowed to every token that may write.
   *
   * @param {CallOptions} options
   */
  async embedder(options) {
    return infoOf((await this.write({ ...options, method: "PUT", path: this.#path, body: "{}" })).body).embedder;
  }

  /**
   * Sends a write that would create a missing collection with the default settings.
   *
   * It must not if ids are to be per owner, which can't be changed later, or if there is to be a quota. So if another
   * program has deleted the collection, the write fails, and is repeated after the collection is opened.
   *
   * @param {Request} request
   * @returns {Promise<Reply>}
   */
  async write(request) {
    const guarded = this.#wanted["ids"] === "per_owner" || Object.keys(this.#wanted["quota"] ?? {}).length > 0;
    const query = guarded || !this.#mayCreate ? noCreation(request.query) : request.query;
    const send = () => this.#transport.call({ ...request, query, write: true });
    await this.prepare(guarded ? [] : ["forbidden"]).catch(failBeforeWrite);
    const prepared = this.#prepared;
    let inDoubt; // an attempt before the refusal may have applied a part of the write
    try {
      return await send();
    } catch (error) {
      if (!hasCode(error, "not_found") || !guarded || !this.#mayCreate) throw error;
      inDoubt = request.divisible && /** @type {SnipdbError} */ (error).outcome === "unknown";
    }
    if (this.#prepared === prepared) this.#prepared = undefined; // unless a concurrent write is opening it
    try {
      await this.prepare([]).catch(failBeforeWrite);
      return await send();
    } catch (error) {
      throw inDoubt ? afterChanges(error) : error;
    }
  }

  /** @param {CallOptions} [options] */
  async create(options) {
    await this.put(this.#wanted, options);
    this.#prepared = Promise.resolve();
  }

  /**
   * Changes the settings of an existing collection.
   *
   * @param {CollectionSettings & { cancel?: boolean }} settings
   * @param {"reindex" | "reembed" | undefined} action
   * @param {CallOptions} [options]
   */
  async change(settings, action, options) {
    if (action) {
      await this.#call({ ...options, method: "POST", body: JSON.stringify(settings), write: true }, `/${action}`);
    } else {
      // Fail if the collection doesn't exist, because the PUT would create it.
      await this.info(options).catch(failBeforeWrite);
      await this.put(settings, options);
    }
    for (const [name, value] of Object.entries(given(settings))) if (name in this.#wanted) this.#wanted[name] = value;
    const info = await this.info(options);
    // After a cancelled change of model, the wanted settings may still name the abandoned embedder.
    if (settings.cancel && "embedder" in this.#wanted) this.#wanted["embedder"] = info.embedder;
    return info;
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

  /**
   * Opens the collection before the first call that needs its settings. Without any, the first write creates it.
   *
   * @param {string[]} ignored error codes. A read-only token can't create the collection, but may still use it.
   */
  async prepare(ignored = ["forbidden"]) {
    if (Object.keys(this.#wanted).length === 0) return;
    this.#prepared ??= this.#open(); // shared by all waiting calls, so none of them may abort it
    try {
      await this.#prepared;
    } catch (error) {
      if (hasCode(error, ...ignored)) return;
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
      if (hasCode(error, "not_found") && this.#mayCreate) return this.put(this.#wanted, { absent: true });
      if (hasCode(error, "forbidden")) return this.#openAsOwner();
      throw error;
    }
    this.#checkIDs(info);
    const current = new Map(Object.entries(info));
    const different = Object.entries(this.#wanted).filter(([name, is]) => !same(is, current.get(name)));
    const changes = Object.fromEntries(different);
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

  /** Opens the collection with an owner's token, which can't read settings. Its PUT creates, or only compares. */
  async #openAsOwner() {
    try {
      return await this.put(this.#wanted, { query: this.#mayCreate ? undefined : noCreation() });
    } catch (error) {
      if ("ids" in this.#wanted && hasCode(error, "collection_conflict", "forbidden")) {
        // Find out whether the ids are the reason.
        const info = await this.put({}, { query: noCreation() }).catch(() => undefined);
        if (info) this.#checkIDs(info);
      }
      throw error;
    }
  }

  /** @param {CollectionInfo} info */
  #checkIDs({ name, ids }) {
    if ((this.#wanted["ids"] ?? ids) === ids) return;
    const detail =
      `the collection "${name}" exists with the ids "${ids}", which can't be changed to "${this.#wanted["ids"]}". ` +
      "Use another collection, and copy the documents to it";
    throw new SnipdbError(detail, { code: "collection_conflict", status: 409, field: "ids", outcome: "not_applied" });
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
export const infoOf = (json) =>
  fromJSON({ embedder: "", approximate: false, rerank: false, ids: "global", quota: {}, ...json });

/**
 * @param {object} settings
 * @returns {Record<string, unknown>}
 */
const given = (settings) => Object.fromEntries(Object.entries(settings).filter(([, is]) => (is ?? null) !== null));

/**
 * Compares two values of a setting. In a quota, a limit of 0 is the same as none.
 *
 * @param {any} a
 * @param {any} b
 */
const same = (a, b) =>
  typeof a === "object" ? Object.keys({ ...a, ...b }).every((name) => (a[name] ?? 0) === (b?.[name] ?? 0)) : a === b;

/** @param {URLSearchParams} [query] */
const noCreation = (query) => new URLSearchParams([...(query ?? []), ["create_collection", "false"]]);
