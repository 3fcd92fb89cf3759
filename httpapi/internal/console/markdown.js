// Renders the common part of GitHub's Markdown: headings, paragraphs, lists, quotes, tables, code, emphasis and links.
//
// The text comes from whoever may write to the collection, so it is never parsed as HTML. The result consists of
// elements made by `h`, whose only attribute from the text is a link's http, https or mailto address. HTML stays
// text, and an image becomes a link, so that showing a snippet sends no request. Line breaks after short lines are
// kept, because many snippets are plain text. For the same reason this is no CommonMark library: those drop the stars
// of 2**3 + 4**5 and of a*b + c*d.

import { h } from "./draw.js";

/** @typedef {import("./draw.js").Child} Child */
/** @typedef {(text: string) => Child} Show renders a piece of plain text, for example with marked words */
/** @typedef {{ source: string, linesBefore: number, element: Child }} Block */

/** Longer texts are shown as they are, which bounds the time that rendering takes. */
const maxLength = 20_000;
/** How deeply quotes, lists and emphasis may be nested. */
const maxDepth = 6;
/** A line with more cells is not the header of a table. */
const maxColumns = 64;
/** A line break after so many characters is taken for that of wrapped prose, and becomes a space. */
const wrappedLength = 60;

const fence = /^( {0,3})(`{3,}(?=[^`]*$)|~{3,})/;
const heading = /^ {0,3}(#{1,6}) +(\S.*)/;
const rule = /^ {0,3}([-*_])(?: *\1){2,} *$/;
const quote = /^ {0,3}> ?/;
const item = /^ {0,3}(?:[-*+]|(\d{1,9})[.)]) {1,4}(?=\S)/;

/** The formats of Markdown files, and of the files that the importer converts to Markdown. */
const markdownFormats = new Set(["markdown", "html", "word", "powerpoint", "excel", "epub", "notebook", "table"]);

/** @param {Record<string, unknown> | undefined} metadata */
export const formatOf = (metadata) => metadata?._snipdb_format ?? metadata?.format;

/**
 * Whether a document says that it is Markdown. A guess would drop characters from texts such as __init__.py.
 * @param {Record<string, unknown> | undefined} metadata
 */
export const isMarkdown = (metadata) => markdownFormats.has(String(formatOf(metadata)));

/** Returns the top-level blocks of a text. @param {string} text @param {Show} [show] @returns {Block[]} */
export function markdown(text, show = (plain) => plain) {
  if (text.length <= maxLength) return blocks(text.split(/\r\n?|\n/), show, 0);
  return [{ source: text, linesBefore: 0, element: h("p.text", { dir: "auto" }, show(text)) }];
}

/**
 * A parser for one kind of block. If such a block starts at lines[at], it returns the index of the line after it.
 * @typedef {(lines: string[], at: number, show: Show, depth: number) => [number, Child] | undefined} Parser
 */

/** @param {string[]} lines @param {Show} show @param {number} depth @returns {Block[]} */
function blocks(lines, show, depth) {
  const parsers = depth < maxDepth ? [code, oneLine, blockQuote, list, table] : [];
  /** @type {Block[]} */
  const out = [];
  for (let at = 0; at < lines.length;) {
    if (!lines[at].trim()) {
      at++;
      continue;
    }
    /** @type {ReturnType<Parser>} */
    let found;
    for (const parser of parsers) found ??= parser(lines, at, show, depth);
    const [end, element] = found ?? paragraph(lines, at, show);
    out.push({ source: lines.slice(at, end).join("\n"), linesBefore: at, element });
    at = end;
  }
  return out;
}

/** @param {string[]} lines @param {Show} show @param {number} depth */
const nested = (lines, show, depth) => blocks(lines, show, depth + 1).map((block) => block.element);

/**
 * Returns the index of the first line from `at` on that `belongs` refuses.
 * @param {string[]} lines @param {number} at @param {(line: string, at: number) => boolean} belongs
 */
function skip(lines, at, belongs) {
  while (at < lines.length && belongs(lines[at], at)) at++;
  return at;
}

/** @param {string} line */
const indentation = (line) => line.length - line.trimStart().length;

/** @type {Parser} */
function code(lines, at, show) {
  const [, indent = "", marker] = fence.exec(lines[at]) ?? [];
  if (!marker) return undefined;
  const end = skip(lines, at + 1, (line) => !line.trimStart().startsWith(marker));
  const text = lines.slice(at + 1, end).map((line) => line.slice(Math.min(indent.length, indentation(line))));
  return [end + 1, h("pre", null, h("code", null, show(text.join("\n"))))];
}

/** A heading or a horizontal rule. Headings rank below those of the page. @type {Parser} */
function oneLine(lines, at, show) {
  if (rule.test(lines[at])) return [at + 1, h("hr")];
  const [, marks, text] = heading.exec(lines[at]) ?? [];
  if (!marks) return undefined;
  return [at + 1, h(`h${Math.min(6, marks.length + 3)}`, { dir: "auto" }, inline(text, show))];
}

/** @type {Parser} */
function blockQuote(lines, at, show, depth) {
  const end = skip(lines, at, (line) => quote.test(line));
  if (end === at) return undefined;
  const inner = lines.slice(at, end).map((line) => line.replace(quote, ""));
  return [end, h("blockquote", null, nested(inner, show, depth))];
}

