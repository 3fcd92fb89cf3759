// Lets the user choose how to read a file that the node has refused to guess about, by how the file then reads.

import { h } from "./draw.js";

/** The encodings by their labels, which a browser and a node understand alike. */
const encodings = {
  "windows-1252": "Western European, as from Excel",
  "windows-1250": "Central European",
  "windows-1251": "Cyrillic",
  "windows-1253": "Greek",
  "windows-1254": "Turkish",
  "windows-1255": "Hebrew",
  "windows-1256": "Arabic",
  shift_jis: "Japanese",
  gbk: "Simplified Chinese",
  big5: "Traditional Chinese",
  "euc-kr": "Korean",
  "utf-16le": "UTF-16",
};
/** A preview has so many bytes before the first one that isn't ASCII, and so many in all. */
const leadBytes = 40;
const previewBytes = 200;
/** The bytes of these files aren't their text. */
const packed = /\.(zip|tar|t?gz|bz2|xz|zst)$/i;

/** A table's preview has up to so many values, from so many of its first bytes. */
const previewValues = 3;
const tableBytes = 1 << 20;
const ambiguousDate = /\b0?([1-9]|1[0-2])[/-](?!0?\1[/-])0?([1-9]|1[0-2])[/-](\d{4})\b/g;
const ambiguousNumber = /(?<=^|[";\t|])(-?[1-9]\d{0,2})([.,])(\d{3})(?=$|[";\t|])/gm;
const longDate = new Intl.DateTimeFormat("en-GB", { dateStyle: "long" });

/** @param {string} encoding @param {Uint8Array} content */
function previewText(encoding, content) {
  const start = Math.max(content.findIndex((byte) => byte > 0x7f) - leadBytes, 0) & ~1; // UTF-16 has pairs of bytes
  // With `stream`, a character that the sample cuts in half isn't shown as an error.
  return new TextDecoder(encoding).decode(content.subarray(start, start + previewBytes), { stream: true });
}

/**
 * Returns the preview of a table's values. The example stands in for those of a packed file, such as a workbook.
 * @param {RegExp} ambiguous @param {string} example @param {(format: string, parts: string[]) => string} read
 * @returns {(format: string, content: Uint8Array) => string}
 */
const previewOf = (ambiguous, example, read) => (format, content) => {
  const own = [...new TextDecoder().decode(content.subarray(0, tableBytes)).matchAll(ambiguous).take(previewValues)];
  const lines = (own.length > 0 ? own : [...example.matchAll(ambiguous)]).map(([value, ...parts]) =>
    format === "text" ? `${value} stays text` : `${value} is ${read(format, parts)}`,
  );
  return (own.length > 0 ? "" : "For example, ") + lines.join("\n");
};

/**
 * The parameters that a refusal may name as its field. The first option is the default. Without any, the user types.
 * @type {Record<string, {
 *   label: string, options?: string[][], preview?: (value: string, content: Uint8Array) => string,
 * }>}
 */
export const parameters = {
  encoding: {
    label: "Encoding",
    options: Object.entries(encodings).map(([value, name]) => [value, `${name} (${value})`]),
    preview: previewText,
  },
  dates: {
    label: "Dates",
    options: [["text", "Keep them as text"], ["day-first", "Day first"], ["month-first", "Month first"]],
    preview: previewOf(ambiguousDate, "03/05/2024", (format, [first, second, year]) => {
      const [day, month] = format === "day-first" ? [first, second] : [second, first];
      return longDate.format(new Date(Number(year), Number(month) - 1, Number(day)));
    }),
  },
  decimals: {
    label: "Numbers",
    options: [["text", "Keep them as text"], ["point", "With a decimal point"], ["comma", "With a decimal comma"]],
    preview: previewOf(ambiguousNumber, "1,250", (format, [whole, mark, rest]) =>
      String(Number((format === "point") === (mark === ".") ? `${whole}.${rest}` : whole + rest)),
    ),
  },
  text_fields: { label: "Text fields" },
  id_field: { label: "Id field" },
};

/** @param {string} path @param {File} file @param {string} field one of `parameters` @param {() => void} redraw */
export function newChoice(path, file, field, redraw) {
  const { label, options, preview } = parameters[field];
  /** The preview of each option. @type {Map<string, string>} */
  const previews = new Map();
  async function readPreviews() {
    const content = packed.test(path) ? new Uint8Array() : new Uint8Array(await file.arrayBuffer());
    for (const [value] of options ?? []) previews.set(value, preview?.(value, content) ?? "");
    redraw();
  }
  readPreviews().catch(() => {}); // a file that is gone has no preview

  /** @param {import("./draw.js").Input} event */
  function change(event) {
    choice.value = event.currentTarget.value;
    redraw();
  }
  const choice = {
    /** It is "" if the file is to be left out. */
    value: options?.[0][0] ?? "",
    /** @param {string} problem */
    view(problem) {
      const props = { "aria-label": `${label} of ${path}`, value: choice.value };
      const offered = options?.concat([["", "Leave it out"]]).map(([value, name]) => h("option", { value }, name));
      return h(
        "li",
        { key: path },
        path,
        h("small", null, problem),
        offered
          ? h("select", { ...props, onchange: change }, offered)
          : h("input", { ...props, placeholder: label, spellcheck: "false", oninput: change }),
        previews.get(choice.value) && h("p.text", { dir: "auto" }, previews.get(choice.value)),
      );
    },
  };
  return choice;
}
