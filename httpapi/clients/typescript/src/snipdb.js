import { Collection } from "./collection.js";
import { avoidingSilentConnections } from "./connections.js";
import { ownerOf } from "./documents.js";
import { accepted } from "./options.js";
import { Scope, collectionPath } from "./scope.js";
import { Settings, infoOf } from "./settings.js";
import { Transport } from "./transport.js";

/** @import { CallOptions, CollectionInfo, CollectionOptions, SnipdbOptions } from "./index.js" */

/** A client of one cluster. */
export class Snipdb {
  #transport;
  #endpoints;
  #ownTimeout;

  /** @param {SnipdbOptions} options */
  constructor(options) {
    options = accepted("Snipdb", options);
    const { endpoints, timeout = 30_000, headers, onRetry, consistency } = options;
    // The program's own fetch gets no dispatcher, which could replace the one that leads to its proxy.
    const fetch = options.fetch ?? avoidingSilentConnections(globalThis.fetch);
    this.#endpoints = [endpoints].flat();
    const token = options.token?.trim(); // a token that was read from a file usually ends with a line break
    this.#transport = new Transport({
      endpoints: this.#endpoints, token, timeout, fetch, headers, onRetry, consistency,
    });
    this.#ownTimeout = options.timeout;
  }

  /** What console.log shows in Node.js. */
  [Symbol.for("nodejs.util.inspect.custom")]() {
    return `Snipdb ${JSON.stringify({ endpoints: this.#endpoints })}`;
  }

  /** @param {CallOptions} [options] */
  async collections(options) {
    options = accepted("collections", options);
    const query = new URLSearchParams({ limit: "1000" });
    /** @type {CollectionInfo[]} */
    const found = [];
    for (;;) {
      const { body } = await this.#transport.call({ ...options, method: "GET", path: "/v1/collections", query });
      found.push(...body.items.map(infoOf));
      if (!body.next_cursor) return found;
      query.set("cursor", body.next_cursor);
    }
  }

  /**
   * @template {object} [Meta=Record<string, unknown>]
   * @param {string} name
   * @param {CollectionOptions} [options]
   * @returns {Collection<Meta>}
   */
  collection(name, options) {
    const { owner, forceOwner, ...wanted } = accepted("collection", options);
    const transport = this.#transport;
    const settings = new Settings(transport, collectionPath(name), wanted);
    const ownTimeout = this.#ownTimeout;
    const scope = new Scope({ transport, settings, name, owner: ownerOf(owner), forceOwner, ownTimeout });
    return new Collection(scope);
  }
}
