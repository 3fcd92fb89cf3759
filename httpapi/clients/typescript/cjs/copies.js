"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.vectorGuard = vectorGuard;
const documents_js_1 = require("./documents.js");
const errors_js_1 = require("./errors.js");
function vectorGuard(scope, { many, timeout, signal }) {
    let embedder;
    return async (doc, id, owner) => {
        if (embedder || !(0, documents_js_1.omitsVectors)(doc))
            return undefined;
        const read = () => scope.forOwner(owner).get(id, { timeout, signal, consistency: "linearizable" });
        const stored = (0, documents_js_1.isSameOwner)((0, documents_js_1.ownerOf)(doc.owner), owner) && (await read().catch(errors_js_1.failBeforeWrite));
        const isOriginal = stored && (0, documents_js_1.omitsVectors)(stored) && stored.content === doc.content;
        if (many || !isOriginal)
            embedder ??= (await scope.settings.embedder({ timeout, signal })) ?? "";
        if (embedder || isOriginal)
            return undefined;
        const detail = "the copy would lose its vectors, because the document was read without them and the collection has no " +
            "embedder. Read it with { vectors: true }, or to copy only its texts, put { id, content }";
        const problem = { code: "invalid_field", status: 422, field: "vectors", id };
        return new errors_js_1.SnipdbError(detail, { ...problem, outcome: "not_applied" });
    };
}
