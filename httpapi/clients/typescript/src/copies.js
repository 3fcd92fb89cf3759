// The times of a document that is copied or put back. The nodes take each part of a document for an edit, which changes
// saved_at, and ends the expiry of a former version.
import { isObject } from "./documents.js";
import { SnipdbError, amended } from "./errors.js";

/**
 * @import { CallOptions } from "./index.js"
 * @import { Transport } from "./transport.js"
 * @typedef {Partial<Record<"created_at" | "renewed_at" | "saved_at" | "expires_at", string>>} Times
 * @typedef {Times & { snippets: { content?: string }[], title?: string, metadata?: Record<string, any> }} Body
 * @typedef {Body & { updatedAt: Date }} Replaced a line of an export, with the time of its revision
 * @typedef {CallOptions & { begun?: boolean }} ProbeOptions begun: the call may have stored other documents
 */

const probeTTL = 60_000; // milliseconds for which a client remembers whether its cluster stores the times
const probeRefusals = [400, 403, 404]; // a write may pass all the same, or create the collection
const oldClusterWarning =
  "the cluster is too old to store when copies were last changed; they keep only their createdAt";
const maxExpiresMs = 253_402_300_799_999; // the end of the year 9999, the last time that the API takes

/** @type {WeakMap<Transport, { storesTimes: boolean, until: number }>} */
const probes = new WeakMap();

/**
 * Adds the times of a copy to its fields, unless the cluster is too old for them.
 *
 * @param {{ fields: object, times: Times | undefined }} copy
 * @param {Transport} transport
 * @param {string} path of the collection
 * @param {ProbeOptions} options
 */
export async function addTimes({ fields, times }, transport, path, options) {
  if (!times) return;
  let probe = probes.get(transport);
  if (!probe || performance.now() >= probe.until) {
    probe = { storesTimes: await storesTimes(transport, path, options), until: performance.now() + probeTTL };
    probes.set(transport, probe);
  }
  if (probe.storesTimes) Object.assign(fields, { ...times, ...fields });
  else transport.warnOnce(oldClusterWarning);
}

/**
 * Asks for a list with the times, which a cluster refuses if it can't store them.
 *
 * @param {Transport} transport
 * @param {string} path
 * @param {ProbeOptions} options
 */
async function storesTimes(transport, path, { timeout, signal, begun }) {
  const query = new URLSearchParams({ with_saved_at: "true", limit: "1", partial: "true" });
  try {
    await transport.call({ method: "GET", path: `${path}/docs`, query, consistency: "local", timeout, signal });
    return true;
  } catch (error) {
    if (!(error instanceof SnipdbError)) throw error;
    if (!probeRefusals.includes(error.status)) throw amended(error, { outcome: begun ? "unknown" : "not_applied" });
    return error.code !== "invalid_parameter";
  }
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
