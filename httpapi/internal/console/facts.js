// Helpers for showing the facts that an agent has remembered. They load the text of untitled documents, and group the
// versions of replaced facts. The console asks the node which documents are former versions, and never decides that
// itself.

import { at, documentKey, Failure, ownedBy, query } from "./api.js";
import { read } from "./reads.js";

/** @typedef {import("./api.js").Document} Document */
/** @typedef {import("./api.js").Hit} Hit */
/**
 * @typedef {{
 *   id: string, owner?: import("./api.js").Owner, title?: string, text: string, snippet_count: number,
 *   metadata: Record<string, unknown>, created_at: string, updated_at: string, replaced_by?: string,
 *   current_id?: string, expires_at?: string, verbatim?: boolean, waits?: boolean, returns_at?: string,
 * }} Fact
 * The console adds the last two fields to a former version. `waits` means that it is current again once its successor
 * is gone, and `returns_at` is when the successor expires.
 */
/** @typedef {Map<string, Fact>} Facts by documentKey */

/** The maximum number of bytes that are loaded of each text. */
const textBytes = 1000;
/** How many characters of its text are shown as the heading of an untitled document. */
const headlineCharacters = 160;

/** Internal metadata fields, which identify a fact's text and link its versions. They mean nothing to a user. */
export const reservedFields = ["text_sha256", "_snipdb_replaced_by", "_snipdb_replaced_text"];

/** Whether a document is a version of a fact. @param {Document} one */
export const isFact = ({ metadata }) => reservedFields.some((name) => metadata?.[name]);

/** @param {Document | Hit} one */
export const hasLink = ({ metadata }) => Boolean(metadata?._snipdb_replaced_by);

/** Whether a former version is current again once its successor is gone. @param {Document | Hit} one */
function waits({ metadata }) {
  const mark = /** @type {Record<string, unknown> | undefined} */ (metadata._snipdb_replaced_text);
  const link = metadata._snipdb_replaced_by;
  return mark?.by === link && (mark?.suspended_by === link || mark?.needs_successor === true);
}

