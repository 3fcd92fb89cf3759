import { inputOf, ownerOf, toJSON } from "./documents.js";
import { idOf } from "./values.js";

/** @import { DocumentInput, Operation, Owner } from "./index.js" */

/**
 * Returns an operation of a batch as the API takes it. The nodes refuse the fields that it can't have.
 *
 * @param {Operation<object> & { new?: boolean }} operation
 * @param {Owner | undefined} defaultOwner
 */
export function operationOf({ op, revision, new: absent, ...rest }, defaultOwner) {
  const conditions = { if_revision: revision, if_absent: absent };
  if (op === "put") {
    const { id, fields } = inputOf(/** @type {DocumentInput} */ (rest), defaultOwner);
    return { op: "put_doc", id, ...conditions, doc: fields };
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
