import { queryOf, selectingRead } from "./conditions.js";
import { dropRefusedTime, oldClusterWarning } from "./copies.js";
import { documentOf, fromJSON } from "./documents.js";
import { SnipdbError, hasCode } from "./errors.js";
import { newID } from "./ids.js";
import { idOf } from "./values.js";

/**
 * @import { Document, GetOptions, ListOptions, Owner, Page, Stored } from "./index.js"
 * @import { Settings } from "./settings.js"
 * @import { Reply, Request, Transport } from "./transport.js"
 * @typedef {Pick<ListOptions, keyof GetOptions | "texts" | "onMissingShards">} PageOptions
 */

const maxIDChars = 6000; // characters of the ids in a URL: proxies refuse a first line of more than 8 KiB
const shortestTimeout = 3000; // of a request shortly before a deadline; with less, a healthy node would seem down

/** A collection as one owner sees it: the requests that all calls are built from. */
export class Scope {
  /**
   * @param {object} fields
   * @param {Transport} fields.transport
   * @param {Settings} fields.settings
   * @param {string} fields.name
   * @param {Owner} [fields.owner]
   * @param {number} [fields.ownTimeout] the client's timeout, unless that is the default
   * @param {number} [fields.deadline] of all requests together, by performance.now()
   */
  constructor({ transport, settings, name, owner, ownTimeout, deadline = Infinity }) {
    this.transport = transport;
    this.settings = settings;
    this.name = name;
    this.path = collectionPath(name);
    this.owner = owner;
    this.ownTimeout = ownTimeout;
    this.deadline = deadline;
  }

  /** @param {Owner | undefined} owner */
  forOwner(owner) {
    return new Scope({ ...this, owner });
  }

  /** @param {number} deadline */
  until(deadline) {
    return new Scope({ ...this, deadline });
  }

  /**
   * Writes a document.
   *
   * @param {Relative} request
   * @param {string} [check] see byID
   * @returns {Promise<{ stored: Stored<any>, reply: Reply }>}
   */
  async store(request, check) {
    const { method, body } = request;
    const write = { ...request, write: true };
    const isPut = method === "PUT" && typeof body === "object"; // which has the owner in its body
    const reply = await (isPut ? this.sendPuts(write, [body]) : this.byID(write, check));
    warnOfVectors(Number(reply.headers.get("X-Snipdb-Reembedded")), Number(reply.headers.get("X-Snipdb-Other-Model")));
    return { stored: fromJSON(reply.body ?? {}), reply };
  }

  /**
   * @param {string} id
   * @param {GetOptions} [options]
   * @returns {Promise<Document<any> | null>}
   */
  async get(id, { vectors, ...call } = {}) {
    const query = new URLSearchParams(vectors ? { with_embeddings: "base64" } : {});
    try {
      const { body } = await this.byID({ method: "GET", path: `/docs/${inPath(id)}`, query, ...call });
      return this.owns(body) ? documentOf(body) : null;
    } catch (error) {
      if (hasCode(error, "not_found")) return null;
      throw error;
    }
  }

  /**
   * @param {readonly string[]} ids
   * @param {GetOptions & { texts?: boolean }} [options]
   */
  async getMany(ids, options) {
    const docs = [];
    for (const query of inURLs(ids)) {
      for await (const doc of this.pages(query, options)) {
        if (this.owns(doc)) docs.push(doc);
      }
    }
    return docs;
  }

  /** @param {{ owner?: Owner }} doc */
  owns({ owner }) {
    return !this.owner || (owner?.type === this.owner.type && owner.id === this.owner.id);
  }

  /**
   * Reads a listing to its end.
   *
   * @param {URLSearchParams} query
   * @param {PageOptions} [options]
   * @returns {AsyncGenerator<Document<any>, void, undefined>}
   */
  async *pages(query, options) {
    for (;;) {
      const { documents, nextCursor } = await this.page(query, options);
      yield* documents;
      if (!nextCursor) return;
      query.set("cursor", nextCursor);
    }
  }

  /**
   * @param {URLSearchParams} query
   * @param {PageOptions} [options]
   * @returns {Promise<Page<any>>}
   */
  async page(query, { vectors = false, texts = true, onMissingShards, ...call } = {}) {
    if (texts || vectors) query.set("with_snippets", "true");
    if (vectors) query.set("with_embeddings", "base64");
    const request = { ...selectingRead("/docs", query), ...call };
    const { body } = await (query.has("id") ? this.byID(request) : this.call(request));
    if (body.missing_shards) onMissingShards?.(body.missing_shards);
    return { documents: body.items.map(documentOf), nextCursor: body.next_cursor };
  }

