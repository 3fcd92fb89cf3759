// Helpers for showing the facts that an agent has remembered. They load the text of untitled documents, and group the
// versions of replaced facts. The console asks the node which documents are former versions, what will return and what
// a deletion would erase, and never decides that itself.

import { at, documentKey, Failure, ownedBy, query } from "./api.js";
import { read } from "./reads.js";
import { weakRelevance } from "./scores.js";

/** @typedef {import("./api.js").Document} Document */
/** @typedef {import("./api.js").Hit} Hit */
/**
 * @typedef {{
 *   id: string, owner?: import("./api.js").Owner, title?: string, text: string, snippet_count: number,
 *   metadata: Record<string, unknown>, created_at: string, updated_at: string, replaced_by?: string,
 *   current_id?: string, expires_at?: string, verbatim?: boolean, returns_at?: string, matched_id?: string,
 *   will_return?: { id: string, text: string }[], relevance?: number,
 * }} Fact
 */
/** @typedef {Map<string, Fact>} Facts by documentKey */

/** The maximum number of bytes that are loaded of each text. */
const textBytes = 1000;
/** How many characters of its text are shown as the heading of an untitled document. */
const headlineCharacters = 160;

/** Whether `recall` may have cut a text, which it does before a character of up to 4 bytes. @param {string} text */
export const mayBeCut = (text) => new TextEncoder().encode(text).length > textBytes - 4;

/** Internal metadata fields, which link the versions of a fact. They mean nothing to a user. */
export const linkFields = ["_snipdb_replaced_by", "_snipdb_replaced_text", "_snipdb_successor"];

/**
 * Whether metadata has the hash with which `remember` marks a fact. Anything else in that field is a program's own.
 * @param {Record<string, unknown> | undefined} metadata
 */
export const hasFactHash = (metadata) => /^[\da-f]{64}$/i.test(String(metadata?.text_sha256));

/** Whether a document is a version of a fact, provided that it is no point. @param {Document} one */
export const isFact = ({ metadata }) => hasFactHash(metadata) || linkFields.some((name) => metadata?.[name]);

/** @param {Document | Hit} one */
export const hasLink = ({ metadata }) => Boolean(metadata?._snipdb_replaced_by);

/** Whether an id is a UUID or the number of a point, which tell a reader nothing. @param {string} id */
export const isGenerated = (id) => /^([\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}|#\d{20})$/i.test(id);

/** The beginning of a text, in one line. @param {string} text */
export function headline(text) {
  const characters = [...text.slice(0, textBytes).trim().replace(/\s+/g, " ")];
  return characters.slice(0, headlineCharacters).join("") + (characters.length > headlineCharacters ? " …" : "");
}

/** @param {Document | Hit} one @returns {string[]} */
export const tagsOf = ({ metadata }) => [metadata?.tags].flat().filter((tag) => typeof tag === "string");

/** @param {string} collection @param {object} json @param {AbortSignal} [signal] @returns {Promise<Fact[]>} */
export async function recall(collection, json, signal) {
  const options = { method: "POST", json: { ...json, max_text_bytes: textBytes }, signal };
  return (await read(at(collection, "recall"), options)).facts;
}

/**
 * Loads the given documents as facts. For each one that has been replaced, it also loads the current version, provided
 * that the current version matches `filter`.
 * @param {string} collection @param {(Document | Hit)[]} documents @param {unknown} [filter]
 * @param {AbortSignal} [signal] @returns {Promise<Facts>}
 */
export async function loadFacts(collection, documents, filter, signal) {
  /** @type {Facts} */
  const known = new Map();
  const ownerKey = (/** @type {Document | Hit} */ { owner }) => JSON.stringify(owner);
  const reads = [...new Set(documents.map(ownerKey))].map(async (key) => {
    const own = documents.filter((one) => ownerKey(one) === key);
    const owner = own[0]?.owner;
    const facts = await recall(collection, { owner, ids: own.map(({ id }) => id), history: true }, signal);
    const ids = facts.flatMap((fact) => fact.current_id ?? []);
    const current = ids.length > 0 ? await recall(collection, { owner, ids, filter }, signal) : [];
    for (const fact of [...facts, ...current]) known.set(documentKey(fact), fact);
  });
  await Promise.all(reads);
  return known;
}

/**
 * Loads the current facts that a text search has missed or ranked too low, because only their former versions match.
 * @param {string} collection @param {import("./api.js").SearchRequest} search @param {Hit[]} hits
 * @param {AbortSignal} signal @returns {Promise<Fact[]>}
 */
export async function loadSuccessors(collection, { text, filter, owners, min_relevance, now, limit }, hits, signal) {
  try {
    // A second search would double the cost for the many collections that have no former versions.
    const former = { ...ownedBy(owners?.[0]), filter: '{"_snipdb_replaced_by":{"$exists":true}}', limit: 1 };
    const page = await read(at(collection, "docs") + query(former), { signal });
    if (page.items.length === 0 && !page.next_cursor) return [];
    const facts = await recall(collection, { text, filter, owners, min_relevance, now, limit }, signal);
    return facts.filter((fact) => {
      // A search by meaning finds every fact of a small collection, and every former version, however weakly.
      const own = hits.find((hit) => documentKey(hit) === documentKey(fact));
      return fact.matched_id && (!own || (fact.relevance ?? 0) > Math.max(own.relevance ?? 0, weakRelevance));
    });
  } catch (error) {
    if (signal.aborted || !(error instanceof Failure)) throw error;
    return []; // the hits are worth showing all the same
  }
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
