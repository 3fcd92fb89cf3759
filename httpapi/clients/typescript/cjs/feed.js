"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.changesOf = changesOf;
const documents_js_1 = require("./documents.js");
const errors_js_1 = require("./errors.js");
const transport_js_1 = require("./transport.js");
const defaultWait = 25_000;
const outagePause = 1000;
async function* changesOf(transport, path, scope, options) {
    const { cursor: given, follow, vectors, onCaughtUp, maxWait = defaultWait, ...call } = options;
    let cursor = given ?? "";
    if (typeof cursor !== "string")
        throw new TypeError("snipdb: a cursor is a string, such as that of a change");
    if (!(maxWait > 0 && Number.isFinite(maxWait))) {
        throw new TypeError(`snipdb: maxWait is ${maxWait}, not above 0 milliseconds`);
    }
    let [caughtUp, connected] = [false, false];
    while (follow || !caughtUp) {
        const query = new URLSearchParams([...scope, cursor ? ["cursor", cursor] : ["limit", "1"]]);
        if (vectors)
            query.set("with_embeddings", "base64");
        const request = { ...call, path: `${path}/changes`, query, maxWait: caughtUp ? maxWait : 0 };
        caughtUp = false;
        let page;
        try {
            page = await read(transport, { method: "GET", ...request });
        }
        catch (error) {
            if ((0, errors_js_1.hasCode)(error, "cursor_expired") && cursor) {
                cursor = "";
                yield { reset: true, cursor: undefined };
                continue;
            }
            if (!follow || !connected || !isTransient(error))
                throw error;
            await (0, transport_js_1.sleep)((0.5 + Math.random()) * outagePause, call.signal);
            continue;
        }
        for (const [i, { document, ...change }] of page.changes.entries()) {
            call.signal?.throwIfAborted();
            const resume = i === page.changes.length - 1 ? page.cursor : cursor;
            yield { ...change, ...(document && { document: (0, documents_js_1.documentOf)(document) }), reset: false, cursor: resume };
        }
        [cursor, caughtUp, connected] = [page.cursor, !page.more, true];
        if (caughtUp)
            await onCaughtUp?.(cursor);
    }
}
async function read(transport, request) {
    try {
        return (await transport.call(request)).body;
    }
    catch (error) {
        if (!(0, errors_js_1.hasCode)(error, "wrong_cluster"))
            throw error;
    }
    return (await transport.call(request)).body;
}
const isTransient = (error) => error instanceof errors_js_1.SnipdbError && (error.status === 0 || (0, transport_js_1.retryOf)(error.code, error.status) !== "never");
