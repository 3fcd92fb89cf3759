// The conditions that narrow a search or a listing, and the form to set them. A condition is applied or refused,
// and never left out.

import { at, Failure, ownedBy, query } from "./api.js";
import { h } from "./draw.js";
import { parseExactly } from "./metadata.js";
import { read } from "./reads.js";

/** @typedef {{ field: string, is: string, value: string }} Condition */

/**
 * What a condition can say, and the filter for it.
 * @type {Record<string, { name: string, filter: (field: string, value: string) => object }>}
 */
const kinds = {
  eq: { name: "is", filter: equality },
  ne: { name: "is not", filter: (f, v) => ({ $not: equality(f, v) }) },
  has: { name: "contains", filter: (f, v) => ({ [f]: { $contains: v } }) },
  gte: { name: "is at least", filter: (f, v) => ({ [f]: { $gte: readings(v).at(-1) } }) },
  lte: { name: "is at most", filter: (f, v) => ({ [f]: { $lte: isDate(v) ? v + endOfDay : readings(v).at(-1) } }) },
  any: { name: "exists", filter: (f) => ({ [f]: { $exists: true } }) },
};

/** A date stands for its whole day, in the zone of each stored time. @param {string} value */
const isDate = (value) => /^\d{4}-\d\d-\d\d$/.test(value);
const endOfDay = "T23:59:59.999999999";

/** @param {string} field @param {string} value */
function equality(field, value) {
  const exact = { [field]: { $in: readings(value) } };
  // A range would also match a text such as "2026-03-05-report".
  return isDate(value) ? { $or: [exact, { [field]: { $like: `${value}___:__%` } }] } : exact;
}

/** The name that the form has for the owner, which is no metadata. */
export const ownerField = "owner";
/** The name that the form has for a field "owner" of the metadata, such as a table's column. */
const ownerInMetadata = "owner (metadata)";

/** The name of a metadata field in the form. @param {string} name */
export const metadataField = (name) => (name === ownerField ? ownerInMetadata : name);

/** What somebody may mean: "7" is a text, or a number. @param {string} text @returns {unknown[]} */
function readings(text) {
  if (/^(true|false|-?[1-9]\d*)$/.test(text)) return [text, parseExactly(text)];
  return text.trim() !== "" && Number.isFinite(Number(text)) ? [text, Number(text)] : [text];
}

/** @param {Condition} c */
const isBlank = (c) => !c.field && !c.value;

/** Whether a condition needs no more input. @param {Condition} c */
export const isComplete = (c) => isBlank(c) || Boolean(c.field && (c.value || c.is === "any"));

/** The filter of the API for the metadata; undefined: none. @param {Condition[]} conditions */
export function filter(conditions) {
  const all = conditions
    .filter((c) => !isBlank(c) && c.field !== ownerField)
    .map(({ field, is, value }) => {
      if (!field) throw new Failure("invalid_field", `The filter “${value}” has no field. Name one, or remove it.`);
      if (!Object.hasOwn(kinds, is)) throw new Failure("invalid_field", `Choose a condition for “${field}”.`);
      return kinds[is].filter(field === ownerInMetadata ? ownerField : field, value);
    });
  return all.length > 1 ? { $and: all } : all[0];
}

/** The owner that the conditions ask for, written as type/id. @param {Condition[]} conditions */
export function owner(conditions) {
  const [first, second] = conditions.filter((c) => c.field === ownerField);
  if (!first) return undefined;
  if (second) throw new Failure("invalid_field", "A document has one owner. Keep only one filter on it.");
  const [, type, id] = /^([^/]+)\/(.+)$/s.exec(first.value) ?? [];
  if (type && id && first.is === "eq") return { type, id };
  const advice = `For the field of the metadata, choose “${ownerInMetadata}”.`;
  throw new Failure("invalid_field", `Name an owner by its type and id, as in “owner is user/ana”. ${advice}`);
}