  /**
   * Sends a request that names documents by id, and names the owner in it.
   *
   * The owner is always named, because the collection may have ids per owner whatever it was opened with. A node of an
   * older release refuses that. Its cluster has only global ids, so the request is repeated without the owner, and the
   * client must compare the owner itself.
   *
   * @param {Relative} request
   * @param {string} [check] the id of a document whose owner is compared here in that case
   * @returns {Promise<Reply>}
   */
  async byID(request, check) {
    const shared = request.shared ?? (request.write ? { key: newID(), mayBeApplied: false } : undefined);
    try {
      return await this.call({ ...request, shared, query: this.withOwner(request.query) });
    } catch (error) {
      if (!refusesOwner(error)) throw error;
    }
    if (check && !(await this.get(check, { timeout: request.timeout, signal: request.signal }))) throw missing(check);
    return await this.call({ ...request, shared });
  }

  /** @param {URLSearchParams} [query] */
  withOwner(query) {
    return new URLSearchParams([...(query ?? []), ...queryOf({}, this.owner)]);
  }

  /**
   * Sends a write with puts, and repeats it without each time that the cluster is too old for.
   *
   * @param {Relative} request
   * @param {object[]} puts those of its body, from which the times are removed
   */
  async sendPuts({ shared = { key: newID(), mayBeApplied: false }, ...request }, puts) {
    for (;;) {
      try {
        return await this.create({ ...request, shared });
      } catch (error) {
        if (!(error instanceof SnipdbError) || !dropRefusedTime(puts, error.detail)) throw error;
      }
      this.transport.warnOnce(oldClusterWarning);
      if (!shared.mayBeApplied) shared.key = newID(); // otherwise only the same key keeps it from being applied twice
    }
  }

  /**
   * Sends a write that can create the collection.
   *
   * @param {Relative} request
   */
  create(request) {
    return this.settings.write(this.#absolute(request));
  }

  /** @param {Relative} request */
  call(request) {
    return this.transport.call(this.#absolute(request));
  }

  /** @param {Relative} request */
  #absolute({ path, body, timeout, ...request }) {
    const left = this.deadline - performance.now();
    if (left <= 0) throw new SnipdbError("the timeout has passed", { code: "timeout" });
    return {
      ...request,
      path: this.path + path,
      body: typeof body === "object" ? JSON.stringify(body) : body,
      timeout: Math.min(timeout ?? this.transport.timeout, Math.max(left, shortestTimeout)),
    };
  }
}

/**
 * Warns of the vectors of a write that the collection could not simply take.
 *
 * @param {number} reembedded
 * @param {number} otherModel
 */
export function warnOfVectors(reembedded, otherModel) {
  if (reembedded) {
    console.warn(`snipdb: ${reembedded} vectors of an embedder were left out, for the collection's to make`);
  }
  if (otherModel) console.warn(`snipdb: ${otherModel} vectors name another model than the collection's embedder has`);
}

/** @param {string} name */
export const collectionPath = (name) => `/v1/collections/${inPath(name)}`;

/**
 * A request with a path below that of the collection, and with a body that need not be encoded yet.
 *
 * @typedef {Omit<Request, "body"> & { body?: object | string }} Relative
 */

/**
 * Reports whether a node takes no owner in a request by id, as those of older releases don't.
 *
 * @param {unknown} error
 */
export const refusesOwner = (error) =>
  error instanceof SnipdbError && error.code === "invalid_parameter" && /^owner_(type|id)$/.test(error.field ?? "");

/** @param {string} id */
export const missing = (id) =>
  new SnipdbError("there is no such document", { code: "not_found", status: 404, outcome: "not_applied", id });

/**
 * Returns a name as a part of a path.
 *
 * @param {string} name
 */
export function inPath(name) {
  idOf(name, "a name");
  if (/^\.{1,2}$/.test(name)) throw new TypeError(`snipdb: "${name}" can't be a part of a URL; choose another name`);
  return encodeURIComponent(name);
}

/**
 * Splits ids into query strings that each fit into a URL.
 *
 * @param {readonly string[]} ids
 */
export function inURLs(ids) {
  /** @type {URLSearchParams[]} */
  const queries = [];
  let size = Infinity;
  for (const id of ids) {
    const length = encodeURIComponent(id).length + "&id=".length;
    size += length;
    if (size > maxIDChars) {
      queries.push(new URLSearchParams());
      size = length;
    }
    queries.at(-1)?.append("id", id);
  }
  return queries;
}
