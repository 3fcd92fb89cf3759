// What a search found, and why.

import { documentKey, ownedBy, query } from "./api.js";
import { h } from "./draw.js";
import { ownerName } from "./format.js";
import { markdown, mayBeMarkdown } from "./markdown.js";

/** @typedef {import("./api.js").Hit} Hit */

/** How many characters of a text without marked words are shown. */
const shown = 360;
/** How many characters of Markdown are rendered, rounded up to whole blocks. */
const rendered = 600;
/** Finds signs of Markdown: a heading, a list, a quote, a table, code, bold text or a link. */
const markup = /^(#{1,6}|[-*>]|\d+\.) \S|^\||`|\*\*\S|\]\(/m;

/**
 * The address of a document's page, or of a snippet there.
 * @param {string} collection
 * @param {{ id: string, owner?: import("./api.js").Owner, index?: number }} target
 */
export function address(collection, { id, owner, index }) {
  return `#/${collection}/${encodeURIComponent(id)}${query({ ...ownedBy(owner), snippet: index || undefined })}`;
}

const entities = /** @type {Record<string, string>} */ ({
  "&lt;": "<",
  "&gt;": ">",
  "&amp;": "&",
  "&#34;": '"',
  "&#39;": "'",
});

/**
 * Splits the excerpts of the API, which are HTML with the found words in <em>, into plain and marked parts. Among
 * longer words, "a" and "is" are not worth a mark.
 * @param {Hit} hit
 */
export function excerpts(hit) {
  const html = (hit.highlights ?? [])
    .join(" ")
    .replace(/\n\s*\n/g, "\n")
    .replace(/…\s+…/g, "…")
    .replace(/…\s*\n/g, "… ");
  const parts = html
    .split(/<\/?em>/)
    .map((part) => part.replace(/&(?:lt|gt|amp|#34|#39);/g, (entity) => entities[entity] ?? entity));
  const small = /^[a-z]{1,2}$/i;
  const all = !parts.some((part, i) => i % 2 === 1 && !small.test(part));
  return parts.map((text, i) => ({ text, marked: i % 2 === 1 && (all || !small.test(text)) }));
}

/**
 * Returns a function that splits a text at the found words of a hit. These are at the odd indexes of its result.
 * @param {Hit} hit @returns {(text: string) => string[]}
 */
function wordSplitter(hit) {
  const words = new Set(excerpts(hit).flatMap((part) => (part.marked && part.text ? [part.text] : [])));
  if (words.size === 0) return (text) => [text];
  const patterns = [...words]
    .sort((a, b) => b.length - a.length)
    .map(
      (word) =>
        (/^\p{Ll}/u.test(word) ? "(?<![\\p{Ll}\\p{Lu}])" : "") +
        word.replace(/[\\^$.*+?()[\]{}|/]/g, "\\$&") +
        (/[\p{Ll}\p{Lu}]$/u.test(word) ? "(?!\\p{Ll})" : ""),
    );
  const pattern = new RegExp(`(${patterns.join("|")})`, "u");
  return (text) => text.split(pattern);
}

/**
 * Renders the Markdown of a hit. Of a long text, it shows the first block if that is short, as the path of headings
 * is, and then the blocks around the one with the most found words.
 * @param {Hit} hit
 */
function passage(hit) {
  const split = wordSplitter(hit);
  const blocks = markdown(hit.content, (text) =>
    split(text).map((part, i) => (i % 2 === 1 ? h("mark", null, part) : part)),
  );
  const from = blocks.length > 1 && blocks[0].source.length < shown / 2 ? 1 : 0;
  const found = blocks.slice(from).map((block) => split(block.source).length);
  let start = from + found.indexOf(Math.max(...found));
  let [end, size] = [start, 0];
  while (end < blocks.length && size < rendered) size += blocks[end++].source.length;
  while (start > from && size + blocks[start - 1].source.length <= rendered) size += blocks[--start].source.length;
  const gap = h("p.quiet", null, "…");
  return h(
    "div.markdown",
    null,
    from > 0 && blocks[0].element,
    start > from && gap,
    blocks.slice(start, end).map((block) => block.element),
    end < blocks.length && gap,
  );
}

/**
 * Caches the texts of hits, because the page is drawn again with every key and every poll of the cluster's status.
 * @type {WeakMap<Hit, import("./draw.js").Element>}
 */
const texts = new WeakMap();

/** @param {Hit} hit */
function textOf(hit) {
  const text = texts.get(hit) ?? (isMarkdown(hit) ? passage(hit) : plainText(hit));
  texts.set(hit, text);
  return text;
}

/** Excerpts show a very long snippet better than its rendered blocks would. @param {Hit} hit */
const isMarkdown = (hit) =>
  mayBeMarkdown(hit.metadata) && hit.content.length <= 8 * rendered && markup.test(hit.content);

/** @param {Hit} hit */
const plainText = (hit) =>
  h(
    "p.text",
    { dir: "auto" },
    hit.highlights?.length
      ? excerpts(hit).map((part) => (part.marked ? h("mark", null, part.text) : part.text))
      : beginning(hit.content),
  );

/** @param {string} text */
export function beginning(text) {
  text = text.replace(/\n\s*\n/g, "\n");
  if (text.length <= shown) return text;
  return `${text.slice(0, shown).replace(/\s+\S*$/, "")} …`;
}

/** Below this relevance, a hit is a weak match. */
const weakRelevance = 0.5;

/**
 * Only the relevance gets a bar: it is the one figure whose scale is the same for every query.
 * @param {number} value from 0 to 1
 */
const relevance = (value) =>
  h(
    "span.figure.relevance",
    null,
    h("span", null, "Relevance"),
    h("span.meter", { "aria-hidden": "true", style: { "--share": value } }),
    h("b", null, value.toFixed(2)),
  );

/** @param {string} name @param {number | undefined} value @param {number} digits */
const figure = (name, value, digits) =>
  h("span.figure", null, h("span", null, name), h("span", null, value?.toFixed(digits) ?? "–"));

/** @param {string} collection @param {Hit[]} hits @param {(field: string, value: string) => void} narrow */
export function list(collection, hits, narrow) {
  const both =
    hits.some((hit) => hit.text_score !== undefined) && hits.some((hit) => hit.similarity !== undefined);
  return h(
    "ol.hits",
    null,
    hits.map((hit) =>
      h(
        "li",
        { key: `${documentKey(hit)}/${hit.index}` },
        h(
          "div",
          null,
          h(
            "h3",
            { dir: "auto" },
            h("a.hit", { href: address(collection, hit) }, hit.title || hit.id),
          ),
          textOf(hit),
          tags(hit, narrow),
        ),
        h(
          "div.why",
          null,
          hit.relevance !== undefined && relevance(hit.relevance),
          figure("Score", hit.score, 2),
          (both || hit.text_score !== undefined) && figure("Words", hit.text_score, 1),
          (both || hit.similarity !== undefined) && figure("Meaning", hit.similarity, 2),
          (hit.relevance ?? 1) < weakRelevance &&
            h("span", { title: "It may say the same in other words, or be about something else" }, "Weak match"),
          hit.title_matched && h("span", null, "Words are in the title"),
          h(
            "a",
            { href: `#/${collection}${query({ like: hit.id, ...ownedBy(hit.owner), snippet: hit.index })}` },
            "More like this",
          ),
        ),
      ),
    ),
  );
}

/**
 * The owner and the metadata, which can be clicked to see only such documents.
 * @param {Hit} hit
 * @param {(field: string, value: string) => void} narrow
 */
function tags({ owner, metadata }, narrow) {
  const simple = Object.entries(metadata ?? {}).filter(
    ([field, value]) => typeof value !== "object" && String(value).length <= 40 && !(owner && field === "owner"),
  );
  if (owner) simple.unshift(["owner", ownerName(owner)]);
  return (
    simple.length > 0 &&
    h(
      "div.tags",
      null,
      simple.slice(0, 5).map(([field, value]) =>
        h(
          "button.tag",
          {
            key: field,
            type: "button",
            title: `Only documents whose ${field} is ${value}`,
            onclick: () => narrow(field, String(value)),
          },
          `${field}: ${value}`,
        ),
      ),
    )
  );
}
