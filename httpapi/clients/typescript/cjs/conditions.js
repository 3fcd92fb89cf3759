"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.conditionsOf = conditionsOf;
exports.selects = selects;
exports.withoutUnrelated = withoutUnrelated;
exports.callOptionsOf = callOptionsOf;
exports.refuseMisplaced = refuseMisplaced;
const restrictions_js_1 = require("./restrictions.js");
function conditionsOf({ where, owner, createdSince, createdBefore, updatedSince, updatedBefore, ...rest }) {
    return { conditions: { where, owner, createdSince, createdBefore, updatedSince, updatedBefore }, rest };
}
function selects(conditions) {
    const given = Object.entries(conditions).filter(([, value]) => value !== undefined && value !== null);
    for (const [name, value] of given) {
        if (name.endsWith("Since") && value === 0)
            continue;
        if (!value)
            throw new TypeError(`snipdb: ${name} can't be "${value}"; give it a value, or leave it out`);
    }
    return given.some(([, value]) => value);
}
const harmless = ["order", "orderBy", "texts", "vectors", "consistency", "partial", "onMissingShards"];
const accepted = ["timeout", "signal", ...harmless];
function withoutUnrelated(options, warner) {
    const kept = [];
    for (const [name, value] of Object.entries(options ?? {})) {
        if (value === undefined || accepted.includes(name) || (0, restrictions_js_1.restricts)(name, value))
            kept.push([name, value]);
        else
            warner.warnOnce(`delete has no option "${name}", and ignores it`);
    }
    return Object.fromEntries(kept);
}
function callOptionsOf({ timeout, signal, ...others }) {
    for (const [name, value] of Object.entries(others)) {
        if (value === undefined || harmless.includes(name))
            continue;
        const known = Object.keys(conditionsOf({}).conditions).join(", ");
        throw new TypeError(`snipdb: a write by filter has no option "${name}"; its conditions are ${known}`);
    }
    return { timeout, signal };
}
function refuseMisplaced(argument) {
    for (const [name, value] of Object.entries(argument ?? {})) {
        if (value === undefined || accepted.includes(name))
            continue;
        throw new TypeError(`snipdb: this call takes one object, so "${name}" can't be in a second argument`);
    }
}
