/** @import { Vector } from "./index.js" */

/**
 * Returns a vector as the API takes it: little-endian float32, in base64.
 *
 * @param {Vector} vector
 */
export function encodeVector(vector) {
  // Float32Array would take null for 0, and a string for its characters.
  if (typeof vector !== "object" || !(vector?.length >= 0) || !Array.from(vector).every((n) => typeof n === "number")) {
    throw new TypeError("snipdb: a vector is a list of numbers");
  }
  const bytes = new Uint8Array(Float32Array.from(vector).buffer);
  let text = "";
  for (let i = 0; i < bytes.length; i += 8192) text += String.fromCharCode(...bytes.subarray(i, i + 8192));
  return btoa(text);
}

/** @param {string} text */
export function decodeVector(text) {
  const bytes = Uint8Array.from(atob(text), (char) => char.charCodeAt(0));
  return new Float32Array(bytes.buffer);
}
