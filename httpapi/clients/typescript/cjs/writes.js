"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.putInput = putInput;
exports.append = append;
exports.appendOrCreate = appendOrCreate;
const documents_js_1 = require("./documents.js");
const errors_js_1 = require("./errors.js");
const scope_js_1 = require("./scope.js");
const waiting_js_1 = require("./waiting.js");
const maxTimeoutFactor = 6;
const maxCreateRounds = 3;
function putInput(scope, { id, fields, bytes }, options) {
    return storeTexts(scope, { method: "PUT", path: `/docs/${(0, scope_js_1.inPath)(id)}`, body: fields, ...options }, id, bytes);
}
function append(scope, { id, fields, bytes }, options) {
    const { snippets, split } = (fields);
    const path = `/docs/${(0, scope_js_1.inPath)(id)}/snippets`;
    return storeTexts(scope, { method: "POST", path, body: { snippets, split }, ...options }, id, bytes);
}
async function appendOrCreate(scope, input, options) {
    for (let round = 0; round < maxCreateRounds; round++) {
        try {
            return await append(scope, input, options);
        }
        catch (error) {
            if (!isRefusal(error, "not_found"))
                throw error;
        }
        try {
            return await putInput(scope, input, { ...options, absent: true });
        }
        catch (error) {
            if (!isRefusal(error, "already_exists"))
                throw error;
        }
    }
    const [code, detail] = scope.owner
        ? ["owner_conflict", "the id is taken by another owner's document; use another id, or ids per owner"]
        : ["write_conflict", "others keep creating and deleting the document; try again"];
    throw new errors_js_1.SnipdbError(detail, { code, status: 409, outcome: "not_applied", id: input.id });
}
async function storeTexts(scope, { wait, ...request }, id, bytes) {
    const vectorWait = new waiting_js_1.VectorWait(scope, request, { onlyTexts: request.method === "POST" });
    const factor = Math.min(Math.ceil(bytes / documents_js_1.maxWriteBytes) || 1, maxTimeoutFactor);
    const timeout = factor * (request.timeout ?? scope.transport.timeout);
    const { stored, reply } = await scope.store({ ...request, wait: wait === "embedded", timeout });
    if (wait)
        stored.embedded = await vectorWait.after(reply, [{ owner: stored.owner, ids: [id] }]);
    return stored;
}
const isRefusal = (error, code) => error instanceof errors_js_1.SnipdbError && error.code === code && error.outcome === "not_applied";
