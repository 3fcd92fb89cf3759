import { sleep } from "./transport.js";

const pollInterval = 10; // milliseconds between checks whether an update is first in the queue
const lease = 5000; // milliseconds for which one attempt may block the other updates, in case its function is slow

/** @type {UpdateTicket[]} */
const queue = []; // shared by all clients

/**
 * The place of an update in the queue of updates to the same document.
 *
 * Each successful update makes all concurrent ones fail their revision check, so an unlucky update could starve. After
 * its first failure, an update therefore joins a FIFO queue that this process shares.
 */
export class UpdateTicket {
  #document;
  #end;
  #until = 0; // when the lease ends; after that, the other updates no longer wait for this one

  /**
   * @param {string} document
   * @param {number} end the deadline of the update
   */
  constructor(document, end) {
    this.#document = document;
    this.#end = end;
  }

  /**
   * Waits for the updates that are ahead in the queue. Usually there are none.
   *
   * @param {AbortSignal} [signal]
   */
  async wait(signal) {
    for (let now = performance.now(); now < this.#end; now = performance.now()) {
      this.#until = now + lease;
      const first = queue.find((other) => other.#document === this.#document && other.#until > now);
      if (!first || first === this) return;
      this.enqueue();
      await sleep(pollInterval, signal);
    }
  }

  enqueue() {
    if (!queue.includes(this)) queue.push(this);
  }

  leave() {
    const place = queue.indexOf(this);
    if (place >= 0) queue.splice(place, 1);
  }
}