/** @type {Parser} */
function list(lines, at, show, depth) {
  const first = item.exec(lines[at]);
  if (!first) return undefined;
  const ordered = first[1] !== undefined;
  const items = [];
  for (let match; (match = item.exec(lines[at] ?? "")) && (match[1] !== undefined) === ordered;) {
    const width = match[0].length;
    const deeper = indentation(lines[at]) + 2;
    const end = skip(lines, at + 1, (line) => !line.trim() || indentation(line) >= deeper);
    const rest = lines.slice(at + 1, end).map((line) => line.slice(Math.min(width, indentation(line))));
    items.push(h("li", null, nested([lines[at].slice(width), ...rest], show, depth)));
    at = end;
  }
  return [at, h(ordered ? "ol" : "ul", { start: first[1], dir: "auto" }, items)];
}

/** @param {string} line */
const cells = (line) =>
  line
    .trim()
    .replace(/^\||(?<!\\)\|$/g, "")
    .split(/(?<!\\)\|/)
    .map((cell) => cell.trim().replaceAll("\\|", "|"));

/** @param {string[]} lines @param {number} at */
function startsTable(lines, at) {
  if (!lines[at].includes("|") || !lines[at + 1]?.includes("|")) return false;
  const delimiters = cells(lines[at + 1]);
  return delimiters.length <= maxColumns && delimiters.every((cell) => /^:?-+:?$/.test(cell));
}

/** @type {Parser} */
function table(lines, at, show) {
  if (!startsTable(lines, at)) return undefined;
  const end = skip(lines, at + 2, (line) => line.includes("|"));
  /** @param {string} tag @param {string} line */
  const row = (tag, line) =>
    h(
      "tr",
      null,
      cells(line).map((cell) => h(tag, { dir: "auto" }, inline(cell, show))),
    );
  const body = lines.slice(at + 2, end).map((line) => row("td", line));
  const element = h("table", null, h("thead", null, row("th", lines[at])), h("tbody", null, body));
  return [end, h("div.scrolls", { tabindex: 0 }, element)];
}

/** @param {string[]} lines @param {number} at @param {Show} show @returns {[number, Child]} */
function paragraph(lines, at, show) {
  const others = [fence, heading, rule, quote, item];
  const end = skip(
    lines,
    at + 1,
    (line, i) => line.trim() !== "" && !others.some((start) => start.test(line)) && !startsTable(lines, i),
  );
  let text = lines[at];
  for (let i = at + 1; i < end; i++) {
    const wrapped = lines[i - 1].length >= wrappedLength && !lines[i - 1].endsWith("  ") && !indentation(lines[i]);
    text += (wrapped ? " " : "\n") + lines[i];
  }
  return [end, h("p.text", { dir: "auto" }, inline(text, show))];
}

// Each repetition has an upper bound, so that unclosed marks cost linear time. Emphasis can't begin or end within a
// word, which keeps snake_case and 2*3*4 as they are.
const span = new RegExp(
  [
    /\\(?<escaped>[\\`*_{}[\]()#+\-.!|<>~])/,
    /(?<!`)(?<ticks>`{1,3})(?!`)(?<code>[^]{1,1000}?)(?<!`)\k<ticks>(?!`)/,
    /!?\[(?<label>[^[\]]{0,300})\]\((?<target>(?:[^\s()]|\([^\s()]{0,100}\)){1,2000})(?: "[^"]{0,200}")?\)/,
    /<(?<address>https?:\/\/[^\s<>]{1,2000})>/,
    /(?<![\p{L}\p{N}*_])(?<mark>\*{1,3}|_{1,3}|~~)(?![\s*_])(?<inner>[^]{1,500}?)(?<![\s*_])\k<mark>(?![\p{L}\p{N}*_])/u,
  ]
    .map((pattern) => pattern.source)
    .join("|"),
  "gu",
);

/** Renders the markup within a line. @param {string} text @param {Show} show @returns {Child[]} */
export function inline(text, show, depth = 0) {
  if (depth === maxDepth) return [show(text)];
  /** @type {Child[]} */
  const out = [];
  let at = 0;
  for (const match of text.matchAll(span)) {
    const { escaped, code, label, target, address, mark, inner } = match.groups ?? {};
    out.push(show(text.slice(at, match.index)));
    at = match.index + match[0].length;
    if (escaped) out.push(escaped);
    else if (code) out.push(h("code", null, show(code)));
    else if (target) out.push(link(target, inline(label || target, show, depth + 1)));
    else if (address) out.push(link(address, show(address)));
    else out.push(emphasis(mark, inline(inner, show, depth + 1)));
  }
  return [...out, show(text.slice(at))];
}

/** @param {string} mark @param {Child} content */
function emphasis(mark, content) {
  if (mark === "~~") return h("del", null, content);
  if (mark.length === 3) return h("strong", null, h("em", null, content));
  return h(mark.length === 2 ? "strong" : "em", null, content);
}

/** Other addresses, such as scripts and relative paths, leave only the label. @param {string} target @param {Child} label */
function link(target, label) {
  if (!/^(https?:\/\/|mailto:)/i.test(target)) return h("span", { title: target }, label);
  return h("a", { href: target, title: target, target: "_blank", rel: "noopener noreferrer nofollow" }, label);
}
