// Reads of data. They see every acknowledged write. Without a leader they show local data, and the frame says so.

import { Failure, send } from "./api.js";

/** @typedef {import("./api.js").Options} Options */

/** Milliseconds between two attempts to find the end of an outage. */
const pause = 2000;

/** `active` is set while reads show local data, and `changed` is called when that begins or ends. */
export const outage = { active: false, changed: () => {} };

/** Ends the reads that still wait for a leader when an outage begins. */
let waiting = new AbortController();

/** Like `send`, for a request that changes nothing. @param {string} path @param {Options} [options] */
export async function sendRead(path, options = {}) {
  if (!outage.active) {
    const signal = AbortSignal.any([waiting.signal, ...(options.signal ? [options.signal] : [])]);
    try {
      return await send(path, { ...options, signal });
    } catch (error) {
      if (error instanceof Failure && ["no_leader", "behind"].includes(error.code)) void beginOutage(path, options);
      if (!outage.active || options.signal?.aborted) throw error;
    }
  }
  return send(`${path}${path.includes("?") ? "&" : "?"}consistency=local`, options);
}

/** Sends a read, and returns the JSON of its response. @param {string} path @param {Options} [options] */
export const read = async (path, options) => (await sendRead(path, options)).json();

/**
 * Makes all reads local, until a request that needs the missing leader is served.
 * @param {string} path @param {Options} [options]
 */
export async function beginOutage(path, options) {
  if (outage.active) return;
  outage.active = true;
  waiting.abort();
  waiting = new AbortController();
  outage.changed();
  for (let lasts = true; lasts; ) {
    await new Promise((resume) => setTimeout(resume, pause));
    lasts = await send(path, { ...options, signal: undefined }).then(
      () => false,
      (/** @type {Failure} */ failure) => failure.status === 0 || failure.status >= 500,
    );
  }
  outage.active = false;
  outage.changed();
}
