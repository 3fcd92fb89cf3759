// append, which adds texts to a document and can create it.
import { SnipdbError } from "./errors.js";
import { putInput, storeTexts } from "./parts.js";
import { inPath } from "./scope.js";

/**
 * @import { PutOptions } from "./index.js"
 * @import { inputOf } from "./documents.js"
 * @import { Scope } from "./scope.js"
 */

// How often appendOrCreate tries to append and then to create. A second round means that another writer has just
// created the document, and a third that it was also deleted again.
const maxCreateRounds = 3;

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
 * Reports whether a write has failed with this code, and is sure not to be applied.
 *
 * @param {unknown} error
 * @param {string} code
 */
const isRefusal = (error, code) =>
  error instanceof SnipdbError && error.code === code && error.outcome === "not_applied";
