// Node.js speaks HTTP/2 with a node that has TLS. There, aborting a request ends only its stream, so the next request
// would use the same connection, even if a NAT has forgotten it. With HTTP/1.1, aborting closes the connection.

const suspicion = 120_000; // milliseconds; Node.js gives up a silent connection at its second ping, one a minute
const globalDispatcher = Symbol.for("undici.globalDispatcher.2"); // it has the program's proxy and TLS settings

/**
 * Returns a dispatcher for Node.js's fetch that keeps to HTTP/1.1, or undefined in other runtimes.
 *
 * @returns {unknown}
 */
function http1Dispatcher() {
  /** @param {(options: object, handler: unknown) => boolean} dispatch @returns {typeof dispatch} */
  const withoutHTTP2 = (dispatch) => (options, handler) => dispatch({ ...options, allowH2: false }, handler);
  return /** @type {any} */ (globalThis)[globalDispatcher]?.compose?.(withoutHTTP2);
}

/**
 * Wraps the global fetch, so that it avoids a node's HTTP/2 connection after a request to that node was aborted. The
 * connection isn't closed, because other requests of the program may be using it.
 *
 * @param {typeof globalThis.fetch} fetch
 * @returns {typeof globalThis.fetch}
 */
export function avoidingSilentConnections(fetch) {
  /** @type {Map<string, number>} */
  const suspectUntil = new Map(); // by origin
  return (url, init) => {
    const { origin } = new URL(String(url), globalThis.location?.href);
    init?.signal?.addEventListener("abort", () => suspectUntil.set(origin, performance.now() + suspicion));
    const isSuspect = performance.now() < (suspectUntil.get(origin) ?? 0);
    const dispatcher = isSuspect ? { dispatcher: http1Dispatcher() } : {};
    return fetch(url, { ...init, ...dispatcher });
  };
}
