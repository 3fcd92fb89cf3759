// Rates and response times from the node's metrics.

/**
 * Requests by status and duration, and commands applied, since the node's start. `within` counts the requests
 * that took at most so many seconds.
 * @typedef {{ requests: number, refused: number, failed: number, writes: number, within: Map<number, number> }} Counters
 */
/**
 * Per second: requests, those that the client got wrong (4xx) and those that failed (5xx), and writes.
 * `slow` is the p95 response time in seconds, or undefined if there were no requests.
 * @typedef {{ requests: number, refused: number, failed: number, writes: number, slow: number | undefined }} Rates
 */

/** Requests of probes, monitoring and this page are left out of the rates. */
const own = /^(\/metrics|\/v1\/cluster\/.*|\/v1\/collections|\/livez|\/readyz|\/openapi.json|none)$/;

/** @param {string} text in the format of Prometheus @returns {Counters} */
export function counters(text) {
  /** @type {Counters} */
  const sum = { requests: 0, refused: 0, failed: 0, writes: 0, within: new Map() };
  for (const line of text.split("\n")) {
    const [, name = "", labels = "", number] = /^(\w+)\{(.*)\} (\S+)$/.exec(line) ?? [];
    const value = Number(number);
    if (name === "snipdb_fsm_commands_total") {
      sum.writes += value;
    } else if (
      name.startsWith("snipdb_httpapi_request_duration_seconds_") &&
      !own.test(label(labels, "route"))
    ) {
      if (name.endsWith("_bucket")) {
        const bound = label(labels, "le") === "+Inf" ? Infinity : Number(label(labels, "le"));
        sum.within.set(bound, (sum.within.get(bound) ?? 0) + value);
      } else if (name.endsWith("_count")) {
        sum.requests += value;
        if (label(labels, "status") === "4xx") sum.refused += value;
        if (label(labels, "status") === "5xx") sum.failed += value;
      }
    }
  }
  return sum;
}

/** @param {string} labels @param {string} name */
function label(labels, name) {
  return new RegExp(`(?:^|,)${name}="([^"]*)"`).exec(labels)?.[1] ?? "";
}

/** @param {Counters} before @param {Counters} after @param {number} seconds @returns {Rates} */
export function rates(before, after, seconds) {
  // Counters begin at 0 again when the node restarts.
  const per = (/** @type {number} */ a, /** @type {number} */ b) => Math.max(0, b - a) / seconds;
  return {
    requests: per(before.requests, after.requests),
    refused: per(before.refused, after.refused),
    failed: per(before.failed, after.failed),
    writes: per(before.writes, after.writes),
    slow: percentile(before.within, after.within, 0.95),
  };
}

/** @param {Map<number, number>} before @param {Map<number, number>} after @param {number} share */
function percentile(before, after, share) {
  const bounds = [...after.keys()].sort((a, b) => a - b);
  const within = bounds.map((bound) => (after.get(bound) ?? 0) - (before.get(bound) ?? 0));
  const wanted = share * (within.at(-1) ?? 0);
  if (wanted <= 0) return undefined;
  const i = within.findIndex((n) => n >= wanted);
  const from = bounds[i - 1] ?? 0;
  const to = bounds[i] ?? Infinity;
  if (to === Infinity) return from;
  const below = within[i - 1] ?? 0;
  return from + ((wanted - below) / ((within[i] ?? 0) - below)) * (to - from);
}
