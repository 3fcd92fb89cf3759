"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.encodeVector = encodeVector;
exports.revivedVector = revivedVector;
exports.decodeVector = decodeVector;
const NodeBuffer = (globalThis).Buffer;
const notAVector = () => new TypeError("snipdb: a vector is a list of numbers");
function encodeVector(given) {
    const vector = revivedVector(given);
    if (typeof vector !== "object" || !(vector?.length >= 0))
        throw notAVector();
    const numbers = new Float32Array(vector.length);
    for (let i = 0; i < numbers.length; i++) {
        const number = vector[i];
        if (typeof number !== "number")
            throw notAVector();
        numbers[i] = number;
    }
    if (NodeBuffer)
        return NodeBuffer.from(numbers.buffer).toString("base64");
    const bytes = new Uint8Array(numbers.buffer);
    let text = "";
    for (let i = 0; i < bytes.length; i += 8192) {
        text += Reflect.apply(String.fromCharCode, null, bytes.subarray(i, i + 8192));
    }
    return btoa(text);
}
function revivedVector(vector) {
    const keys = vector && vector.length === undefined ? Object.keys(vector) : [];
    return keys.length > 0 && keys.every((key, i) => key === String(i)) ? Object.values(vector) : vector;
}
function decodeVector(text) {
    if (NodeBuffer)
        return new Float32Array(new Uint8Array(NodeBuffer.from(text, "base64")).buffer);
    const chars = atob(text);
    const bytes = new Uint8Array(chars.length);
    for (let i = 0; i < bytes.length; i++)
        bytes[i] = chars.charCodeAt(i);
    return new Float32Array(bytes.buffer);
}
