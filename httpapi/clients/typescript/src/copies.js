// The times of a document that is copied or put back in parts. The nodes take each part for an edit, which changes
// saved_at, and ends the expiry of a former version.
import { isObject } from "./documents.js";

/**
 * @typedef {Partial<Record<"created_at" | "renewed_at" | "saved_at" | "expires_at", string>>} Times
 * @typedef {Times & { snippets: { content?: string }[], title?: string, metadata?: object }} Body
 */

/**
 * Returns the version whose times stay when a put replaces a line of an export, or nothing if it is an edit.
 *
 * @param {Body} body
 * @param {string | undefined} line
 * @returns {Times | undefined}
 */
export function originalOf(body, line) {
  if (!body.created_at) return undefined;
  const old = line && JSON.parse(line);
  if (!old) return body;
  const isNewer = Date.parse(lastChange(body)) > Date.parse(lastChange(old));
  if (!isNewer) return contentOf(body) === contentOf(old) ? old : undefined;
  // This expiry is left to the nodes: a former version's new text must not expire with its successor.
  const mayBeInherited = textsOf(body) !== textsOf(old) && expiryOf(body) === expiryOf(old);
  return mayBeInherited ? { saved_at: lastChange(body) } : body;
}

/**
 * Returns the patches that restore the times. They are separate, because an older cluster refuses saved_at.
 *
 * @param {Times} original
 */
export function timePatches(original) {
  const expiry = original.expires_at ? [{ expires_at: original.expires_at }] : [];
  return [...expiry, { saved_at: lastChange(original) }];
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
