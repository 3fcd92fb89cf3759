"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.avoidingSilentConnections = avoidingSilentConnections;
const suspicion = 120_000;
const globalDispatcher = Symbol.for("undici.globalDispatcher.2");
function http1Dispatcher() {
    const withoutHTTP2 = (dispatch) => (options, handler) => dispatch({ ...options, allowH2: false }, handler);
    return (globalThis)[globalDispatcher]?.compose?.(withoutHTTP2);
}
function avoidingSilentConnections(fetch) {
    const suspectUntil = new Map();
    return (url, init) => {
        const { origin } = new URL(String(url), globalThis.location?.href);
        init?.signal?.addEventListener("abort", () => suspectUntil.set(origin, performance.now() + suspicion));
        const isSuspect = performance.now() < (suspectUntil.get(origin) ?? 0);
        const dispatcher = isSuspect ? { dispatcher: http1Dispatcher() } : {};
        return fetch(url, { ...init, ...dispatcher });
    };
}
