import { documentOf } from "./documents.js";
import { SnipdbError, hasCode } from "./errors.js";
import { retryOf, sleep } from "./transport.js";

/**
 * @import { ChangesOptions, FeedEvent } from "./index.js"
 * @import { Request, Transport } from "./transport.js"
 */

const defaultWait = 25_000; // milliseconds of a long poll; many proxies close a connection that is idle for 30 seconds
const outagePause = 1000; // milliseconds, on average, after a request has failed at all nodes

/**
 * Reads the change feed of a collection.
 *
 * @param {Transport} transport
 * @param {string} path of the collection
 * @param {URLSearchParams} scope the parameters that name the owner
 * @param {ChangesOptions} options
 * @returns {AsyncGenerator<FeedEvent<any>, void, undefined>}
 */
export async function* changesOf(transport, path, scope, options) {
  const { cursor: given, follow, vectors, onCaughtUp, maxWait = defaultWait, ...call } = options;
  let cursor = given ?? "";
  if (typeof cursor !== "string") throw new TypeError("snipdb: a cursor is a string, such as that of a change");
  if (!(maxWait > 0 && Number.isFinite(maxWait))) {
    throw new TypeError(`snipdb: maxWait is ${maxWait}, not above 0 milliseconds`);
  }
  let [caughtUp, connected] = [false, false];
  while (follow || !caughtUp) {
    // The first page has a single change, so that every change comes with a cursor. A consumer that resumed without one
    // would never learn that a document which it already has was deleted.
    const query = new URLSearchParams([...scope, cursor ? ["cursor", cursor] : ["limit", "1"]]);
    if (vectors) query.set("with_embeddings", "base64");
    const request = { ...call, path: `${path}/changes`, query, maxWait: caughtUp ? maxWait : 0 };
    caughtUp = false;
    let page;
    try {
      page = await read(transport, { method: "GET", ...request });
    } catch (error) {
      if (hasCode(error, "cursor_expired") && cursor) {
        cursor = "";
        yield { reset: true, cursor: undefined };
        continue;
      }
      // An outage doesn't end a feed that is followed. But the first request fails as other calls do, so that a wrong
      // address is noticed.
      if (!follow || !connected || !isTransient(error)) throw error;
      await sleep((0.5 + Math.random()) * outagePause, call.signal);
      continue;
    }
    for (const [i, { document, ...change }] of page.changes.entries()) {
      call.signal?.throwIfAborted();
      // The page's cursor is behind its last change. Whoever stops earlier must read the page again.
      const resume = i === page.changes.length - 1 ? page.cursor : cursor;
      yield { ...change, ...(document && { document: documentOf(document) }), reset: false, cursor: resume };
    }
    [cursor, caughtUp, connected] = [page.cursor, !page.more, true];
    if (caughtUp) await onCaughtUp?.(cursor);
  }
}

/**
 * @param {Transport} transport
 * @param {Request} request
 */
async function read(transport, request) {
  try {
    return (await transport.call(request)).body;
  } catch (error) {
    if (!hasCode(error, "wrong_cluster")) throw error;
  }
  // The session was from before a restore, and has been reset. Now the node can judge the cursor.
  return (await transport.call(request)).body;
}

/** @param {unknown} error */
const isTransient = (error) =>
  error instanceof SnipdbError && (error.status === 0 || retryOf(error.code, error.status) !== "never");
