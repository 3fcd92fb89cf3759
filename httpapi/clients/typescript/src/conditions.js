import { restricts } from "./restrictions.js";

/** @import { CallOptions, FilterOptions } from "./index.js" */
/** @import { Warner } from "./documents.js" */

/**
 * Separates the options that select documents from the others.
 *
 * @template {FilterOptions<object>} Options
 * @param {Options} options
 */
export function conditionsOf({ where, owner, createdSince, createdBefore, updatedSince, updatedBefore, ...rest }) {
  return { conditions: { where, owner, createdSince, createdBefore, updatedSince, updatedBefore }, rest };
}

/**
 * Reports whether a write by filter has a condition. A read ignores one such as "" or NaN, but a write would then
 * change too much, so that is an error.
 *
 * @param {FilterOptions<object>} conditions
 */
export function selects(conditions) {
  const given = Object.entries(conditions).filter(([, value]) => value !== undefined && value !== null);
  for (const [name, value] of given) {
    if (name.endsWith("Since") && value === 0) continue; // 1970 as a lower bound excludes nothing
    if (!value) throw new TypeError(`snipdb: ${name} can't be "${value}"; give it a value, or leave it out`);
  }
  return given.some(([, value]) => value);
}

// A program may pass the same options to a list and to a deletion. These don't say which documents are meant.
const harmless = ["order", "orderBy", "texts", "vectors", "consistency", "partial", "onMissingShards"];
const accepted = ["timeout", "signal", ...harmless];

/**
 * Returns the options of a deletion without those that can't restrict it, such as a rule's `description`, and warns of
 * them. Released programs pass such options.
 *
 * @param {unknown} options
 * @param {Warner} warner
 * @returns {CallOptions}
 */
export function withoutUnrelated(options, warner) {
  const kept = [];
  for (const [name, value] of Object.entries(options ?? {})) {
    if (value === undefined || accepted.includes(name) || restricts(name, value)) kept.push([name, value]);
    else warner.warnOnce(`delete has no option "${name}", and ignores it`);
  }
  return Object.fromEntries(kept);
}

/**
 * Checks the options of a write by filter other than its conditions. If it ignored one such as `created_before` or
 * `limit`, it would change too much.
 *
 * @param {CallOptions} options
 */
export function callOptionsOf({ timeout, signal, ...others }) {
  for (const [name, value] of Object.entries(others)) {
    if (value === undefined || harmless.includes(name)) continue;
    const known = Object.keys(conditionsOf({}).conditions).join(", ");
    throw new TypeError(`snipdb: a write by filter has no option "${name}"; its conditions are ${known}`);
  }
  return { timeout, signal };
}

/**
 * Refuses conditions in a second argument of a write by filter, where other calls have their options.
 *
 * @param {unknown} argument
 */
export function refuseMisplaced(argument) {
  for (const [name, value] of Object.entries(argument ?? {})) {
    if (value === undefined || accepted.includes(name)) continue;
    throw new TypeError(`snipdb: this call takes one object, so "${name}" can't be in a second argument`);
  }
}
