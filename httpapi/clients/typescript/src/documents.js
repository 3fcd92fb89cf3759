import { newID } from "./ids.js";
import { idOf, jsonOf } from "./values.js";
import { decodeVector, encodeVector, revivedVector } from "./vectors.js";

/** @import { DocumentInput, Owner, OwnerInput, Snippet } from "./index.js" */
/** @typedef {{ warnOnce(warning: string): void }} Warner */

// Every cluster takes a write of up to 2 MiB as stored. This leaves room for the metadata.
export const maxWriteBytes = 1_900_000;
// The size limit for the snippets in one part of an oversized document, in bytes of JSON. It is half of nginx's default
// limit of 1 MiB, to leave room for the title and the metadata in the first part.
const maxPartBytes = 512 << 10;
const encoder = new TextEncoder();

const copyWarning =
  "a copy of another owner's document is stored under the owner of this collection. To choose its owner, name it " +
  'as a pair, such as owner: ["user", "ben"]';
const changedOwnerWarning =
  "a copy whose owner was changed is stored under that owner, and not under the owner of this collection. To confirm " +
  'that, name it as a pair, such as owner: ["user", "ben"]';

// The read-only fields of a document.
const results = ["collection", "revision", "updated_at", "snippet_count", "embedded"];
// The fields of a document that only this client knows.
const clientFields = ["snipdbOwner", "snipdbTimes"];

/**
 * Returns the id of a document, and its other fields under the API's names. `bytes` is about the size of its
 * snippets as stored.
 *
 * @param {DocumentInput<object> & { snippets?: Snippet[], snippetCount?: number }} input new, or returned by a read
 * @param {Owner | undefined} owner the default for a document that names no owner
 * @param {Warner} [warner]
 */
export function inputOf({ id: givenID, content, vector, vectors, model, snippets: read = [], ...rest }, owner, warner) {
  const id = idOf(givenID ?? newID());
  if (rest.snippetCount && read.length === 0 && !content) {
    throw new TypeError(`snipdb: document "${id}" was returned without its texts; read it with get, or use update`);
  }
  const unchanged = (read.length > 0 || rest.snippetCount === 0) && content === contentOf(read);
  const texts = unchanged ? read.map((snippet) => snippet.content) : typeof content === "string" ? [content] : content;
  if (!Array.isArray(texts) || texts.some((text) => typeof text !== "string")) {
    throw new TypeError(`snipdb: the content of document "${id}" is not text`);
  }
  const given = vector ? [vector] : (vectors ?? (unchanged ? read.map((snippet) => snippet.vector) : undefined));
  if (given && given.length !== texts.length) {
    throw new TypeError(`snipdb: document "${id}" has ${texts.length} texts and ${given.length} vectors`);
  }
  /** @type {object[]} */
  const snippets = [];
  const fields = { ...toJSON({ ...rest, owner: undefined }), owner: storedOwner(rest, owner, warner), snippets };
  for (const name of results) delete (/** @type {Record<string, unknown>} */ (fields)[name]);
  let bytes = 0;
  for (const [i, text] of texts.entries()) {
    const numbers = given?.[i];
    const dimension = numbers ? revivedVector(numbers).length : 0;
    bytes += encoder.encode(text).length + 4 * dimension + 64; // 64 is for the overhead of a snippet
    const vectorFields = numbers && {
      vector_base64: encodeVector(numbers),
      model: model ?? read[i]?.model,
      // An embedder's vector stays one only if it is put as it was read.
      embedded_by: read[i]?.embeddedBy && (numbers === read[i].vector && !model ? read[i].embeddedBy : "client"),
    };
    snippets.push({ content: text, ...vectorFields });
  }
  return { id, fields: { ...timesOfCopy(rest, fields), ...fields }, bytes };
}

/**
 * Returns the renewed_at and saved_at with which a document was read, so that its copy can keep them. They are left out
 * if the program has changed the document's creation time since.
 *
 * @param {{ snipdbTimes?: Record<string, string>, title?: string }} doc
 * @param {Record<string, any>} fields
 */
function timesOfCopy({ snipdbTimes }, fields) {
  const { created_at: createdAt = "", ...times } = snipdbTimes ?? {};
  return Date.parse(createdAt) === Date.parse(fields["created_at"]) ? times : undefined;
}

/**
 * Splits the snippets of a write that was refused as too large.
 *
 * @param {object[]} snippets
 */
export function partsOf(snippets) {
  const starts = [0];
  let size = 0;
  for (const [i, snippet] of snippets.entries()) {
    const length = encoder.encode(JSON.stringify(snippet)).length;
    if (size > 0 && size + length > maxPartBytes) {
      starts.push(i);
      size = 0;
    }
    size += length;
  }
  return starts.map((start, i) => snippets.slice(start, starts[i + 1]));
}

/**
 * Estimates how many bytes of a quota the snippets use. Vectors that an embedder has made don't count.
 *
 * @param {{ content?: string, vector_base64?: string, embedded_by?: string }[]} snippets
 */
export function quotaBytes(snippets) {
  let bytes = 0;
  for (const { content, vector_base64: vector = "", embedded_by: by } of snippets) {
    bytes += encoder.encode(content).length + (by === "embedder" ? 0 : Math.floor((3 * vector.length) / 4));
  }
  return bytes;
}

/**
 * Reports whether a document has stored vectors, but was read without them and hasn't been given new ones.
 *
 * @param {{ content?: unknown, snippets?: Snippet[], vector?: unknown, vectors?: unknown }} doc
 */
