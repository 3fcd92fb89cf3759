// The times of a document that is copied or put back in parts. The nodes take each part for an edit, which changes
// saved_at, and ends the expiry of a former version.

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
  if (!old || Date.parse(lastChange(body)) > Date.parse(lastChange(old))) return body;
  return contentOf(body) === contentOf(old) ? old : undefined;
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

/**
 * Returns what an edit changes. Metadata that was read has its keys in the order of an export.
 *
 * @param {Body} doc
 */
function contentOf(doc) {
  const texts = doc.snippets.map(({ content }) => content);
  const times = [written(doc), doc.expires_at ?? ""].map(Date.parse);
  return JSON.stringify([texts, doc.title ?? "", doc.metadata ?? {}, times]);
}
