"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.decodeVector = void 0;
exports.encodeVector = encodeVector;
exports.revivedVector = revivedVector;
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
    return new Uint8Array(numbers.buffer).toBase64();
}
function revivedVector(vector) {
    const keys = vector && vector.length === undefined ? Object.keys(vector) : [];
    return keys.length > 0 && keys.every((key, i) => key === String(i)) ? Object.values(vector) : vector;
}
const decodeVector = (text) => new Float32Array(Uint8Array.fromBase64(text).buffer);
exports.decodeVector = decodeVector;
