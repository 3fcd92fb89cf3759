"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.PutManyError = exports.afterChanges = exports.hasCode = exports.errorOf = exports.QuotaError = exports.SnipdbError = void 0;
exports.amended = amended;
exports.failBeforeWrite = failBeforeWrite;
class SnipdbError extends Error {
    name = "SnipdbError";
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
exports.SnipdbError = SnipdbError;
class QuotaError extends SnipdbError {
    name = "QuotaError";
    constructor(detail, { resource = "", limit = 0, used = 0, requested = 0 }, more) {
        super(detail, { ...more, code: "quota_exceeded" });
        this.resource = resource;
        this.limit = limit;
        this.used = used;
        this.requested = requested;
    }
}
exports.QuotaError = QuotaError;
const errorOf = ({ code, quota }, detail, more) => code === "quota_exceeded" ? new QuotaError(detail, quota ?? {}, more) : new SnipdbError(detail, { ...more, code });
exports.errorOf = errorOf;
function amended(error, { detail = error.detail, ...changes }) {
    const more = { ...error, cause: error.cause, ...changes };
    return error instanceof QuotaError ? new QuotaError(detail, error, more) : new SnipdbError(detail, more);
}
const hasCode = (error, ...codes) => error instanceof SnipdbError && codes.includes(error.code);
exports.hasCode = hasCode;
function failBeforeWrite(error) {
    throw error instanceof SnipdbError && !error.outcome ? amended(error, { outcome: "not_applied" }) : error;
}
const afterChanges = (error) => (error instanceof SnipdbError ? amended(error, { outcome: "unknown" }) : error);
exports.afterChanges = afterChanges;
class PutManyError extends SnipdbError {
    name = "PutManyError";
    constructor(errors, refused = errors.length, changed = false) {
        const { code, status, id, detail } = (errors[0]);
        const outcome = changed || errors.some((error) => error.outcome === "unknown") ? "unknown" : "not_applied";
        super(`${detail} (${refused} refused, all others are stored)`, {
            code, status, ...(id !== undefined && { id }), outcome,
        });
        this.errors = errors;
    }
}
exports.PutManyError = PutManyError;
