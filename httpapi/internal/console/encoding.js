// Lets the user choose the encoding of a file that isn't UTF-8, by how its text then reads.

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

/** @param {string} path @param {File} file @param {() => void} redraw */
export function encodingChoice(path, file, redraw) {
  /** @type {Uint8Array | undefined} */
  let sample;
  async function readSample() {
    const content = new Uint8Array(await file.arrayBuffer());
    const start = Math.max(content.findIndex((byte) => byte > 0x7f) - leadBytes, 0) & ~1; // UTF-16 has pairs of bytes
    sample = content.slice(start, start + previewBytes);
    redraw();
  }
  if (!packed.test(path)) readSample().catch(() => {}); // a file that is gone has no preview

  const choice = {
    /** It is "" if the file is to be left out. */
    encoding: "windows-1252",
    /** @param {string} problem */
    view: (problem) =>
      h(
        "li",
        { key: path },
        path,
        h("small", null, problem),
        h(
          "select",
          {
            "aria-label": `Encoding of ${path}`,
            value: choice.encoding,
            onchange: (event) => {
              choice.encoding = event.currentTarget.value;
              redraw();
            },
          },
          Object.entries(encodings).map(([value, name]) => h("option", { value }, `${name} (${value})`)),
          h("option", { value: "" }, "Leave it out"),
        ),
        // With `stream`, a character that the sample cuts in half isn't shown as an error.
        sample &&
          choice.encoding &&
          h("p.text", { dir: "auto" }, new TextDecoder(choice.encoding).decode(sample, { stream: true })),
      ),
  };
  return choice;
}