/** Whether an id is a UUID or the number of a point, which tell a reader nothing. @param {string} id */
export const isGenerated = (id) => /^([\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}|#\d{20})$/i.test(id);

/** The beginning of a text, in one line and without Markdown's marks of headings and bold text. @param {string} text */
export function headline(text) {
  const plain = text
    .slice(0, textBytes)
    .replace(/^#{1,6} +(\S.*)\n\s*(?=\S)/gm, "$1 · ")
    .replace(/^#{1,6} +/gm, "")
    .replace(/(?<!\S)\*\*(\S[^*]*)\*\*/g, "$1");
  const characters = [...plain.trim().replace(/\s+/g, " ")];
  return characters.slice(0, headlineCharacters).join("") + (characters.length > headlineCharacters ? " …" : "");
}

/** @param {Document | Hit} one @returns {string[]} */
export const tagsOf = ({ metadata }) => [metadata?.tags].flat().filter((tag) => typeof tag === "string");

/**
 * Loads the given documents as facts. For each one that has been replaced, it also loads the current version, provided
 * that the current version matches `filter`.
 * @param {string} collection @param {(Document | Hit)[]} documents @param {unknown} [filter]
 * @param {AbortSignal} [signal] @returns {Promise<Facts>}
 */
export async function loadFacts(collection, documents, filter, signal) {
  /** @type {Facts} */
  const known = new Map();
  /** @param {object} json */
  async function recall(json) {
    /** @type {{ facts: Fact[] }} */
    const { facts } = await read(at(collection, "recall"), {
      method: "POST",
      json: { ...json, max_text_bytes: textBytes },
      signal,
    });
    return facts;
  }
  const ownerKey = (/** @type {Document | Hit} */ { owner }) => JSON.stringify(owner);
  const reads = [...new Set(documents.map(ownerKey))].map(async (key) => {
    const own = documents.filter((one) => ownerKey(one) === key);
    const owner = own[0]?.owner;
    const facts = await recall({ owner, ids: own.map(({ id }) => id), history: true });
    const ids = facts.flatMap((fact) => fact.current_id ?? []);
    const current = ids.length > 0 ? await recall({ owner, ids, filter }) : [];
    for (const fact of [...facts, ...current]) known.set(documentKey(fact), fact);

    const waiting = facts.filter((fact) => fact.replaced_by && own.some((one) => one.id === fact.id && waits(one)));
    if (waiting.length === 0) return;
    // The successor may be a former version itself, or may not match the filter.
    const successors = await recall({ owner, ids: waiting.map((fact) => fact.replaced_by), history: true });
    for (const fact of waiting) {
      const end = successors.find((one) => documentKey(one) === documentKey({ id: fact.replaced_by ?? "", owner }));
      fact.waits = true;
      if (outlives(fact, end)) fact.returns_at = end?.expires_at;
    }
  });
  try {
    await Promise.all(reads);
  } catch (error) {
    // Behind a load balancer, the request may reach a node that isn't upgraded yet. The page then shows ids.
    if (!(error instanceof Failure) || error.code !== "route_not_found") throw error;
  }
  return known;
}

/** @param {Fact} fact @param {Fact | undefined} other */
function outlives(fact, other) {
  const end = (/** @type {Fact | undefined} */ one) => (one?.expires_at ? Date.parse(one.expires_at) : Infinity);
  return end(fact) > end(other);
}

/**
 * Loads the former versions that a document has replaced directly.
 * @param {string} collection @param {Document} doc @returns {Promise<Fact[]>}
 */
export async function loadFormerVersions(collection, doc) {
  if (!isFact(doc)) return [];
  const filter = JSON.stringify({ _snipdb_replaced_by: doc.id });
  /** @type {Fact[]} */
  const former = [];
  /** @type {string | undefined} */
  let cursor;
  do {
    /** @type {import("./api.js").Page<Document>} */
    const page = await read(at(collection, "docs") + query({ ...ownedBy(doc.owner), filter, cursor }));
    const facts = await loadFacts(collection, page.items);
    former.push(...page.items.flatMap((one) => facts.get(documentKey(one)) ?? []));
    cursor = page.next_cursor;
  } while (cursor);
  return former.filter((fact) => documentKey({ id: fact.replaced_by ?? "", owner: fact.owner }) === documentKey(doc));
}

/**
 * If a document is a former version, returns the current version, below which it is shown. Returns undefined for any
 * other document, or if the current version isn't in `facts`.
 * @param {Document | Hit} one @param {Facts} facts
 */
export function currentOf(one, facts) {
  const id = facts.get(documentKey(one))?.current_id;
  return id === undefined ? undefined : facts.get(documentKey({ id, owner: one.owner }));
}

/**
 * Reorders items so that each current version is followed by its former versions, newest first. Such a group appears
 * where the first of its members was in `items`. If the current version isn't in `items`, `itemOf` builds an item for
 * it from its fact and that first member.
 * @template {Document | Hit} T
 * @param {T[]} items @param {Facts} facts @param {(current: Fact, first: T) => T} itemOf @returns {T[]}
 */
export function withHistories(items, facts, itemOf) {
  const created = (/** @type {T} */ item) => Date.parse(facts.get(documentKey(item))?.created_at ?? "");
  /** @type {Map<string, T[]>} */
  const histories = new Map();
  for (const item of items) {
    const current = currentOf(item, facts);
    if (current) histories.set(documentKey(current), [...(histories.get(documentKey(current)) ?? []), item]);
  }
  /** @type {Set<T>} */
  const ordered = new Set();
  for (const item of items) {
    if (ordered.has(item)) continue;
    const current = currentOf(item, facts);
    const key = documentKey(current ?? item);
    ordered.add(current ? (items.find((other) => documentKey(other) === key) ?? itemOf(current, item)) : item);
    for (const former of histories.get(key)?.sort((a, b) => created(b) - created(a)) ?? []) ordered.add(former);
  }
  return [...ordered];
}
