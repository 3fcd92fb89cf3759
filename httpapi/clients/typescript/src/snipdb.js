import { Collection } from "./collection.js";
import { infoOf } from "./settings.js";
import { Transport } from "./transport.js";

/** @import { CallOptions, CollectionInfo, CollectionOptions, SnipdbOptions } from "./index.js" */

/** A client of one cluster. */
export class Snipdb {
  #transport;
  #endpoints;

  /** @param {SnipdbOptions} options */
  constructor({ endpoints, token, timeout = 30_000, fetch = globalThis.fetch, headers, onRetry }) {
    this.#endpoints = [endpoints].flat();
    token = token?.trim(); // files with a token end with a line break
    this.#transport = new Transport({ endpoints: this.#endpoints, token, timeout, fetch, headers, onRetry });
  }

  /** What console.log shows in Node.js. */
  [Symbol.for("nodejs.util.inspect.custom")]() {
    return `Snipdb ${JSON.stringify({ endpoints: this.#endpoints })}`;
  }

  /** @param {CallOptions} [options] */
  async collections(options) {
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
    return new Collection(this.#transport, name, options);
  }
}
