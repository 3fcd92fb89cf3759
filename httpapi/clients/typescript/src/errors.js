/** @import { ErrorFields, QuotaFigures } from "./index.js" */

/** The error of a failed call. */
export class SnipdbError extends Error {
  name = "SnipdbError";

  /**
   * @param {string} detail
   * @param {ErrorFields} [more]
   */
  constructor(detail, { code = "", status = 0, outcome, field, id, operation, requestID, attempts = 0, cause } = {}) {
    const what = `${code && `${code}: `}${id === undefined ? "" : `document "${id}": `}${detail}`;
    const doubt = outcome === "unknown" ? "; the write may have been applied" : "";
    super(`${what}${doubt}${requestID ? `; request ${requestID}` : ""}`, { cause });
    this.detail = detail;
    this.code = code;
    this.status = status;
    this.outcome = outcome;
    this.field = field;
    this.id = id;
    this.operation = operation;
    this.requestID = requestID;
    this.attempts = attempts;
  }
}

/** A write that would take its owner beyond the collection's quota. */
export class QuotaError extends SnipdbError {
  name = "QuotaError";

  /**
   * @param {string} detail
   * @param {Partial<QuotaFigures>} figures
   * @param {ErrorFields} [more]
   */
  constructor(detail, { resource = "", limit = 0, used = 0, requested = 0 }, more) {
    super(detail, { ...more, code: "quota_exceeded" });
    this.resource = resource;
    this.limit = limit;
    this.used = used;
    this.requested = requested;
  }
}

/**
 * Returns the error for a node's problem details, or for the result of an import's line.
 *
 * @param {{ code?: string, quota?: QuotaFigures }} problem
 * @param {string} detail
 * @param {ErrorFields} more
 */
export const errorOf = ({ code, quota }, detail, more) =>
  code === "quota_exceeded" ? new QuotaError(detail, quota ?? {}, more) : new SnipdbError(detail, { ...more, code });

/**
 * Returns a copy of an error with some fields changed. The message is made of them, so they can't be assigned.
 *
 * @param {SnipdbError} error
 * @param {ErrorFields & { detail?: string }} changes
 */
export function amended(error, { detail = error.detail, ...changes }) {
  const more = { ...error, cause: error.cause, ...changes };
  return error instanceof QuotaError ? new QuotaError(detail, error, more) : new SnipdbError(detail, more);
}

/**
 * @param {unknown} error
 * @param {string[]} codes
 */
export const hasCode = (error, ...codes) => error instanceof SnipdbError && codes.includes(error.code);

/**
 * Rethrows the error of a read that prepares a write, with the outcome "not_applied". To the caller, it is the write
 * that has failed, and a failed write must have an outcome.
 *
 * @param {unknown} error
 * @returns {never}
 */
export function failBeforeWrite(error) {
  throw error instanceof SnipdbError && !error.outcome ? amended(error, { outcome: "not_applied" }) : error;
}

/**
 * Returns the error with the outcome "unknown", for a call that has already changed documents. "not_applied" would
 * wrongly promise that nothing has changed.
 *
 * @param {unknown} error
 */
export const afterChanges = (error) => (error instanceof SnipdbError ? amended(error, { outcome: "unknown" }) : error);

/** putMany stored all documents but some. */
export class PutManyError extends SnipdbError {
  name = "PutManyError";

  /** @param {readonly SnipdbError[]} errors one for each document that was refused */
  constructor(errors, refused = errors.length, changed = false) {
    const { code, status, id, detail } = /** @type {SnipdbError} */ (errors[0]);
    const outcome = changed || errors.some((error) => error.outcome === "unknown") ? "unknown" : "not_applied";
    super(`${detail} (${refused} refused, all others are stored)`, {
      code, status, ...(id !== undefined && { id }), outcome,
    });
    this.errors = errors;
  }
}
