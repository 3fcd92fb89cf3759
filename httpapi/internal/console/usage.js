// How much each owner stores in a collection, and how much of the quota that is.

import { at, Failure, query } from "./api.js";
import { h } from "./draw.js";
import { bytes, count, ownerName } from "./format.js";
import { read } from "./reads.js";

/** @typedef {import("./api.js").Usage} Usage */

const perPage = 50;

/**
 * The part of a collection's page with the usage. It is read when the user opens it.
 * @param {string} collection
 * @param {() => void} redraw
 * @param {(owner: string) => void} narrow shows only this owner's documents
 */
export function usage(collection, redraw, narrow) {
  let open = false;
  let busy = false;
  /** @type {Usage[]} */
  let rows = [];
  /** @type {string | undefined} */
  let cursor;
  /** @type {Failure | undefined} */
  let failure;

  /** @param {boolean} further */
  async function load(further) {
    busy = true;
    redraw();
    try {
      const parameters = { limit: perPage, cursor: further ? cursor : undefined };
      /** @type {import("./api.js").Page<Usage>} */
      const page = await read(at(collection, "usage") + query(parameters));
      [rows, cursor, failure] = [further ? [...rows, ...page.items] : page.items, page.next_cursor, undefined];
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      failure = error;
    }
    busy = false;
    redraw();
  }

  function toggle() {
    open = !open;
    if (open && !busy) void load(false);
    redraw();
  }

  const button = () =>
    h(
      "button.link",
      { type: "button", "aria-expanded": String(open), onclick: toggle },
      open ? "Hide usage" : "Usage by owner",
    );

  /**
   * @param {string} label @param {number} used @param {number | undefined} limit
   * @param {(n: number) => string} print
   */
  const cell = (label, used, limit, print) =>
    h("td.number", { "data-label": label }, print(used), limit ? ` of ${print(limit)}` : "");

  /** @param {import("./api.js").Quota | undefined} quota */
  const table = (quota) =>
    h(
      "table",
      null,
      h(
        "thead",
        null,
        h(
          "tr",
          null,
          h("th", { scope: "col" }, "Owner"),
          h("th.number", { scope: "col" }, "Documents"),
          h("th.number", { scope: "col" }, "Size"),
        ),
      ),
      h(
        "tbody",
        null,
        rows.map((row) => {
          const name = ownerName(row.owner);
          return h(
            "tr",
            null,
            h("th", { scope: "row" }, h("button.link", { type: "button", onclick: () => narrow(name) }, name)),
            cell("Documents", row.documents, quota?.documents, count),
            cell("Size", row.bytes, quota?.bytes, bytes),
          );
        }),
      ),
    );

  /** @param {import("./api.js").Quota | undefined} quota */
  const view = (quota) =>
    open &&
    h(
      "section.usage",
      { "aria-label": "Usage by owner", "aria-busy": busy },
      rows.length > 0 && table(quota),
      failure && h("p.problem", { role: "alert" }, failure.message),
      !failure && rows.length === 0 && h("p.quiet", null, busy ? "Reading …" : "No document has an owner."),
      cursor && h("button.more", { type: "button", disabled: busy, onclick: () => load(true) }, "Show more owners"),
    );
  return { button, view };
}
