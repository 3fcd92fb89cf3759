// Turns a document's metadata into a text to edit, and an edit into a patch of only the fields that it touches.

import { Failure } from "./api.js";
import { hasFactHash, linkFields } from "./facts.js";

/** @typedef {Record<string, unknown>} Metadata */

/** Only newer browsers can keep the digits of a number, but TypeScript takes these functions for granted. */
const { rawJSON, isRawJSON } = /** @type {any} */ (JSON);

/**
 * Like JSON.parse, but a number that JavaScript would round, such as a 64-bit id, is written back with its own digits.
 * @param {string} text
 */
export function parseExactly(text) {
  /** @param {string} _ @param {unknown} value @param {{ source?: string }} [context] */
  const keepDigits = (_, value, context) =>
    typeof value === "number" && rawJSON && context?.source !== String(value) ? rawJSON(context?.source) : value;
  return JSON.parse(text, keepDigits);
}

/** @param {unknown} value */
export const print = (value) => JSON.stringify(value ?? {}, null, 2);

const hiddenFields = [...linkFields, "_import", "_upload", "_upload_by"];

/**
 * The fields that a user sees and edits. A patch of these leaves a fact's links and a file's origin alone.
 * @param {Metadata | undefined} metadata
 */
export function userFields(metadata) {
  const hidden = hasFactHash(metadata) ? [...hiddenFields, "text_sha256"] : hiddenFields;
  return Object.fromEntries(Object.entries(metadata ?? {}).filter(([name]) => !hidden.includes(name)));
}

/** @typedef {{ title: string, metadata: string }} Details a document's title, and its metadata as the text to edit */

/**
 * Returns the merge patch (RFC 7396) for an edit. It throws a Failure if no patch would store exactly the edited text.
 * @param {Details} before @param {Details} after
 */
function patchFor(before, after) {
  /** @type {unknown} */
  let edited;
  try {
    edited = parseExactly(after.metadata || "{}");
  } catch (error) {
    throw new Failure("invalid_json", `The metadata is not valid JSON: ${/** @type {Error} */ (error).message}`);
  }
  if (!isObject(edited)) throw new Failure("invalid_json", 'The metadata must be an object, such as {"lang": "en"}.');
  if (!rawJSON && before.metadata !== after.metadata && /\d{16}/.test(after.metadata)) {
    throw new Failure("invalid_json", "This browser rounds numbers with 16 digits or more. Use a newer one.");
  }
  return difference({ ...before, metadata: parseExactly(before.metadata) }, { ...after, metadata: edited });
}

/**
 * A three-way merge of an edit with what is stored now. `clashes` describes the fields that somebody else has changed
 * too. The patch `mine` has all touched fields, and `theirs` leaves out those that clash.
 * @param {Details} before @param {Details} after @param {import("./api.js").Document} stored
 */
export function merge(before, after, stored) {
  /** @type {string[]} */
  const clashes = [];
  /**
   * @param {Metadata} patch @param {Metadata} base @param {Metadata} present @param {string} path
   * @returns {Metadata}
   */
  function withoutClashes(patch, base, present, path) {
    const rest = new Map();
    for (const [name, value] of Object.entries(patch)) {
      const [was, is] = [base, present].map((fields) => (Object.hasOwn(fields, name) ? fields[name] : undefined));
      if (isObject(value) && isObject(is)) {
        rest.set(name, withoutClashes(value, isObject(was) ? was : {}, is, `${path}${name}.`));
      } else if ([was, value ?? undefined].some((one) => JSON.stringify(one) === JSON.stringify(is))) {
        rest.set(name, value);
      } else {
        clashes.push(`${path}${name}: ${JSON.stringify(is) ?? "removed"}`);
      }
    }
    return Object.fromEntries(rest);
  }
  const mine = patchFor(before, after);
  const theirs = withoutClashes(mine, { ...before, metadata: parseExactly(before.metadata) }, stored, "");
  return { mine, theirs, clashes: clashes.join("\n") };
}

/** @param {Metadata} from @param {Metadata} to @returns {Metadata} */
function difference(from, to) {
  // A map, because a field may have the name of an object's built-in property, such as "constructor".
  const old = new Map(Object.entries(from));
  /** @type {Map<string, unknown>} */
  const patch = new Map([...old.keys()].map((name) => [name, null]));
  for (const [name, value] of Object.entries(to)) {
    const was = old.get(name);
    if (JSON.stringify(was) === JSON.stringify(value)) {
      patch.delete(name);
    } else if (value === null) {
      // In a patch, null removes the field.
      throw new Failure("invalid_json", `The console can't store null in “${name}”. Remove it, or give it a value.`);
    } else {
      patch.set(name, isObject(value) ? difference(isObject(was) ? was : {}, value) : value);
    }
  }
  return Object.fromEntries(patch);
}

/** @param {unknown} value @returns {value is Metadata} */
export const isObject = (value) =>
  typeof value === "object" && value !== null && !Array.isArray(value) && !isRawJSON?.(value);
