// Numbers, sizes, times and texts as people read them.

const plain = new Intl.NumberFormat("en");
const short = new Intl.NumberFormat("en", { notation: "compact", maximumFractionDigits: 1 });

/** 1,234. @param {number} n */
export const count = (n) => plain.format(n);

/** "1 document", "2 documents". @param {number} n @param {string} one @param {string} [many] */
export const counted = (n, one, many = `${one}s`) => `${count(n)} ${n === 1 ? one : many}`;

/** The beginning of a text. @param {string} text */
export const excerpt = (text, most = 200) => (text.length > most ? `${text.slice(0, most)} …` : text);

/** agent/a1. @param {import("./api.js").Owner} owner */
export const ownerName = (owner) => `${owner.type}/${owner.id}`;

/** A rate: 0, 0.4, 12, 1.3K. @param {number} n */
export function rate(n) {
  if (n === 0) return "0";
  if (n < 0.05) return "<0.1";
  return n < 10 ? String(Math.round(n * 10) / 10) : short.format(Math.round(n));
}

/** 12.3 MiB. @param {number} n */
export function bytes(n) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let unit = 0;
  while (n >= 1000 && unit < units.length - 1) {
    n /= 1024;
    unit++;
  }
  return `${n < 10 && unit > 0 ? n.toFixed(1) : Math.round(n)} ${units[unit]}`;
}

/** 0.4 ms, 12 ms, 1.2 s. @param {number} seconds */
export function duration(seconds) {
  const ms = seconds * 1000;
  if (ms < 10) return `${ms.toFixed(1)} ms`;
  return ms < 1000 ? `${Math.round(ms)} ms` : `${seconds.toFixed(1)} s`;
}

/** How long something takes or took: 40 s, 5 min, 3 h, 12 days. @param {number} seconds */
export function span(seconds) {
  if (seconds < 90) return `${Math.max(0, Math.round(seconds))} s`;
  if (seconds < 90 * 60) return `${Math.round(seconds / 60)} min`;
  if (seconds < 36 * 3600) return `${Math.round(seconds / 3600)} h`;
  return `${Math.round(seconds / 86400)} days`;
}

const date = new Intl.DateTimeFormat("en", { dateStyle: "medium" });
const exact = new Intl.DateTimeFormat("en", { dateStyle: "medium", timeStyle: "medium" });

/** "3 min ago", or the date of what is older than a month. @param {string} time */
export function ago(time) {
  const seconds = (Date.now() - Date.parse(time)) / 1000;
  if (seconds < 5) return "just now";
  return seconds < 30 * 86400 ? `${span(seconds)} ago` : date.format(new Date(time));
}

/** "in 5 days", or the date of what is more than a month away. @param {string} time */
export function ahead(time) {
  const seconds = (Date.parse(time) - Date.now()) / 1000;
  if (seconds < 5) return "now";
  return seconds < 30 * 86400 ? `in ${span(seconds)}` : `on ${date.format(new Date(time))}`;
}

/** Like `ahead`, and with the exact time, which takes the place of a date. @param {string} time */
export function exactlyAhead(time) {
  const roughly = ahead(time);
  return roughly.startsWith("on ") ? `on ${moment(time)}` : `${roughly}, ${moment(time)}`;
}

/** The current time with the browser's offset, as a search's `now` takes it: 2026-05-08T18:00:00+09:00. */
export function localNow() {
  const now = new Date();
  const eastMs = -now.getTimezoneOffset() * 60_000;
  const offset = (eastMs < 0 ? "-" : "+") + new Date(Math.abs(eastMs)).toISOString().slice(11, 16);
  return new Date(now.getTime() + eastMs).toISOString().slice(0, 19) + offset;
}

/**
 * The date of an instant in the offset of a search's `now`, or in UTC without one. The node counts all days in that
 * fixed offset, so the browser's zone would give wrong dates for a period on the other side of a clock change.
 * @param {number} ms @param {string} [now] a result of localNow
 */
export function dayAt(ms, now) {
  const eastMs = now ? Date.parse(`${now.slice(0, 19)}Z`) - Date.parse(now) : 0;
  return new Date(ms + eastMs).toISOString().slice(0, 10);
}

/** @param {string} time */
export const moment = (time) => exact.format(new Date(time));

/**
 * The CSS class for the name of a document, which is its title or else its id. Only a title may be cut.
 * @param {{ id: string, title: string }} one
 */
export const nameClass = ({ id, title }) => (title && title !== id ? "title" : "");
