/** @import { FilterOptions } from "./index.js" */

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
    if (!value) throw new TypeError(`snipdb: ${name} can't be "${value}"; give it a value, or leave it out`);
  }
  return given.length > 0;
}
