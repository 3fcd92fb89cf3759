// Options that a call doesn't have, and conditions without a value. These tests need no nodes.
import assert from "node:assert/strict";
import test from "node:test";
import { Collection, Snipdb } from "snipdb";

const owner = ["user", "ana"];
const where = { n: 1 };
const empties = [undefined, null, "", false, 0, NaN];

/** Returns a client, and a list that gets the URL and the body of each request. */
function recorded(options) {
  const sent = [];
  const fetch = (url, { body }) => {
    sent.push(`${url} ${body}`);
    return Response.json({ items: [], facts: [], hits: [], results: [], exact: true, deleted: 0 });
  };
  const db = new Snipdb({ endpoints: "http://n1:8001", fetch, ...options });
  return { sent, db, notes: db.collection("notes") };
}

// The arguments in front of the options. Each of the other calls takes only options.
const leading = {
  forOwner: [owner], configure: [{}], reindex: ["english"], reembed: ["local"], put: [{ content: "text" }],
  append: ["n1", "text"], putMany: [[]], putFile: [new File(["text"], "a.md")], putFolder: ["docs"], batch: [[]],
  get: ["n1"], countBy: ["n"], update: ["n1", { title: "New" }], search: ["text"], remember: ["text"],
  recall: ["text"], forget: ["n1"],
};
const calls = Object.entries(Object.getOwnPropertyDescriptors(Collection.prototype))
  .filter(([name, { value }]) => value && name !== "constructor")
  .map(([name]) => name);

/** Makes a call, and begins the iteration if it returns an iterator. */
const make = async (notes, call, options) => await (await notes[call](...(leading[call] ?? []), options))?.next?.();

test("every call refuses an unknown option, whatever its value", async () => {
  for (const strict of [undefined, true, false]) {
    const { db, notes, sent } = recorded({ strict });
    for (const options of [{ userId: "ana" }, { userId: undefined }, { query: "" }]) {
      const refusal = /^TypeError: snipdb: \w+ has no option/;
      for (const call of calls) await assert.rejects(make(notes, call, options), refusal, call);
      await assert.rejects(db.collections(options), refusal);
      assert.throws(() => db.collection("notes", options), refusal);
      assert.throws(() => recorded(options), refusal);
    }
    for (const op of ["append", "update", "delete"]) {
      await assert.rejects(notes.batch([{ op, id: "n1", where: undefined }]), /no option "where"/);
    }
    for (const call of ["list", "page", "count", "delete", "updateMany"]) {
      await assert.rejects(async () => (await notes[call]({ where }, { owner })).next(), /takes one object/);
    }
    assert.deepEqual(sent, []);
  }
});

test("an empty owner, owners or ids never means everybody", async () => {
  const { db, notes, sent } = recorded();
  for (const value of [...empties, {}]) {
    for (const name of ["owner", "owners", "ids"]) {
      for (const call of calls) {
        for (const collection of [notes, notes.forOwner(owner)]) {
          await assert.rejects(make(collection, call, { [name]: value }), TypeError, `${call}, ${name}: ${value}`);
        }
      }
    }
    assert.throws(() => notes.forOwner(value), TypeError);
    assert.throws(() => db.collection("notes", { owner: value }), TypeError);
    await assert.rejects(notes.search("text", { owners: [owner, value] }), TypeError);
  }
  await assert.rejects(notes.count({ owner: undefined }), /owner is undefined in count; give it a value, or leave it/);
  assert.deepEqual(sent, []);
});

test("no condition of a deletion or an update may be empty", async () => {
  const { notes, sent } = recorded();
  for (const value of empties) {
    const since = value === 0 ? [] : ["createdSince", "updatedSince"]; // 0 is 1970
    for (const name of ["where", "createdBefore", "updatedBefore", ...since]) {
      await assert.rejects(notes.delete({ owner, [name]: value }), /give it a value/);
      await assert.rejects(notes.updateMany({ owner, [name]: value, metadata: {} }), /give it a value/);
    }
    for (const call of ["update", "append", "drop", "configure"]) {
      await assert.rejects(make(notes, call, { revision: value }), /give it a value/);
    }
    for (const op of ["append", "update", "delete"]) {
      for (const name of ["owner", "revision"]) {
        await assert.rejects(notes.batch([{ op, id: "n1", [name]: value }]), /give it a value/);
      }
    }
  }
  for (const nested of [{ n: undefined }, { $or: [{ n: { $in: [undefined] } }] }]) {
    await assert.rejects(notes.delete({ owner, where: nested }), /is undefined in the filter/);
    await assert.rejects(notes.updateMany({ where: nested, metadata: {} }), /is undefined in the filter/);
  }
  assert.deepEqual(sent, []);
});

test("a read's filter and a record's owner may be absent, but not blank", async () => {
  const { notes, sent } = recorded();
  const ana = notes.forOwner(owner);
  for (const absent of [undefined, null]) {
    for (const call of ["page", "count", "search", "recall"]) {
      await make(ana, call, { where: absent, createdBefore: absent });
      await assert.rejects(make(ana, call, { createdBefore: "" }), /give it a value/);
    }
    await ana.put({ content: "text", owner: absent });
    await ana.batch([{ op: "put", content: "text", owner: absent, revision: absent }]);
    assert.doesNotMatch(sent.at(-1), /null/);
  }
  assert.deepEqual(sent.map((request) => request.includes("ana")), Array(12).fill(true));
});

test("conditions are not lost in an unusual object", async () => {
  const { notes, sent } = recorded();
  for (const options of [Promise.resolve({ owner }), new Map([["owner", owner]]), [owner], () => ({ owner })]) {
    await assert.rejects(notes.count(options), /must be an object/);
  }
  await assert.rejects(notes.search("text", Object.create({ owner })), /no option "owner"/);
  await notes.search("text", { owners: new Set([owner]) });
  await notes.count(Object.create({ owner }));
  assert.deepEqual(sent.map((request) => request.includes("ana")), [true, true]);
});
