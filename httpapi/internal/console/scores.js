// The numbers of a hit. The list shows one of them, and explains all on demand.

import { h } from "./draw.js";

/** @typedef {import("./api.js").Hit} Hit */

/** Below this relevance, a hit is a weak match. */
export const weakRelevance = 0.5;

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

/** The names of the boosts, and why each applies. @type {Map<string, [string, string]>} */
const boosts = new Map([
  ["neighbors", ["Neighbours", "Snippets next to it match too."]],
  ["heading", ["Heading", "The query names its heading."]],
  ["fact", ["Fact", "It is a fact about the speaker that the query names."]],
  ["time", ["Time", "The search prefers a period, or recent documents."]],
  ["other_speaker", ["Other speaker", "The query names somebody else."]],
  ["long_turn", ["Long turn", "The length of a turn in a chat counts."]],
  ["later_round", ["Later round", "It isn't among the first candidates."]],
  ["reranker", ["Reranker", "A model has compared it with the query."]],
  ["former_versions", ["Second search", "It was behind many former versions of facts."]],
]);

/** Why a hit has its place. @param {Hit | string} hit a hit with its `explain`, or what to say instead */
export function explanation(hit) {
  if (typeof hit === "string") return h("p.numbers", { role: "status" }, hit);
  /** @param {string} name @param {string} value @param {import("./draw.js").Child[]} meaning */
  const part = (name, value, ...meaning) =>
    h("div", null, h("dt", null, `${name} `, h("b", null, value)), h("dd", null, meaning));
  /** @param {number} points */
  const signed = (points) => `${points < 0 ? "−" : "+"}${Math.abs(points).toFixed(3)}`;
  /** @param {string} name @param {import("./api.js").Side} found @param {string} measure */
  const side = (name, { points, rank, score, words }, measure) =>
    part(
      name,
      signed(points),
      rank ? `Rank ${rank}` : "Not among the best",
      score === undefined ? "." : `, ${measure} ${score.toFixed(2)}.`,
      words && [" Matches ", h("bdi", null, words.join(", ")), "."],
    );
  const { text, vector, boosts: applied = [] } = hit.explain ?? {};
  return h(
    "dl.numbers",
    null,
    part(
      "Relevance",
      (hit.relevance ?? 0).toFixed(2),
      `How well it matches, from 0 to 1 in every search. Below ${weakRelevance}, it may be about something else.`,
    ),
    part("Score", hit.score.toFixed(3), "Orders the hits of this search. It is the sum of the points that follow."),
    text && side("Words", text, "BM25 score"),
    vector && side("Meaning", vector, "similarity"),
    applied.map(({ name, factor, points }) => {
      const [label, why] = boosts.get(name) ?? [name, ""];
      return part(label, signed(points), why, factor !== undefined && ` Factor ${factor.toFixed(2)}.`);
    }),
  );
}
