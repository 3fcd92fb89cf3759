// Ids per owner, quotas and the change feed, with real nodes: SNIPDB_ENDPOINTS=http://…,http://… node --test
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import test from "node:test";
import { QuotaError, Snipdb } from "snipdb";

const endpoints = process.env.SNIPDB_ENDPOINTS?.split(",");
const db = endpoints && new Snipdb({ endpoints });
const withNodes = { skip: !endpoints && "SNIPDB_ENDPOINTS names no nodes", timeout: 120_000 };
const [a1, a2] = ["a1", "a2"].map((id) => ({ type: "agent", id }));

/** Runs a test with the name of a collection that doesn't exist yet. */
const withName = (title, body) => test(title, withNodes, () => body(`owners-${randomUUID()}`));

async function collect(items) {
  const all = [];
  for await (const item of items) all.push(item);
  return all;
}

const keyOf = ({ owner, id }) => JSON.stringify([owner, id]);
const texts = async (notes) => new Map((await collect(notes.list())).map((doc) => [keyOf(doc), doc.content]));
const docsOf = (owners, fields) => ["x", "y"].flatMap((id) => owners.map((owner) => ({ id, owner, ...fields })));

for (const ids of ["per_owner", undefined]) {
  withName(`calls by id keep to the owner, with ids: ${ids}`, async (name) => {
    const everybody = db.collection(name, { ids: "per_owner" });
    await everybody.putMany(docsOf([undefined, a2], { content: "other" }));
    const others = await texts(everybody);
    const mine = db.collection(name, { owner: a1, ids });
    assert.deepEqual([await mine.get("x"), await mine.get(["x"]), await mine.delete({ ids: ["x"] })], [null, [], 0]);
    await assert.rejects(mine.append("x", "more"), { code: "not_found" });

    await mine.put({ id: "x", content: "one" }, { new: true });
    await mine.putMany([{ id: "y", content: "two" }]);
    await mine.append("x", "more");
    await mine.update("x", () => ({ title: "Mine" }));
    await mine.update("y", ({ content }) => ({ content: content.toUpperCase() }));
    const found = (await mine.get(["x", "y"])).map(({ title, content }) => [title, content]);
    assert.deepEqual(found, [["Mine", "one\n\nmore"], ["", "TWO"]]);
    assert.equal((await everybody.get("x")).owner, undefined);
    assert.deepEqual((await everybody.get(["x"])).map(({ owner }) => owner), [undefined, a1, a2]);
    assert.equal(await mine.delete({ ids: ["x", "y"] }), 2);
    assert.deepEqual(await texts(everybody), others);
  });
}

withName("large writes keep to the owner", async (name) => {
  const everybody = db.collection(name, { ids: "per_owner" });
  const content = Array(3).fill("x".repeat(900_000));
  await everybody.put({ id: "x", content: "ownerless" });
  await everybody.put({ id: "x", content, owner: a1 });
  await everybody.putMany([{ id: "x", content, owner: a2 }]);
  assert.deepEqual((await everybody.get(["x"], { texts: false })).map((doc) => doc.snippetCount), [1, 3, 3]);
});

const record = { id: "x", content: "new", owner: a2 };
const writesOfRecords = {
  put: (notes) => notes.put(record),
  "put with a pair": (notes) => notes.put({ ...record, owner: [a2.type, a2.id] }),
  "put of a changed copy": (notes) => notes.put({ ...record, snippetCount: 1, snipdbOwner: "agent/a1" }),
  putMany: (notes) => notes.putMany([record]),
  batch: (notes) => notes.batch([{ op: "put", ...record }]),
};

for (const [call, write] of Object.entries(writesOfRecords)) {
  withName(`a record in ${call} names another owner`, async (name) => {
    const everybody = db.collection(name, { ids: "per_owner" });
    await everybody.put({ ...record, content: "old" });
    const refusal = { code: "forbidden", outcome: "not_applied", id: "x", message: /forceOwner: true/ };
    await assert.rejects(write(everybody.forOwner(a1)), refusal);
    assert.deepEqual(await texts(everybody), new Map([[keyOf(record), "old"]]));
    await write(everybody.forOwner(a1, { forceOwner: true }));
    const forced = { id: "x", owner: a1 };
    assert.deepEqual(await texts(everybody), new Map([[keyOf(record), "old"], [keyOf(forced), "new"]]));
  });
}

withName("another owner's record stops a batch, but not the other records of putMany", async (name) => {
  const everybody = db.collection(name, { ids: "per_owner" });
  const mine = everybody.forOwner(a1);
  await everybody.put({ ...record, content: "old" });
  for (const operation of [{ op: "delete" }, { op: "update", title: "New" }, { op: "append", content: "more" }]) {
    const batch = [{ op: "put", id: "own", content: "text" }, { ...operation, id: "x", owner: a2 }];
    await assert.rejects(mine.batch(batch), { code: "forbidden", outcome: "not_applied" });
  }
  assert.deepEqual(await texts(everybody), new Map([[keyOf(record), "old"]]));
  const records = [{ id: "first", content: "text" }, record, { id: "last", content: "text", owner: a1 }];
  await assert.rejects(mine.putMany(records), { name: "PutManyError", code: "forbidden", outcome: "unknown" });
  await assert.rejects(mine.update("first", { content: "new", owner: a2 }), { code: "forbidden" });
  assert.deepEqual([...(await texts(everybody)).values()].sort(), ["old", "text", "text"]);
  assert.equal(await mine.count({ owners: [a1, a2] }), 3);
});

