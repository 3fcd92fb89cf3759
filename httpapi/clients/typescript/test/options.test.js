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
