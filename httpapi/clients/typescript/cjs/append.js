"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.append = append;
exports.appendOrCreate = appendOrCreate;
const errors_js_1 = require("./errors.js");
const parts_js_1 = require("./parts.js");
const scope_js_1 = require("./scope.js");
const maxCreateRounds = 3;
function append(scope, { id, fields, bytes }, options) {
    const { snippets, split } = (fields);
    const path = `/docs/${(0, scope_js_1.inPath)(id)}/snippets`;
    return (0, parts_js_1.storeTexts)(scope, { method: "POST", path, body: { snippets, split }, ...options }, id, bytes);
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
            return await (0, parts_js_1.putInput)(scope, input, { ...options, absent: true });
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
const isRefusal = (error, code) => error instanceof errors_js_1.SnipdbError && error.code === code && error.outcome === "not_applied";
