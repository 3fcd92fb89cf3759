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

const ambiguousDate = /"(\d\d?)[/-](\d\d?)[/-](\d{4})(?: \d\d?:\d\d(?::\d\d)?)?" may be/;
const ambiguousNumber = /"(-?[1-9]\d{0,2})([.,])(\d{3})" may be/;
const longDate = new Intl.DateTimeFormat("en-GB", { dateStyle: "long" });

/** @param {string} encoding @param {Uint8Array} content */
function previewText(encoding, content) {
  const start = Math.max(content.findIndex((byte) => byte > 0x7f) - leadBytes, 0) & ~1; // UTF-16 has pairs of bytes
  // With `stream`, a character that the sample cuts in half isn't shown as an error.
  return new TextDecoder(encoding).decode(content.subarray(start, start + previewBytes), { stream: true });
}

/**
 * Returns the preview of the value that the node's refusal names. Only the node knows which cells it converts.
 * @param {RegExp} ambiguous @param {(format: string, parts: string[]) => string} read
 * @returns {(format: string, content: Uint8Array, problem: string) => string}
 */
const previewOf = (ambiguous, read) => (format, _, problem) => {
  const [quoted, ...parts] = problem.match(ambiguous) ?? [];
  if (!quoted) return "";
  const value = quoted.split('"')[1];
  return format === "text" ? `${value} stays text` : `${value} is ${read(format, parts)}`;
};

/**
 * The parameters that a refusal may name as its field. The first option is the default. Without any, the user types.
 * @type {Record<string, {
 *   label: string, options?: string[][], preview?: (value: string, content: Uint8Array, problem: string) => string,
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
    preview: previewOf(ambiguousDate, (format, [first, second, year]) => {
      const [day, month] = format === "day-first" ? [first, second] : [second, first];
      return longDate.format(new Date(Number(year), Number(month) - 1, Number(day)));
    }),
  },
  decimals: {
    label: "Numbers",
    options: [["text", "Keep them as text"], ["point", "With a decimal point"], ["comma", "With a decimal comma"]],
    preview: previewOf(ambiguousNumber, (format, [whole, mark, rest]) =>
      String(Number((format === "point") === (mark === ".") ? `${whole}.${rest}` : whole + rest)),
    ),
  },
  text_fields: { label: "Text fields" },
  id_field: { label: "Id field" },
};

/**
 * @param {import("./upload.js").Remark} refusal whose field is one of `parameters`
 * @param {File} file @param {() => void} redraw
 */
export function newChoice({ path, field = "", text: problem }, file, redraw) {
  const { label, options: all, preview } = parameters[field];
  // If a column contradicts the format that the user has chosen for another, no format fits both.
  const options = problem.includes('" may be misread') ? all?.slice(0, 1) : all;
  let content = new Uint8Array();
  async function readContent() {
    content = new Uint8Array(await file.arrayBuffer());
    redraw();
  }
  if (field === "encoding" && !packed.test(path)) readContent().catch(() => {}); // a file that is gone has no preview

  /** @param {import("./draw.js").Input} event */
  function change(event) {
    choice.value = event.currentTarget.value;
    redraw();
  }
  const choice = {
    /** It is "" if the file is to be left out. */
    value: options?.[0][0] ?? "",
    view() {
      const props = { "aria-label": `${label} of ${path}`, value: choice.value };
      const offered = options?.concat([["", "Leave it out"]]).map(([value, name]) => h("option", { value }, name));
      const shown = choice.value && preview?.(choice.value, content, problem);
      return h(
        "li",
        { key: path },
        path,
        h("small", null, problem),
        offered
          ? h("select", { ...props, onchange: change }, offered)
          : h("input", { ...props, placeholder: label, spellcheck: "false", oninput: change }),
        shown && h("p.text", { dir: "auto" }, shown),
      );
    },
  };
  return choice;
}
