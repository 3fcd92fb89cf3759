// Preserves the timestamps of a document that is copied, or restored after a failed write.
//
// When a document is written in parts, the nodes treat each part as an edit. An edit changes saved_at. In a former
// version of a fact, it also cancels the expiry inherited from the successor. The client corrects both with patches
// afterwards.
import { isObject } from "./documents.js";

/**
 * @typedef {Partial<Record<"created_at" | "renewed_at" | "saved_at" | "expires_at", string>>} Times
 * @typedef {Times & { snippets: { content?: string }[], title?: string, metadata?: Record<string, any> }} Body
 * @typedef {Body & { updatedAt: Date }} Replaced the exported document that a put replaces, with its updatedAt
 */

const maxExpiresMs = 253_402_300_799_999; // the end of the year 9999, the last time that the API takes

/**
 * Returns the patches that give a document written in parts the timestamps that a single put would have set. expires_at
 * and saved_at get separate patches, so that the expiry is set even if an older cluster refuses saved_at.
 *
 * @param {Body} body
 * @param {Replaced | undefined} old
 */
export function timePatches(body, old) {
  const patches = [];
  if (body.expires_at) patches.push({ expires_at: expiryAfter(body, old) });
  const savedAt = savedAfter(body, old);
  if (savedAt) patches.push({ saved_at: savedAt });
  return patches;
}

/**
 * Returns the expiry that the nodes would store for a single put with expires_at. That is normally the given expiry.
 * The exception is a former version of a fact that has inherited this expiry from its successor: if the put changes the
 * text, the document gets its original expiry back.
 *
 * @param {Body} body
 * @param {Body | undefined} old
 */
function expiryAfter(body, old) {
  const { expires_ms: inherited, own_expires_ms: own } = old?.metadata?.["_snipdb_replaced_text"] ?? {};
  const isInherited = old && expiryOf(old) === inherited && expiryOf(body) === inherited;
  if (!isInherited || textsOf(body) === textsOf(old)) return body.expires_at;
  if (own === 0) return null;
  const isLater = Number.isInteger(own) && own > inherited && own <= maxExpiresMs;
  return isLater ? new Date(own).toISOString() : body.expires_at;
}

/**
 * Returns the saved_at that a single put would store, or nothing if the put is an edit and gets the current time.
 *
 * @param {Body} body
 * @param {Replaced | undefined} old
 */
function savedAfter(body, old) {
  if (!body.created_at) return undefined;
  if (!old) return lastChange(body);
  const wasCopy = Date.parse(lastChange(old)) < old.updatedAt.getTime();
  if (wasCopy && Date.parse(lastChange(body)) > Date.parse(lastChange(old))) return lastChange(body);
  return contentOf(body) === contentOf(old) ? lastChange(old) : undefined;
}

/** @param {Times} doc */
const written = (doc) => doc.renewed_at ?? doc.created_at ?? "";

/** @param {Times} doc */
const lastChange = (doc) => doc.saved_at ?? written(doc);

/** @param {Times} doc */
const expiryOf = (doc) => (doc.expires_at ? Date.parse(doc.expires_at) : 0);

/** @param {Body} doc */
const textsOf = (doc) => JSON.stringify(doc.snippets.map(({ content }) => content));

/**
 * Returns the fields that are compared to decide whether a put is an edit, as canonical JSON.
 *
 * @param {Body} doc
 */
function contentOf(doc) {
  const content = [textsOf(doc), doc.title ?? "", doc.metadata ?? {}, Date.parse(written(doc)), expiryOf(doc)];
  return JSON.stringify(content, (_, value) =>
    isObject(value) ? Object.fromEntries(Object.keys(value).sort().map((key) => [key, value[key]])) : value);
}
