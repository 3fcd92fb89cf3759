// The writes of one document's texts: put and append. Each is one request, so it is stored whole or not at all.
import { maxWriteBytes } from "./documents.js";
import { SnipdbError } from "./errors.js";
import { inPath } from "./scope.js";
import { VectorWait } from "./waiting.js";

/**
 * @import { PutOptions } from "./index.js"
 * @import { inputOf } from "./documents.js"
 * @import { Relative, Scope } from "./scope.js"
 */

// A write's timeout is multiplied by its size in units of maxWriteBytes, up to this factor. At this factor, the default
// timeout gives each attempt a minute, which is the most that nodes allow.
const maxTimeoutFactor = 6;
// How often appendOrCreate tries to append and then to create. A second round means that another writer has just
// created the document, and a third that it was also deleted again.
const maxCreateRounds = 3;

/**
 * @param {Scope} scope
 * @param {ReturnType<typeof inputOf>} input
 * @param {PutOptions & Pick<Relative, "revision" | "absent">} options
 */
export function putInput(scope, { id, fields, bytes }, options) {
  return storeTexts(scope, { method: "PUT", path: `/docs/${inPath(id)}`, body: fields, ...options }, id, bytes);
}

/**
 * Appends the texts of a document's input.
 *
 * @param {Scope} scope
 * @param {ReturnType<typeof inputOf>} input
 * @param {PutOptions} options
 */
export function append(scope, { id, fields, bytes }, options) {
  const { snippets, split } = /** @type {{ snippets: object[], split?: boolean }} */ (fields);
  const path = `/docs/${inPath(id)}/snippets`;
  return storeTexts(scope, { method: "POST", path, body: { snippets, split }, ...options }, id, bytes);
}

/**
 * Appends the texts of a document's input, or puts it if there is no such document. The put is conditional, so only one
 * of several concurrent writers creates the document, and the others append. It has the texts, so a refusal of them
 * leaves no empty document behind.
 *
 * @param {Scope} scope
 * @param {ReturnType<typeof inputOf>} input
 * @param {PutOptions} options
 */
export async function appendOrCreate(scope, input, options) {
  for (let round = 0; round < maxCreateRounds; round++) {
    try {
      return await append(scope, input, options);
    } catch (error) {
      if (!isRefusal(error, "not_found")) throw error;
    }
    try {
      return await putInput(scope, input, { ...options, absent: true });
    } catch (error) {
      if (!isRefusal(error, "already_exists")) throw error;
    }
  }
  // With an owner, ids are global: the id is taken, but this owner can't append to the document.
  const [code, detail] = scope.owner
    ? ["owner_conflict", "the id is taken by another owner's document; use another id, or ids per owner"]
    : ["write_conflict", "others keep creating and deleting the document; try again"];
  throw new SnipdbError(detail, { code, status: 409, outcome: "not_applied", id: input.id });
}

/**
 * Sends a put or an append, with a timeout that fits its size.
 *
 * @param {Scope} scope
 * @param {Omit<Relative, "wait"> & PutOptions} given
 * @param {string} id
 * @param {number} bytes the size of the snippets as stored
 */
async function storeTexts(scope, { wait, ...request }, id, bytes) {
  const vectorWait = new VectorWait(scope, request, { onlyTexts: request.method === "POST" });
  const factor = Math.min(Math.ceil(bytes / maxWriteBytes) || 1, maxTimeoutFactor);
  const timeout = factor * (request.timeout ?? scope.transport.timeout);
  const { stored, reply } = await scope.store({ ...request, wait: wait === "embedded", timeout });
  if (wait) stored.embedded = await vectorWait.after(reply, [{ owner: stored.owner, ids: [id] }]);
  return stored;
}

/**
 * Reports whether a write has failed with this code, and is sure not to be applied.
 *
 * @param {unknown} error
 * @param {string} code
 */
const isRefusal = (error, code) =>
  error instanceof SnipdbError && error.code === code && error.outcome === "not_applied";
