// A clock that takes no time: when nothing else is left to do, it jumps to the next timer.

/** @type {{ at: number, ring: () => void }[]} */
let timers = [];
let now = 0;
const immediate = globalThis.setImmediate;

performance.now = () => now;

// @ts-expect-error: it has what the client uses
globalThis.setTimeout = (/** @type {() => void} */ ring, milliseconds = 0) => {
  const timer = { at: now + milliseconds, ring };
  timers.push(timer);
  return timer;
};

// @ts-expect-error: as above
globalThis.clearTimeout = (/** @type {{ at: number }} */ timer) => {
  timers = timers.filter((other) => other !== timer);
};

/**
 * Waits for a promise while the clock runs.
 *
 * @template T
 * @param {Promise<T>} promise
 */
export async function run(promise) {
  let settled = false;
  const settle = () => void (settled = true);
  promise.then(settle, settle);
  for (let idle = 0; idle < 1000; idle++) {
    await new Promise((resolve) => immediate(resolve));
    if (settled) return promise;
    const [next] = timers.sort((a, b) => a.at - b.at);
    if (!next) continue;
    timers = timers.slice(1);
    now = Math.max(now, next.at);
    next.ring();
    idle = 0;
  }
  throw new Error("the call waits for nothing that will come");
}

/** Returns the time in seconds. */
export const seconds = () => now / 1000;

/** Lets time pass without ringing a timer, as a blocked event loop does. */
export const block = (/** @type {number} */ milliseconds) => void (now += milliseconds);
