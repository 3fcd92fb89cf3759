// Shows the points of Qdrant's API as their program knows them: by their id, payload and collection's name.

import { ask, Failure } from "./api.js";
import { h } from "./draw.js";
import { isGenerated, mayBeCut } from "./facts.js";
import { excerpt } from "./format.js";

/** The text that the node stores for a point whose payload has none. */
export const noText = "-";

/** A point's number is stored with leading zeros, so that the ids sort by it. @param {string} id */
export const pointID = (id) => (/^#\d{20}$/.test(id) ? String(BigInt(id.slice(1))) : id);

/** @param {string} id */
export const pointName = (id) => `Point ${pointID(id)}`;

/** The id of the document that stores a point, if a text has the form of a point's id. @param {string} text */
export function storedID(text) {
  if (/^\d{1,20}$/.test(text)) return `#${text.padStart(20, "0")}`;
  return isGenerated(text) ? text.toLowerCase() : undefined;
}

/**
 * Whether a collection holds points, for an owner's token that may only read. Such a token gets no settings, but
 * Qdrant's API tells: it gives the snippets of all other collections ids like "DOCUMENT#INDEX".
 * @param {string} collection
 */
export async function listsPoints(collection) {
  const json = { limit: 1, with_payload: false };
  try {
    const { result } = await ask(`collections/${collection}/points/scroll`, { method: "POST", json });
    return result.points.length > 0 && !String(result.points[0].id).includes("#");
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    return false; // the points are worth showing as documents
  }
}

/**
 * The beginning of a payload, without the field whose text is shown beside it.
 * @param {{ metadata: Record<string, unknown> }} point @param {string} [text] as `recall` returns it, so perhaps cut
 */
export function payload({ metadata }, text = "") {
  const all = Object.entries(metadata);
  const continues = (/** @type {unknown} */ value) => typeof value === "string" && value.startsWith(text);
  const shown = text && (all.find(([, v]) => v === text) ?? (mayBeCut(text) && all.find(([, v]) => continues(v))));
  const fields = all.filter((field) => field !== shown);
  return fields.length > 0 && h("p.code.payload", null, excerpt(JSON.stringify(Object.fromEntries(fields))));
}

/** The name under which a collection of Qdrant's API is stored, as in package qdrantname. @param {string} name */
export function storedName(name) {
  if (/^\w[\w.-]*$/.test(name)) return name;
  const escape = (/** @type {number} */ byte) => `-${byte.toString(16).toUpperCase().padStart(2, "0")}`;
  return `_q.${name.replace(/\W/gu, (c) => (c === " " ? "." : [...new TextEncoder().encode(c)].map(escape).join("")))}`;
}

/** The name by which a program knows a stored collection. @param {string} stored */
export function shownName(stored) {
  if (!stored.startsWith("_q.")) return stored;
  const name = new URLSearchParams(`name=${stored.slice(3).replaceAll(".", "+").replaceAll("-", "%")}`).get("name");
  // A user may have chosen a name with the prefix that is no other name's escaped form, such as "_q.notes".
  return name && storedName(name) === stored ? name : stored;
}
