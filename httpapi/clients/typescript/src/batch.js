import { allowedOwner, inputOf, omitsVectors, ownerOfRecord, toJSON } from "./documents.js";
import { idOf, revisionOf } from "./values.js";

/** @import { DocumentInput, Operation, Owner } from "./index.js" */
/** @import { Target } from "./documents.js" */

/**
 * Returns the operations of a batch in the API's format. Also returns the documents to be put that were read without
 * their vectors, and so may lose them.
 *
 * @param {Iterable<Operation<object>>} operations
 * @param {Target} collection
 */
export function operationsOf(operations, collection) {
  // Array.from would make an empty batch of a single operation.
  const list = Symbol.iterator in Object(operations) ? [...operations] : undefined;
  if (!list?.every((operation) => operation && typeof operation === "object")) {
    throw new TypeError('snipdb: a batch is a list of operations, such as [{ op: "delete", id: "n1" }]');
  }
  const converted = list.map((operation) => operationOf(operation, collection));
  const hadVectors = converted.flatMap(({ id, doc }, i) =>
    doc && list[i]?.op === "put" && omitsVectors(list[i]) ? [{ id, owner: doc.owner }] : [],
  );
  return { converted, hadVectors };
}

/**
 * Converts an operation of a batch to the API's format. Invalid fields are passed on, for the nodes to refuse.
 *
 * @param {Operation<object> & { new?: boolean }} operation
 * @param {Target} collection
 * @returns {{
 *   id: string, owner?: Owner, doc?: { owner: Owner | undefined }, patch?: { title?: unknown },
 *   [name: string]: unknown,
 * }}
 */
function operationOf({ op, revision, new: absent, ...rest }, collection) {
  const conditions = { if_revision: revisionOf(revision), if_absent: absent };
  if (op === "put") {
    const { id, fields } = inputOf(/** @type {DocumentInput} */ (rest), collection);
    return { op: "put_doc", id, ...conditions, doc: fields };
  }
  const { id, owner, ...given } = rest;
  const target = { id: idOf(id), owner: ownerOfRecord(allowedOwner(owner, collection), collection), ...conditions };
  switch (op) {
    case "append": {
      const { fields } = inputOf(/** @type {DocumentInput} */ (rest));
      return { op: "append_snippets", ...fields, ...target };
    }
    case "update":
      return { op: "patch_doc", ...target, patch: toJSON(given) };
    case "delete":
      return { op: "delete_doc", ...toJSON(given), ...target, missing_ok: !revision };
  }
  throw new TypeError(`snipdb: op is one of put, append, update, delete, not ${JSON.stringify(op)}`);
}
