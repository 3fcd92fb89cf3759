// The health of the nodes.

import { h } from "./draw.js";
import { ago, bytes, counted, span } from "./format.js";
import { live } from "./live.js";

/** @typedef {import("./api.js").NodeStatus} NodeStatus */
/** @typedef {import("./api.js").Shard} Shard */
/** @typedef {"good" | "warn" | "bad" | "unknown"} Level */

/** The shards, if there are several. @returns {Shard[]} */
export function shards() {
  const all = live.status?.shards ?? [];
  return all.length > 1 ? all : [];
}

/** The nodes of the whole cluster. */
const nodesNow = () =>
  shards().length > 0 ? shards().flatMap((s) => s.nodes) : (live.status?.nodes ?? []);

/**
 * The state of the cluster in a few words, and in a sentence.
 * @returns {{ level: Level, short: string, long: string }}
 */
export function state() {
  const { status, failure } = live;
  if (failure) return { level: "bad", short: "No response", long: "No connection" };
  if (live.hidden) return { level: "unknown", short: "Connected", long: "" };
  if (!status) return { level: "unknown", short: "Connecting", long: "Asking the node …" };
  const nodes = nodesNow();
  const away = nodes.filter((n) => !n.reachable).map((n) => n.id);
  const silence = `${away.join(", ")} ${away.length === 1 ? "does" : "do"} not answer`;
  const cause = away.length > 0 ? ` ${silence}.` : "";
  const failing = shards().filter((s) => s.error);
  if (failing.length > 0) {
    const long = failing.map((s) => `Shard ${s.name} can't serve: ${s.error}.`).join(" ") + cause;
    return { level: "bad", short: failing.length === 1 ? `Shard ${failing[0]?.name} fails` : "Shards fail", long };
  }
  if (!status.leader) {
    return {
      level: "bad",
      short: "No leader",
      long: `The cluster has no leader. It refuses writes until a majority of its nodes has elected one.${cause}`,
    };
  }
  if (away.length > 0) {
    return { level: "warn", short: `${nodes.length - away.length} of ${nodes.length} nodes`, long: silence };
  }
  const ill = nodes.filter((n) => problems(n).length > 0);
  if (ill.length > 0) {
    return { level: "warn", short: "Needs a look", long: `${ill.map((n) => n.id).join(", ")} needs a look` };
  }
  const all = nodes.length === 1 ? "The node is healthy" : `All ${nodes.length} nodes are healthy`;
  return { level: "good", short: "Healthy", long: all };
}

const refusals = /** @type {Record<string, string>} */ ({
  queue_full: "refuses writes: its queue is full",
  apply_lag: "refuses writes: it is behind with applying them",
  disk_low: "refuses writes: its disk, or that of most voters, is almost full",
  memory_low: "refuses writes: its memory is almost full",
  storage_stalled: "refuses writes: its storage can't keep up",
});

/** What an operator should know about a node. @param {NodeStatus} n */
export function problems(n) {
  const all = [...n.errors];
  if (!n.reachable) return all;
  if (n.state.verdict === "diverged") all.push("its data differs from the other nodes'");
  if (n.state.verdict === "disputed") all.push("the nodes' data differ, and no majority agrees");
  for (const reason of n.refusing ?? []) all.push(refusals[reason] ?? `refuses writes: ${reason}`);
  if (n.storage.stall === "slowdown") all.push("its storage slows writes down");
  return all;
}

/** What a node does in the cluster. @param {NodeStatus} n */
function role(n) {
  if (!n.reachable) return "No response";
  const { install } = n;
  if (install && install.received_bytes < install.bytes) {
    return `Receiving data, ${Math.floor((100 * install.received_bytes) / install.bytes)} %`;
  }
  if (n.restoring) return "Restoring";
  const name = n.role.charAt(0).toUpperCase() + n.role.slice(1);
  return n.awaits_vote ? `${name}, no vote yet` : name;
}

