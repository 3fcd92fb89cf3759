// The numbers of a hit. The list shows one of them, and explains all on demand.

import { h } from "./draw.js";

/** @typedef {import("./api.js").Hit} Hit */

/** Below this relevance, a hit is a weak match. */
const weakRelevance = 0.5;

/**
 * The button that shows a hit's relevance, which is the one number whose scale is the same for every query.
 * @param {Hit} hit @param {boolean} isOpen @param {() => void} toggle shows or hides the explanation
 */
export const relevance = ({ relevance: value = 0 }, isOpen, toggle) =>
  h(
    "button.relevance",
    { type: "button", title: "Explain this number", "aria-expanded": String(isOpen), onclick: toggle },
    h("span", null, value < weakRelevance ? "Weak match" : "Relevance"),
    h("span.meter", { "aria-hidden": "true", style: { "--share": value } }),
    h("b", null, value.toFixed(2)),
  );

/** @param {Hit} hit */
export function explanation(hit) {
  /** @param {string} name @param {number | undefined} value @param {string} meaning */
  const number = (name, value, meaning) =>
    value !== undefined &&
    h("div", null, h("dt", null, `${name} `, h("b", null, value.toFixed(2))), h("dd", null, meaning));
  const inTitle = hit.title_matched ? " Some of the words are in the title." : "";
  return h(
    "dl.numbers",
    null,
    number(
      "Relevance",
      hit.relevance,
      `How well it matches, from 0 to 1 in every search. Below ${weakRelevance}, it may be about something else.`,
    ),
    number("Score", hit.score, "Orders the hits of this search, and means nothing outside it. A good hit may have 0."),
    number("Words", hit.text_score, `The BM25 score of the words that match. Rare words count more.${inTitle}`),
    number("Meaning", hit.similarity, "How similar its vector is to the query's, by the collection's distance."),
    number("Reranker", hit.rerank_score, "What the reranking model makes of the query and this text, from 0 to 1."),
  );
}
