// The status of the node and its cluster, polled every two seconds while the page is visible.

import { access, Failure, loadRights, send } from "./api.js";
import { counters, rates } from "./metrics.js";
import { beginOutage } from "./reads.js";

/** @typedef {import("./api.js").Status} Status */
/** @typedef {{ time: number } & import("./metrics.js").Rates} Sample */

const pause = 2000;
/** How many samples are kept: three minutes. */
const kept = 90;

export const live = {
  /** The id of the node that served this page. */
  node: "",
  /** @type {Status | undefined} */
  status: undefined,
  /** Why the last request failed. @type {Failure | undefined} */
  failure: undefined,
  /** When the node responded last. */
  responded: 0,
  /** Rates of this node, oldest first. @type {Sample[]} */
  samples: [],
  /** The token may use the node, but not see its status. */
  hidden: false,
};

/** @type {import("./metrics.js").Counters | undefined} */
let last;
let lastTime = 0;

const families = ["snipdb_httpapi_request_duration_seconds", "snipdb_fsm_commands_total"];

/** Polls once. */
async function refresh() {
  await loadRights();
  try {
    if (live.hidden) {
      // Asking for the status again would only fill the node's log with refusals. This request needs the token too,
      // so the page notices when that is revoked.
      await send("v1/access", { seconds: 5 });
      live.failure = undefined;
      live.responded = Date.now();
      return;
    }
    const response = await send("v1/cluster/status", { seconds: 5 });
    live.node = response.headers.get("X-Snipdb-Node") ?? live.node;
    live.status = response.json();
    if (!live.status?.leader) void beginOutage("readyz?consistency=linearizable");
    const text = await (
      await send(`metrics?${families.map((f) => `name[]=${f}`).join("&")}`, { seconds: 5 })
    ).text;
    const now = Date.now();
    const next = counters(text);
    if (last && now - lastTime < 5 * pause)
      live.samples.push({ time: now, ...rates(last, next, (now - lastTime) / 1000) });
    live.samples = live.samples.slice(-kept);
    last = next;
    lastTime = now;
    live.failure = undefined;
    live.responded = now;
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    live.hidden ||= error.code === "forbidden";
    const isConnected = error.code === "forbidden" || access.needed; // the page asks for a token itself
    live.failure = isConnected ? undefined : error;
  }
}

/** Whether polling should pause: the page is hidden, a token is needed, or the last request failed. */
export const resting = () => document.hidden || access.needed || live.failure !== undefined;

/** Milliseconds between the polls of a page. */
export const pollMs = 4000;

/**
 * Whether a time has come since a page was read. One more poll counts, in case the node's clock is a little behind.
 * @param {string | undefined} time @param {number} readAt
 */
export function hasPassedSince(time, readAt) {
  const ms = Date.parse(time ?? "");
  return readAt - pollMs < ms && ms <= Date.now();
}

/** Starts polling, and calls `redraw` after every response. @param {() => void} redraw */
export function watch(redraw) {
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  let timer;
  let busy = false;
  const turn = async () => {
    clearTimeout(timer);
    if (busy || document.hidden) return;
    busy = true;
    if (!access.needed) await refresh();
    busy = false;
    redraw();
    timer = setTimeout(turn, pause);
  };
  document.addEventListener("visibilitychange", turn);
  void turn();
}