/** @param {NodeStatus} n */
const leads = (n) => n.id === live.status?.leader || shards().some((s) => s.leader === n.id);

/** What a shard has, above its nodes. @param {Shard} s */
function heading(s) {
  const facts = [counted(s.documents, "document", "documents"), bytes(s.bytes)];
  if (s.state !== "active") facts.unshift(s.state);
  if (s.leaving) facts.push(`${s.moved ?? 0} of about ${(s.moved ?? 0) + (s.to_move ?? 0)} documents moved away`);
  if (s.arriving) facts.push("gets documents");
  return h(
    "tr.shard",
    null,
    h("th", { scope: "rowgroup", colspan: "6" }, `Shard ${s.name}`, h("small", null, s.error ?? facts.join(" · "))),
  );
}

/** @param {NodeStatus} n @param {boolean} mixed whether the nodes run different releases */
function row(n, mixed) {
  // While this page's node is silent, its last status says nothing about the present.
  if (live.failure && n.id === live.node) n = { ...n, reachable: false, errors: [live.failure.message] };
  const wrong = problems(n);
  const remarks = wrong.map((text) => h("small.problem", null, text));
  const level = !n.reachable ? "bad" : wrong.length > 0 ? "warn" : live.failure ? "unknown" : "good";
  /** @param {string} label @param {string} text */
  const cell = (label, text) => h("td.number", { "data-label": label }, n.reachable ? text : "–");
  return h(
    "tr",
    { key: n.id, class: level },
    h(
      "th",
      { scope: "row" },
      h(
        "div.node",
        null,
        h("span.dot", { "aria-hidden": "true" }),
        h("b", null, n.id),
        n.id === live.node && h("span.tag", null, "this node"),
        h("small.address", null, n.http),
        mixed && h("small", null, `release ${n.version || "unknown"}`),
      ),
    ),
    h(
      "td.role",
      { class: leads(n) ? "leads" : "" },
      role(n),
      // Why a node doesn't respond is a chain of network errors, which only helps somebody who looks for the cause.
      n.reachable ? remarks : h("details", null, h("summary", null, "Details"), remarks),
    ),
    cell("Lag", n.lag === 0 ? "0" : counted(n.lag, "entry", "entries")),
    cell("Data", bytes(n.db_bytes)),
    cell("Disk free", bytes(n.disk_free_bytes)),
    cell("Running", span((Date.now() - Date.parse(n.started)) / 1000)),
  );
}

export function table() {
  const nodes = nodesNow();
  const mixed = new Set(nodes.filter((n) => n.reachable).map((n) => n.version)).size > 1;
  return h(
    "table.nodes",
    null,
    h("caption.unseen", null, "Nodes"),
    h(
      "thead",
      null,
      h(
        "tr",
        null,
        ["Node", "Role"].map((name) => h("th", { scope: "col" }, name)),
        ["Lag", "Data", "Disk free", "Running"].map((name) => h("th.number", { scope: "col" }, name)),
      ),
    ),
    shards().length > 0
      ? shards().map((s) =>
          h(
            "tbody",
            { key: s.name },
            heading(s),
            s.nodes.map((n) => row(n, mixed)),
          ),
        )
      : h(
          "tbody",
          null,
          nodes.map((n) => row(n, mixed)),
        ),
  );
}

/** Says that the node behind this page is gone, and where else the console is. */
export function lost() {
  const { failure, node } = live;
  if (!failure) return false;
  const others = nodesNow().filter((n) => n.id !== node && n.http);
  return h(
    "aside.banner.bad",
    null,
    h("p", { role: "alert" }, h("b", null, node ? `${node}: ` : ""), failure.message, " Trying again."),
    live.responded > 0 && h("p", null, `What you see is from ${ago(new Date(live.responded).toISOString())}.`),
    others.length > 0 &&
      h(
        "p",
        null,
        "The console of another node: ",
        others.map((n) => [h("a", { key: n.id, href: n.http }, n.id), " "]),
      ),
  );
}
