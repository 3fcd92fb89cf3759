// The first page: the collections, and then the cluster.

import { list } from "./collections.js";
import { h } from "./draw.js";
import { duration, rate } from "./format.js";
import { live } from "./live.js";
import { shards, state, table } from "./nodes.js";
import { spark } from "./spark.js";

/** @param {import("./main.js").Tools} tools @returns {import("./main.js").Page} */
export function homePage(tools) {
  const collections = list(tools.redraw, tools.add);
  return {
    title: "",
    trail: [],
    view: () => [trouble(), collections.view(), cluster()],
    search: () => document.getElementById("find")?.focus(),
    close: collections.close,
  };
}

/** A long list of collections must not hide that the cluster needs attention. A lost connection has its own banner. */
function trouble() {
  const { level, long } = state();
  if (live.failure || level === "good" || level === "unknown") return false;
  const show = () => document.getElementById("cluster")?.scrollIntoView({ block: "center" });
  return h(
    "aside.banner",
    null,
    h("p", null, long),
    h("button.link", { type: "button", onclick: show }, "Show the nodes"),
  );
}

function cluster() {
  const now = state();
  const { status } = live;
  if (live.hidden) return false;
  return h(
    "section",
    { "aria-labelledby": "cluster", class: live.failure ? "old" : "" },
    h("h2", { id: "cluster" }, now.long),
    status && h("p.sub", null, leadership(status)),
    (status || !live.failure) && figures(),
    status && h("div.scrolls", { tabindex: 0, role: "group", "aria-label": "Nodes" }, table()),
  );
}

/** @param {import("./api.js").Status} status */
function leadership(status) {
  if (shards().length > 0) return `${shards().length} shards`;
  return status.leader ? `${status.leader} leads, term ${status.term}` : `term ${status.term}`;
}

function figures() {
  const now = live.samples.at(-1);
  /** @param {string} name @param {string} value @param {(number | undefined)[]} line @param {string} note */
  const figure = (name, value, line, note) =>
    h(
      "div",
      { key: name },
      h("dt", null, name),
      h("dd", null, now ? value : "…", h("small", null, note)),
      spark(line),
    );
  const { samples } = live;
  const failed = now?.failed ?? 0;
  const wrong = (now?.refused ?? 0) + failed;
  return h(
    "dl.figures",
    null,
    figure(
      "Writes",
      `${rate(now?.writes ?? 0)}/s`,
      samples.map((s) => s.writes),
      shards().length > 0 ? `shard ${live.status?.shard}` : "whole cluster",
    ),
    figure(
      "Requests",
      `${rate(now?.requests ?? 0)}/s`,
      samples.map((s) => s.requests),
      `to ${live.node}`,
    ),
    figure(
      "Errors",
      `${rate(wrong)}/s`,
      samples.map((s) => s.refused + s.failed),
      failed > 0 ? `${rate(failed)}/s are the node's fault` : "refused or failed",
    ),
    figure(
      "Response time",
      now?.slow === undefined ? "–" : duration(now.slow),
      samples.map((s) => s.slow),
      now?.slow === undefined ? "no requests now" : "95 of 100 take less",
    ),
  );
}
