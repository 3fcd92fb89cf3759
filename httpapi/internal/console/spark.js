// A sparkline: a small chart of how a figure changed.

import { h } from "./draw.js";

const width = 120;
const height = 24;
/** Fewer values than these begin further right. */
const least = 30;

/** @param {(number | undefined)[]} values oldest first; undefined leaves a gap */
export function spark(values) {
  const most = Math.max(1e-9, ...values.map((v) => v ?? 0));
  const steps = Math.max(least, values.length) - 1;
  let path = "";
  let pen = false;
  values.forEach((value, i) => {
    if (value !== undefined) {
      const x = (width * (steps + 1 - values.length + i)) / steps;
      const y = height - 1 - (value / most) * (height - 2);
      path += `${pen ? "L" : "M"}${x.toFixed(1)} ${y.toFixed(1)}`;
    }
    pen = value !== undefined;
  });
  return h(
    "svg.spark",
    { viewBox: `0 0 ${width} ${height}`, preserveAspectRatio: "none", "aria-hidden": "true" },
    h("path.base", { d: `M0 ${height - 0.5}H${width}` }),
    h("path", { d: path || "M0 0" }),
  );
}
