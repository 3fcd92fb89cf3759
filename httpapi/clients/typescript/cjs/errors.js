"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.PutManyError = exports.SnipdbError = void 0;
class SnipdbError extends Error {
    name = "SnipdbError";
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
exports.SnipdbError = SnipdbError;
class PutManyError extends SnipdbError {
    name = "PutManyError";
    constructor(errors, refused = errors.length) {
        const { code, status, id, detail } = (errors[0]);
        super(`${detail} (${refused} refused, all others are stored)`, {
            code, status, ...(id !== undefined && { id }), outcome: "not_applied",
        });
        this.errors = errors;
    }
}
exports.PutManyError = PutManyError;