// The table in cmd/internal/test/reach tries each call on documents with a forced owner.
test("a forced owner stays", async () => {
  const offline = new Snipdb({ endpoints: "http://n1:8001", fetch: () => assert.fail("nothing is to be sent") });
  const everybody = offline.collection("notes");
  assert.throws(() => offline.collection("notes", { forceOwner: true }), /needs an owner/);
  assert.throws(() => everybody.forOwner(a1, { forceOwner: false }), /use the collection without an owner/);
  assert.throws(() => everybody.forOwner(a1, { force_owner: true }), /no option/);
  assert.throws(() => offline.collection("notes", { owner: a1, force_owner: true }), /no option/);
  const forced = offline.collection("notes", { owner: a1, forceOwner: true });
  await assert.rejects(forced.forOwner(a1).count({ owners: [a1, a2] }), /can't name/);
  assert.throws(() => forced.forOwner(a2), /forOwner can't change/);
  assert.throws(() => forced.forOwner(a2, { forceOwner: true }), /forOwner can't change/);
});

withName("the ids are fixed", async (name) => {
  await db.collection(name).create();
  const mine = db.collection(name, { owner: a1, ids: "per_owner" });
  await assert.rejects(mine.put({ content: "text" }), { code: "collection_conflict", field: "ids" });
  assert.throws(() => db.collection(name, { ids: "owner" }), /"global" or "per_owner"/);
});

withName("a write creates a deleted collection again with its settings, unless it may not", async (name) => {
  const mine = db.collection(name, { owner: a1, ids: "per_owner" });
  const late = db.collection(name, { owner: a1, approximate: true, createCollection: false });
  const doc = { id: "x", content: "text" };
  for (const write of [
    (notes) => notes.put(doc),
    (notes) => notes.putMany([doc]),
    (notes) => notes.putMany([doc], { wait: "embedded" }),
    (notes) => notes.putFile(new Blob(["text"]), { name: "x.txt" }),
  ]) {
    await write(mine);
    await write(late);
    assert.deepEqual([(await mine.info()).ids, await mine.count()], ["per_owner", 1]);
    await db.collection(name).drop();
    await assert.rejects(write(late), { code: "not_found", outcome: "not_applied" });
  }
  assert.equal(await db.collection(name).drop(), false);
});

withName("a quota limits each owner", async (name) => {
  const everybody = db.collection(name, { ids: "per_owner", quota: { documents: 2 } });
  const mine = everybody.forOwner(a1);
  await everybody.put({ content: "text", owner: a2 });
  const { errors } = await mine.putMany(Array(3).fill({ content: "text" })).catch((error) => error);
  for (const error of [...errors, await mine.put({ content: "text" }).catch((reason) => reason)]) {
    assert.ok(error instanceof QuotaError);
    assert.deepEqual([error.resource, error.limit, error.used, error.requested], ["documents", 2, 2, 1]);
  }
  const usage = await collect(everybody.usageByOwner());
  const { bytes } = usage.find(({ owner }) => owner.id === "a1");
  assert.deepEqual([usage.length, await mine.usage()], [2, { documents: 2, bytes }]);
  assert.equal((await everybody.usage()).documents, 3);
  assert.deepEqual((await everybody.configure({ quota: {} })).quota, {});
  await mine.put({ content: "text" });
});

withName("every cursor is safe to store", async (name) => {
  const notes = db.collection(name, { ids: "per_owner" });
  await notes.putMany(docsOf([a1, a2], { content: "old", vector: [1, 0] }));
  const changes = await collect(notes.changes({ vectors: true }));
  assert.deepEqual(changes.map(({ document }) => [...document.snippets[0].vector]), Array(4).fill([1, 0]));
  await notes.delete({ owner: a1 });
  await notes.put({ id: "x", content: "new", owner: a2 });
  for (const [i, { cursor }] of changes.entries()) {
    const mirror = new Map();
    for (const change of [...changes.slice(0, i + 1), ...(await collect(notes.changes({ cursor })))]) {
      if (change.deleted) mirror.delete(keyOf(change));
      else mirror.set(keyOf(change), change.document.content);
    }
    assert.deepEqual(mirror, await texts(notes));
  }
  assert.deepEqual((await collect(notes.forOwner(a2).changes())).map(({ owner }) => owner), [a2, a2]);
});

withName("the feed starts over if its cursor is of an earlier collection", async (name) => {
  const notes = db.collection(name);
  await notes.put({ id: "old", content: "text" });
  const [{ cursor }] = await collect(notes.changes());
  await notes.drop();
  await assert.rejects(collect(notes.changes({ cursor, follow: true })), { code: "not_found" });
  await notes.put({ id: "new", content: "text" });
  const events = await collect(notes.changes({ cursor }));
  assert.deepEqual(events.map(({ reset, id }) => [reset, id]), [[true, undefined], [false, "new"]]);
});

withName("a feed is followed until its signal aborts", async (name) => {
  const notes = db.collection(name);
  await notes.create();
  const stop = new AbortController();
  let written;
  const onCaughtUp = () => void (written ??= notes.put({ id: "x", content: "text" }));
  const feed = notes.changes({ follow: true, signal: stop.signal, onCaughtUp });
  assert.equal((await feed.next()).value.id, "x");
  const waiting = feed.next();
  await written;
  await notes.count(); // meanwhile the next long poll begins
  const reason = new Error("the user has left");
  stop.abort(reason);
  await assert.rejects(waiting, reason);
});