export const omitsVectors = ({ snippets = [], vector, vectors }) =>
  !vector && !vectors && snippets.length > 0 && snippets.every((snippet) => snippet.embedded && !snippet.vector);

/**
 * Remembers the owner with which each document was read: the owner object, and its `keyOf` at that time. Comparing
 * object identity shows whether the program has assigned an owner, even an equal one, which `snipdbOwner` can't show.
 * The map's key is the document's `updatedAt` object, because a shallow copy such as `{ ...doc, title }` shares it.
 *
 * @type {WeakMap<Date, { owner: Owner | undefined, key: string }>}
 */
const readOwners = new WeakMap();

/** @param {Owner | undefined} owner */
const keyOf = (owner) => (owner ? `${owner.type.replace(/[%/]/g, encodeURIComponent)}/${owner.id}` : "");

/**
 * Returns the owner under which a document is stored. In order of precedence, that is the owner that the program has
 * assigned to the document, the collection's owner, or the owner with which the document was read.
 *
 * @param {{ owner?: OwnerInput, snipdbOwner?: string, updatedAt?: Date, snippetCount?: number }} doc
 * @param {Owner | undefined} ofCollection
 * @param {Warner} [warner]
 */
function storedOwner({ owner, snipdbOwner, updatedAt, snippetCount }, ofCollection, warner) {
  const given = ownerOf(owner);
  if (!given || !ofCollection) return given ?? ofCollection;
  if (keyOf(given) === keyOf(ofCollection)) return given;
  const read = updatedAt && readOwners.get(updatedAt);
  if (read) return read.owner === owner && read.key === keyOf(given) ? ofCollection : given;
  // The program must have chosen this owner if the document doesn't come from a read (it has no snippetCount), or if
  // the owner is a [type, id] pair, which reads never return.
  if (snippetCount === undefined || Array.isArray(owner)) return given;
  // The document is a deep copy, for example from JSON, so only snipdbOwner can show whether its owner was changed. A
  // copy that an older client has saved lacks that field, and counts as unchanged.
  const changed = snipdbOwner !== undefined && snipdbOwner !== keyOf(given);
  warner?.warnOnce(changed ? changedOwnerWarning : copyWarning);
  return changed ? given : ofCollection;
}

/**
 * Returns a collection, a document, a snippet or a hit as the client shows it.
 *
 * @param {Record<string, any>} json
 * @returns {any}
 */
export function fromJSON(json) {
  /** @type {Record<string, any>} */
  const shown = {};
  for (const [name, value] of Object.entries(json)) {
    if (name === "vector_base64") shown["vector"] = decodeVector(value);
    else if (name.endsWith("_at")) shown[camel(name)] = new Date(value);
    else if (name === "snippets" && Array.isArray(value)) shown[name] = value.map(fromJSON);
    else shown[camel(name)] = value;
  }
  const { updatedAt, owner, snippetCount } = shown;
  if (updatedAt && snippetCount !== undefined) {
    // Store a string. If this were the `owner` object, both fields would still share one object in a clone, and a
    // change to `owner` would go unnoticed.
    shown["snipdbOwner"] = keyOf(owner);
    readOwners.set(updatedAt, { owner, key: keyOf(owner) });
  }
  return shown;
}

/**
 * Returns a document with its texts.
 *
 * @param {Record<string, any>} json
 */
export function documentOf({ renewed_at, saved_at, ...json }) {
  const doc = fromJSON({ snippets: [], ...json }); // one without texts has no snippets
  doc.content = contentOf(doc.snippets);
  if (renewed_at || saved_at) {
    doc.snipdbTimes = { created_at: json["created_at"] };
    if (renewed_at) doc.snipdbTimes.renewed_at = renewed_at;
    if (saved_at) doc.snipdbTimes.saved_at = saved_at;
  }
  return doc;
}

/** @param {Snippet[]} snippets */
const contentOf = (snippets) => snippets.map(({ content }) => content).join("\n\n");

/** @param {string} name */
const camel = (name) => name.replace(/_(.)/g, (_, letter) => letter.toUpperCase());

/**
 * Returns options under the API's names, with values that JSON can hold.
 *
 * @param {object} options
 */
export function toJSON(options) {
  const snake = (/** @type {string} */ name) => name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
  const sent = Object.entries(options).filter(([name]) => !clientFields.includes(name));
  return Object.fromEntries(sent.map(([name, value]) => [snake(name), jsonOf(value, name)]));
}

/**
 * Returns a filter as JSON.
 *
 * @param {object} where
 */
export const filterOf = (where) => JSON.stringify(jsonOf(where, "where", { filter: true }));

/**
 * Returns an owner, which may be written as a pair.
 *
 * @param {OwnerInput | undefined} owner
 * @returns {Owner | undefined}
 */
export function ownerOf(owner) {
  if (owner === undefined || owner === null) return undefined;
  const { type, id } = Array.isArray(owner) ? { type: owner[0], id: owner[1] } : /** @type {Owner} */ (owner);
  return { type: idOf(type, "owner.type"), id: idOf(id, "owner.id") };
}

/**
 * Changes metadata as RFC 7396 says: null removes a field.
 *
 * @param {any} value
 * @param {any} patch
 * @returns {any}
 */
export function merge(value, patch) {
  if (!isObject(patch)) return patch;
  const merged = isObject(value) ? { ...value } : {};
  for (const [name, change] of Object.entries(patch)) {
    if (change === null) delete merged[name];
    else if (change !== undefined) merged[name] = merge(merged[name], change);
  }
  return merged;
}

/** @param {unknown} value */
export const isObject = (value) => typeof value === "object" && value !== null && !Array.isArray(value);
