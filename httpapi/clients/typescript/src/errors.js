/** @import { ErrorFields } from "./index.js" */

/** The error of a failed call. */
export class SnipdbError extends Error {
  name = "SnipdbError";

  /**
   * @param {string} detail
   * @param {ErrorFields} [more]
   */
  constructor(detail, { code = "", status = 0, outcome, field, id, requestID, attempts = 0, cause } = {}) {
    const what = `${code && `${code}: `}${id === undefined ? "" : `document "${id}": `}${detail}`;
    const doubt = outcome === "unknown" ? "; the write may have been applied" : "";
    super(`${what}${doubt}${requestID ? `; request ${requestID}` : ""}`, { cause });
    this.detail = detail;
    this.code = code;
    this.status = status;
    this.outcome = outcome;
    this.field = field;
    this.id = id;
    this.requestID = requestID;
    this.attempts = attempts;
  }
}

/** putMany stored all documents but some. */
export class PutManyError extends SnipdbError {
  name = "PutManyError";

  /** @param {readonly SnipdbError[]} errors one for each document that was refused */
  constructor(errors, refused = errors.length) {
    const { code, status, id, detail } = /** @type {SnipdbError} */ (errors[0]);
    super(`${detail} (${refused} refused, all others are stored)`, {
      code, status, ...(id !== undefined && { id }), outcome: "not_applied",
    });
    this.errors = errors;
  }
}
