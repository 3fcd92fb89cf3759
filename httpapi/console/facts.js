// What an agent remembers: the texts of documents without a title, and the versions of replaced facts. Only the node
// decides what a former version is.

import { ask, at, documentKey, Failure, ownedBy, query } from "./api.js";

/** @typedef {import("./api.js").Document} Document */
/** @typedef {import("./api.js").Hit} Hit */
/**
 * @typedef {{
 *   id: string, owner?: import("./api.js").Owner, title?: string, text: string, snippet_count: number,
 *   metadata: Record<string, unknown>, created_at: string, updated_at: string, replaced_by?: string,
 *   current_id?: string,
 * }} Fact
 */
/** @typedef {Map<string, Fact>} Facts by documentKey */

/** How much of a text is read. */
const textBytes = 1000;
/** How many characters of a text stand in for a title. */
const headlineCharacters = 160;

/** The fields of the metadata that recognise a text and link its versions. They mean nothing to a reader. */
export const reservedFields = ["text_sha256", "_snipdb_replaced_by", "_snipdb_replaced_text"];

/** @param {Document | Hit} one */
export const hasLink = ({ metadata }) => Boolean(metadata?._snipdb_replaced_by);

/** Whether an id is a UUID, which tells a reader nothing. @param {string} id */
export const isGenerated = (id) => /^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/i.test(id);

/** The beginning of a text, in one line. @param {string} text */
export function headline(text) {
  const characters = [...text.slice(0, textBytes).trim().replace(/\s+/g, " ")];
  return characters.slice(0, headlineCharacters).join("") + (characters.length > headlineCharacters ? " …" : "");
}

/** @param {Document | Hit} one @returns {string[]} */
export const tagsOf = ({ metadata }) => [metadata?.tags].flat().filter((tag) => typeof tag === "string");

/**
 * Reads documents as facts, and the current versions of those that are replaced, as far as these match the filter.
 * @param {string} collection @param {(Document | Hit)[]} documents @param {unknown} [filter]
 * @param {AbortSignal} [signal] @returns {Promise<Facts>}
 */
export async function loadFacts(collection, documents, filter, signal) {
  /** @type {Facts} */
  const known = new Map();
  /** @param {object} json */
  async function recall(json) {
    /** @type {{ facts: Fact[] }} */
    const { facts } = await ask(at(collection, "recall"), {
      method: "POST",
      json: { ...json, max_text_bytes: textBytes },
      signal,
    });
    for (const fact of facts) known.set(documentKey(fact), fact);
    return facts;
  }
  const ownerKey = (/** @type {Document | Hit} */ { owner }) => JSON.stringify(owner);
  const reads = [...new Set(documents.map(ownerKey))].map(async (key) => {
    const own = documents.filter((one) => ownerKey(one) === key);
    const owner = own[0]?.owner;
    const facts = await recall({ owner, ids: own.map(({ id }) => id), history: true });
    const ids = facts.flatMap((fact) => fact.current_id ?? []);
    if (ids.length > 0) await recall({ owner, ids, filter });
  });
  try {
    await Promise.all(reads);
  } catch (error) {
    // Behind a load balancer, the request may reach a node that isn't upgraded yet. The page then shows ids.
    if (!(error instanceof Failure) || error.code !== "route_not_found") throw error;
  }
  return known;
}

/**
 * Whether a fact may have former versions, which stay when it is deleted. True if the node can't be asked.
 * @param {string} collection @param {Document} doc
 */
export async function mayHaveFormerVersions(collection, doc) {
  if (!reservedFields.some((name) => doc.metadata?.[name])) return false;
  const filter = JSON.stringify({ _snipdb_replaced_by: doc.id });
  try {
    /** @type {import("./api.js").Page<Document>} */
    const page = await ask(at(collection, "docs") + query({ ...ownedBy(doc.owner), filter, limit: 1 }));
    return page.items.length > 0 || Boolean(page.next_cursor);
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    return true;
  }
}

/**
 * The current version below which a document is shown, if any.
 * @param {Document | Hit} one @param {Facts} facts
 */
export function currentOf(one, facts) {
  const id = facts.get(documentKey(one))?.current_id;
  return id === undefined ? undefined : facts.get(documentKey({ id, owner: one.owner }));
}

/**
 * Puts each former version below its current one, the later first. A history takes the place of its first member. If
 * the current version isn't among the items, `itemOf` makes it from its fact and that member.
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
