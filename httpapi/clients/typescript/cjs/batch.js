"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.operationsOf = operationsOf;
const documents_js_1 = require("./documents.js");
const values_js_1 = require("./values.js");
function operationsOf(operations, collection) {
    const list = Symbol.iterator in Object(operations) ? [...operations] : undefined;
    if (!list?.every((operation) => operation && typeof operation === "object")) {
        throw new TypeError('snipdb: a batch is a list of operations, such as [{ op: "delete", id: "n1" }]');
    }
    const converted = list.map((operation) => operationOf(operation, collection));
    const hadVectors = converted.flatMap(({ id, doc }, i) => doc && list[i]?.op === "put" && (0, documents_js_1.omitsVectors)(list[i]) ? [{ id, owner: doc.owner }] : []);
    return { converted, hadVectors };
}
function operationOf({ op, revision, new: absent, ...rest }, collection) {
    const conditions = { if_revision: (0, values_js_1.revisionOf)(revision), if_absent: absent };
    if (op === "put") {
        const { id, fields } = (0, documents_js_1.inputOf)((rest), collection);
        return { op: "put_doc", id, ...conditions, doc: fields };
    }
    const { id, owner, ...given } = rest;
    const target = { id: (0, values_js_1.idOf)(id), owner: (0, documents_js_1.ownerOfRecord)((0, documents_js_1.allowedOwner)(owner, collection), collection), ...conditions };
    switch (op) {
        case "append": {
            const { fields } = (0, documents_js_1.inputOf)((rest));
            return { op: "append_snippets", ...fields, ...target };
        }
        case "update":
            return { op: "patch_doc", ...target, patch: (0, documents_js_1.toJSON)(given) };
        case "delete":
            return { op: "delete_doc", ...(0, documents_js_1.toJSON)(given), ...target, missing_ok: !revision };
    }
    throw new TypeError(`snipdb: op is one of put, append, update, delete, not ${JSON.stringify(op)}`);
}