/**
 * A number is compared only with numbers, and a text with texts. This returns a hint for each comparison whose field
 * also has values of the other type, because their documents are left out.
 * @param {string} collection @param {Condition[]} conditions @param {AbortSignal} signal @returns {Promise<string[]>}
 */
export async function typeHints(collection, conditions, signal) {
  const hints = conditions
    .filter((c) => c.is === "gte" || c.is === "lte")
    .map(async ({ field, value }) => {
      const isText = readings(value).length === 1;
      const others = filter([{ field, is: "gte", value: isText ? String(-Number.MAX_VALUE) : "" }]);
      const parameters = { ...ownedBy(owner(conditions)), filter: JSON.stringify(others), limit: 1 };
      const { items } = await read(at(collection, "docs") + query(parameters), { signal });
      if (items.length === 0) return [];
      const [stored, typed] = isText ? ["numbers", "text"] : ["texts", "number"];
      return `“${field}” has ${stored}, which can't be compared with the ${typed} ${value} and never match.`;
    });
  // The results are worth showing even if a hint has failed.
  return (await Promise.all(hints.map((hint) => hint.catch(() => [])))).flat();
}

/** @param {string | null} text from the address of the page @returns {Condition[]} */
export function parse(text) {
  try {
    /** @type {unknown[][]} */
    const all = JSON.parse(text || "[]");
    return all.map(([field, is, value = ""]) => ({ field: String(field), is: String(is), value: String(value) }));
  } catch {
    // An address that was cut off must not show all documents.
    return [{ field: "", is: "eq", value: text ?? "" }];
  }
}

/** @param {Condition[]} conditions */
export function print(conditions) {
  const given = conditions.filter((c) => !isBlank(c));
  return given.length > 0 ? JSON.stringify(given.map((c) => [c.field, c.is, c.value])) : "";
}

/**
 * The form. `change` gets the conditions after each change.
 * @param {Condition[]} conditions @param {string[]} fields @param {(all: Condition[]) => void} change
 */
export function form(conditions, fields, change) {
  /** @param {number} i @param {Partial<Condition>} part */
  const set = (i, part) => change(conditions.with(i, { ...conditions[i], ...part }));
  return h(
    "fieldset.filters",
    null,
    h("legend", null, "Only documents whose"),
    h(
      "datalist",
      { id: "fields" },
      [ownerField, ...fields.map(metadataField)].map((name) => h("option", { key: name, value: name })),
    ),
    conditions.map((c, i) =>
      h(
        "div.condition",
        null,
        h("input", {
          value: c.field,
          list: "fields",
          placeholder: "field",
          "aria-label": "Field",
          spellcheck: "false",
          autocomplete: "off",
          made: (/** @type {HTMLInputElement} */ field) => !c.field && field.focus(),
          onchange: (event) => {
            const field = event.currentTarget.value.trim();
            set(i, { field, is: field === ownerField ? "eq" : c.is });
          },
        }),
        c.field === ownerField
          ? h("span", null, "is")
          : h(
              "select",
              {
                value: c.is,
                "aria-label": "Condition",
                onchange: (event) => set(i, { is: event.currentTarget.value }),
              },
              Object.entries(kinds).map(([id, kind]) => h("option", { value: id }, kind.name)),
            ),
        c.is !== "any" &&
          h("input", {
            value: c.value,
            placeholder: c.field === ownerField ? "agent/a1" : "value",
            "aria-label": "Value",
            spellcheck: "false",
            autocomplete: "off",
            onchange: (event) => set(i, { value: event.currentTarget.value }),
          }),
        h(
          "button.plain",
          {
            type: "button",
            "aria-label": `Remove the condition on ${c.field || "no field"}`,
            onclick: () => change(conditions.toSpliced(i, 1)),
          },
          "Remove",
        ),
      ),
    ),
    h(
      "button.plain",
      { type: "button", onclick: () => change([...conditions, { field: "", is: "eq", value: "" }]) },
      "Add a condition",
    ),
  );
}
