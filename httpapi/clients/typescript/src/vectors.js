/** @import { Vector } from "./index.js" */

/**
 * Returns a vector as the API takes it: little-endian float32, in base64.
 *
 * @param {Vector} given
 */
export function encodeVector(given) {
  const vector = revivedVector(given);
  // Float32Array would take null for 0, and a string for its characters.
  if (typeof vector !== "object" || !(vector?.length >= 0) || !Array.from(vector).every((n) => typeof n === "number")) {
    throw new TypeError("snipdb: a vector is a list of numbers");
  }
  const bytes = new Uint8Array(Float32Array.from(vector).buffer);
  let text = "";
  for (let i = 0; i < bytes.length; i += 8192) text += String.fromCharCode(...bytes.subarray(i, i + 8192));
  return btoa(text);
}

/**
 * Restores a typed array that JSON has turned into an object with the keys 0, 1, 2, … Returns any other vector
 * unchanged.
 *
 * @param {Vector} vector
 * @returns {Vector}
 */
export function revivedVector(vector) {
  const keys = vector && vector.length === undefined ? Object.keys(vector) : [];
  return keys.length > 0 && keys.every((key, i) => key === String(i)) ? Object.values(vector) : vector;
}

/** @param {string} text */
export function decodeVector(text) {
  const bytes = Uint8Array.from(atob(text), (char) => char.charCodeAt(0));
  return new Float32Array(bytes.buffer);
}
