// The times of a document that is copied or put back. The nodes take each part of a document for an edit, which changes
// saved_at, and ends the expiry of a former version.
import { isObject } from "./documents.js";

/**
 * @typedef {Partial<Record<"created_at" | "renewed_at" | "saved_at" | "expires_at", string>>} Times
 * @typedef {Times & { snippets: { content?: string }[], title?: string, metadata?: Record<string, any> }} Body
 * @typedef {Body & { updatedAt: Date }} Replaced a line of an export, with the time of its revision
 */

// How an older node refuses a time, and how a new one does for an older shard. An import's results name no field.
const timeRefusal = /^the field "(?:\S+\.doc\.)?(saved_at|renewed_at)" is unknown|^(saved_at) needs all nodes/;
export const oldClusterWarning =
  "the cluster is too old to store when copies were last changed; they are stored without that time";
const maxExpiresMs = 253_402_300_799_999; // the end of the year 9999, the last time that the API takes

/**
 * Removes from puts the time for which a refusal says the cluster is too old, and reports whether any had it.
 *
 * @param {Record<string, any>[]} puts
 * @param {string} [detail]
 */
export function dropRefusedTime(puts, detail = "") {
  const refusal = timeRefusal.exec(detail);
  const name = refusal?.[1] ?? refusal?.[2];
  if (!name || !puts.some((put) => name in put)) return false;
  for (const put of puts) delete put[name];
  return true;
}

/**
 * Returns the patches that give parts the times of one put. They are separate, because an older cluster refuses
 * saved_at.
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
 * Returns the expiry after a put that has one. A former version's new text must not expire with its successor.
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
 * Returns the time of the last change after a put, or nothing for an edit.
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
 * Returns what an edit changes, as canonical JSON.
 *
 * @param {Body} doc
 */
function contentOf(doc) {
  const content = [textsOf(doc), doc.title ?? "", doc.metadata ?? {}, Date.parse(written(doc)), expiryOf(doc)];
  return JSON.stringify(content, (_, value) =>
    isObject(value) ? Object.fromEntries(Object.keys(value).sort().map((key) => [key, value[key]])) : value);
}
