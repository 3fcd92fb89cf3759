// Options that a call doesn't have. These tests need no nodes.
import assert from "node:assert/strict";
import test from "node:test";
import { Snipdb } from "snipdb";

/** Returns a client, and a list that gets the URL and the body of each request. */
function recorded(options) {
  const sent = [];
  const fetch = (url, { body }) => {
    sent.push(`${url} ${body}`);
    return Response.json({ items: [], facts: [], hits: [], exact: true, deleted: 0 });
  };
  return { sent, db: new Snipdb({ endpoints: "http://n1:8001", fetch, ...options }) };
}

test("strict refuses what is otherwise ignored with a warning", async (t) => {
  const warn = t.mock.method(console, "warn", () => {});
  const options = { where: { n: 1 }, status: "done" };
  await recorded().db.collection("notes").delete(options);
  assert.match(warn.mock.calls[0].arguments[0], /"status".*strict: true/);

  const { db, sent } = recorded({ strict: true });
  await assert.rejects(db.collection("notes").delete(options), /no option "status"/);
  assert.throws(() => db.collection("notes", { user: "ana" }), /no option "user"/);
  assert.throws(() => recorded({ strict: true, tokne: "t" }), /no option "tokne"/);
  assert.deepEqual(sent, []);
});

test("a collection with a misspelt owner is refused", () => {
  assert.throws(() => recorded().db.collection("notes", { onwer: ["user", "ana"] }), /no option "onwer"/);
});

test("no option removes the owner or the filter from a request", async (t) => {
  t.mock.method(console, "warn", () => {});
  const { db, sent } = recorded();
  const owner = ["user", "ana"];
  const notes = db.collection("notes");
  await notes.forOwner(owner).page({ query: "" });
  await notes.forOwner(owner).count({ limit: 20, orderBy: "n" });
  await notes.forOwner(owner).get(["n1"], { owner });
  await notes.forOwner(owner).recall("text", { owner: undefined });
  await notes.forOwner(owner).forget("n1", { owner: undefined });
  await notes.search("text", { owners: new Set([owner]) });
  await notes.search("text", { where: { about: "ana" }, filter: { n: 1 } });
  await notes.count(Object.create({ owner }));
  assert.deepEqual(sent.map((request) => request.includes("ana")), Array(8).fill(true));
});

test("an option that restricts nothing is not refused", async (t) => {
  t.mock.method(console, "warn", () => {});
  const owner = ["user", "ana"];
  const where = { n: 1 };
  const notes = recorded().db.collection("notes");
  const calls = {
    "a stored rule": () => notes.count({ id: "rule-1", revision: 3, metadata: { by: "ana" }, where }),
    "a count as a dry run": () => notes.count({ where, dryRun: true }),
    "words that resemble conditions": () => notes.page({ lower: 1, power: 2, here: 3, filler: 4 }),
    "labels of a deletion": () => notes.delete({ ids: ["n1"], id: "job-1", metadata: { reason: "spam" } }),
    "an empty form": () => notes.page({ filter: "", tags: [] }),
    "an empty filter": () => notes.get(["n1"], { where: {} }),
    "no further owners": () => notes.forOwner(owner).get(["n1"], { owners: [] }),
    "only the collection's owner": () => notes.forOwner(owner).usage({ owners: [owner] }),
    "the document's owner": () => notes.put({ id: "n1", content: "text", owner }, { owner }),
    "the collection's settings": () => notes.create({ ids: "global" }),
  };
  for (const [name, call] of Object.entries(calls)) await t.test(name, call);
});

test("a condition that a call can't obey is refused", async () => {
  const { db, sent } = recorded();
  const notes = db.collection("notes");
  const ben = ["user", "ben"];
  for (const options of [{ ids: [] }, { owners: [] }, { owner: "" }, { tags: ["a"] }, { wehre: { n: 1 } }]) {
    await assert.rejects(notes.usage(options), /no option/);
  }
  await assert.rejects(notes.forOwner(["user", "ana"]).get("n1", { owners: [ben] }), /no option/);
  await assert.rejects(notes.forOwner(ben).delete({ where: {}, owners: [] }), /no option/);
  await assert.rejects(notes.put({ id: "n1", content: "text" }, { owner: ben }), /no option/);
  await assert.rejects(notes.delete({ ids: ["n1"], dryRun: true }), /no option/);
  await assert.rejects(notes.drop({ dry_run: true }), /no option/);
  assert.throws(() => db.collection("notes", { ownr: ben }), /no option/);
  assert.deepEqual(sent, []);
});
