import { inputOf, omitsVectors, ownerOf, toJSON } from "./documents.js";
import { idOf, revisionOf } from "./values.js";

/** @import { DocumentInput, Operation, Owner } from "./index.js" */
/** @import { Warner } from "./documents.js" */
/** @typedef {ReturnType<typeof inputOf>} Input */

/**
 * Returns the operations of a batch as the API takes them, the inputs of its puts, and the documents that are put
 * without their vectors.
 *
 * @param {Iterable<Operation<object>>} operations
 * @param {Owner | undefined} defaultOwner
 * @param {Warner} warner
 */
export function operationsOf(operations, defaultOwner, warner) {
  // Array.from would make an empty batch of a single operation.
  const list = Symbol.iterator in Object(operations) ? [...operations] : undefined;
  if (!list?.every((operation) => operation && typeof operation === "object")) {
    throw new TypeError('snipdb: a batch is a list of operations, such as [{ op: "delete", id: "n1" }]');
  }
  /** @type {Input[]} */
  const puts = [];
  const converted = list.map((operation) => {
    const { input, ...sent } = operationOf(operation, defaultOwner, warner);
    if (input) puts.push(input);
    return sent;
  });
  const hadVectors = converted.flatMap(({ id, doc }, i) =>
    doc && list[i]?.op === "put" && omitsVectors(list[i]) ? [{ id, owner: doc.owner }] : [],
  );
  return { converted, puts, hadVectors };
}

/**
 * Returns an operation of a batch as the API takes it, and the `input` of a put. The nodes refuse the fields that it
 * can't have.
 *
 * @param {Operation<object> & { new?: boolean }} operation
 * @param {Owner | undefined} defaultOwner
 * @param {Warner} warner
 * @returns {{ id: string, doc?: Input["fields"], input?: Input, [name: string]: unknown }}
 */
function operationOf({ op, revision, new: absent, ...rest }, defaultOwner, warner) {
  const conditions = { if_revision: revisionOf(revision), if_absent: absent };
  if (op === "put") {
    const input = inputOf(/** @type {DocumentInput} */ (rest), defaultOwner, warner);
    return { op: "put_doc", id: input.id, ...conditions, doc: input.fields, input };
  }
  const { id, owner, ...given } = rest;
  const target = { id: idOf(id), owner: ownerOf(owner) ?? defaultOwner, ...conditions };
  switch (op) {
    case "append": {
      const { fields } = inputOf(/** @type {DocumentInput} */ (rest), undefined);
      return { op: "append_snippets", ...fields, ...target };
    }
    case "update":
      return { op: "patch_doc", ...target, patch: toJSON(given) };
    case "delete":
      return { op: "delete_doc", ...toJSON(given), ...target, missing_ok: !revision };
  }
  throw new TypeError(`snipdb: op is one of put, append, update, delete, not ${JSON.stringify(op)}`);
}
