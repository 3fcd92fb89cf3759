"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.conditionsOf = conditionsOf;
exports.selects = selects;
function conditionsOf({ where, owner, createdSince, createdBefore, updatedSince, updatedBefore, ...rest }) {
    return { conditions: { where, owner, createdSince, createdBefore, updatedSince, updatedBefore }, rest };
}
function selects(conditions) {
    const given = Object.entries(conditions).filter(([, value]) => value !== undefined && value !== null);
    for (const [name, value] of given) {
        if (!value)
            throw new TypeError(`snipdb: ${name} can't be "${value}"; give it a value, or leave it out`);
    }
    return given.length > 0;
}
