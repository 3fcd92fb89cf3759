"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.encodeVector = encodeVector;
exports.revivedVector = revivedVector;
exports.decodeVector = decodeVector;
function encodeVector(given) {
    const vector = revivedVector(given);
    if (typeof vector !== "object" || !(vector?.length >= 0) || !Array.from(vector).every((n) => typeof n === "number")) {
        throw new TypeError("snipdb: a vector is a list of numbers");
    }
    const bytes = new Uint8Array(Float32Array.from(vector).buffer);
    let text = "";
    for (let i = 0; i < bytes.length; i += 8192)
        text += String.fromCharCode(...bytes.subarray(i, i + 8192));
    return btoa(text);
}
function revivedVector(vector) {
    const keys = vector && vector.length === undefined ? Object.keys(vector) : [];
    return keys.length > 0 && keys.every((key, i) => key === String(i)) ? Object.values(vector) : vector;
}
function decodeVector(text) {
    const bytes = Uint8Array.from(atob(text), (char) => char.charCodeAt(0));
    return new Float32Array(bytes.buffer);
}
