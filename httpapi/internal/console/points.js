// Shows the points of Qdrant's API as their program knows them: by their id and payload.

import { hasPoints } from "./collections.js";
import { h } from "./draw.js";
import { isGenerated } from "./facts.js";
import { excerpt } from "./format.js";

/** The text that the node stores for a point whose payload has none. */
export const noText = "-";

/** A point's number is stored with leading zeros, so that the ids sort by it. @param {string} id */
export const pointID = (id) => (/^#\d{20}$/.test(id) ? String(BigInt(id.slice(1))) : id);

/** @param {string} id */
export const pointName = (id) => `Point ${pointID(id)}`;

/**
 * Whether a document is a point. An owner's token that may only read gets no settings, so its id and text must tell.
 * @param {import("./api.js").Collection | undefined} settings @param {string} id @param {string | undefined} text
 */
export function isPoint(settings, id, text) {
  if (!isGenerated(id)) return false;
  return settings ? hasPoints(settings) : pointID(id) !== id || text === noText;
}

/**
 * The beginning of a payload, without the text that is shown beside it.
 * @param {{ metadata: Record<string, unknown> }} point @param {string} [text] or its beginning
 */
export function payload({ metadata }, text) {
  const fields = Object.entries(metadata).filter(([, v]) => !(text && typeof v === "string" && v.startsWith(text)));
  return fields.length > 0 && h("p.code.payload", null, excerpt(JSON.stringify(Object.fromEntries(fields))));
}
