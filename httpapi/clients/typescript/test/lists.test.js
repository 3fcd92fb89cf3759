// Pages, orders, conditions on time, changes by filter, and documents that go to another owner, with real nodes.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import test from "node:test";
import { Snipdb } from "snipdb";

const endpoints = process.env.SNIPDB_ENDPOINTS?.split(",");
const db = endpoints && new Snipdb({ endpoints });
const withNodes = { skip: !endpoints && "SNIPDB_ENDPOINTS names no nodes", timeout: 120_000 };
const day = (n) => new Date(Date.UTC(2020, 0, 1 + n));

/** Runs a test with a guest's collection of some documents, one for each day. */
function withDocuments(title, length, body) {
  test(title, withNodes, async (t) => {
    const notes = db.collection(`lists-${randomUUID()}`, { owner: ["user", "guest"], ids: "per_owner" });
    const chat = (_, n) => ({ id: n, content: "chat", metadata: { n }, createdAt: day(n) });
    await notes.putMany(Array.from({ length }, chat));
    await body(notes, t);
  });
}

withDocuments("pages by a field", 12, async (notes) => {
  const query = { orderBy: "-n", createdSince: day(7), limit: 3 };
  const first = await notes.page(query);
  const second = await notes.page({ ...query, cursor: first.nextCursor });
  assert.deepEqual([...first.documents, ...second.documents].map(({ id }) => id), ["11", "10", "9", "8", "7"]);
  assert.equal(second.nextCursor, undefined);
  const [hit] = await notes.search("chat", { where: { n: 0 } });
  assert.deepEqual([hit.createdAt, hit.updatedAt], [day(0), (await notes.get(0)).updatedAt]);
});

withDocuments("one call covers more than one request", 1030, async (notes) => {
  assert.equal((await notes.page({ limit: 1010, texts: false })).documents.length, 1010);
  assert.deepEqual(await notes.countBy("n", { limit: 1 }), [{ value: 0, documents: 1 }]);
  assert.equal(await notes.updateMany({ metadata: { old: true }, createdBefore: day(1020) }), 1020);
  assert.equal(await notes.delete({ createdBefore: day(1020) }), 1020);
  assert.deepEqual([await notes.count(), await notes.count({ where: { old: true } })], [10, 0]);
});

withDocuments("examples, explanations and counts by owner", 2, async (notes) => {
  const [hit, ...others] = await notes.search({ like: 0, mode: "text", explain: true });
  assert.deepEqual([hit.id, others, hit.explain.text.words, hit.explain.text.points], ["1", [], ["chat"], hit.score]);
  assert.deepEqual((await notes.search({ like: hit, mode: "text" })).map(({ id }) => id), ["0"]);
  const forced = notes.forOwner(notes.owner, { forceOwner: true });
  await assert.rejects(forced.search({ like: { id: 0, owner: ["user", "ben"] } }), /forceOwner/);
  await assert.rejects(notes.search({ like: 0, wehre: { n: 1 } }), /no option/);
  assert.deepEqual(await notes.countByOwner({ where: { n: 1 } }), [{ value: notes.owner, documents: 1 }]);
});

withDocuments("an unset condition changes nothing", 1, async (notes) => {
  for (const createdBefore of [undefined, null, "", NaN, new Date(NaN)]) {
    await assert.rejects(notes.delete({ createdBefore }), TypeError);
    await assert.rejects(notes.updateMany({ createdBefore, metadata: { n: 1 } }), TypeError);
  }
  await assert.rejects(notes.delete({ ids: [0], createdBefore: day(0) }), TypeError);
  await assert.rejects(notes.delete({ updatedSince: 0 }), /which documents/);
  await assert.rejects(notes.updateMany({ where: {}, metadata: { n: 1 } }), /where is empty/);
  assert.equal(await notes.updateMany({ updatedSince: new Date(0), metadata: { n: 1 } }), 1);
});

withDocuments("update without a function", 1, async (notes) => {
  assert.deepEqual((await notes.update(0, { metadata: { done: true } })).metadata, { n: 0, done: true });
  await notes.update(0, { content: "new", metadata: { n: null } });
  const { content, metadata } = await notes.get(0);
  assert.deepEqual([content, metadata], ["new", { done: true }]);
});

withDocuments("a document that was read gets the owner of the collection", 1, async (guest) => {
  const account = guest.forOwner(["user", "ana"]);
  await account.putMany(guest.list());
  const doc = await guest.get(0);
  await account.batch([{ ...doc, op: "put", id: "batch", revision: undefined }]);
  assert.equal(await account.count(), 2);
  for (const copy of [{ ...doc, title: "Copy" }, JSON.parse(JSON.stringify(doc)), { ...doc, updatedAt: undefined }]) {
    assert.equal((await account.put(copy)).owner.id, "ana");
  }
  assert.equal((await db.collection(guest.name).put(doc)).owner.id, "guest");
});

withDocuments("a copy to which the program has assigned another owner is refused", 1, async (guest) => {
  const account = guest.forOwner(["user", "ana"]);
  const ben = { type: "user", id: "ben" };
  const doc = await guest.get(0);
  const [changed, changedClone] = [await guest.get(0), structuredClone(doc)];
  changed.owner.id = changedClone.owner.id = "ben";
  const ownerless = await db.collection(guest.name).put({ id: 0, content: "template" });
  for (const copy of [
    changed,
    changedClone,
    { ...doc, owner: guest.owner },
    { content: "new", owner: doc.owner },
    { ...structuredClone(doc), owner: ["user", "guest"] },
    { ...structuredClone(doc), snipdbOwner: undefined },
    { ...JSON.parse(JSON.stringify(doc)), owner: ben },
    { ...structuredClone(ownerless), content: "new", owner: ben },
  ]) {
    await assert.rejects(account.put(copy), { code: "forbidden" }, JSON.stringify(copy));
  }
  assert.equal(await db.collection(guest.name).count(), 2);
  await guest.update(0, ({ title, snipdbOwner }) => ({ title, snipdbOwner })); // a node would refuse the field
});

withDocuments("a deletion that fails halfway says so", 1001, async ({ name }) => {
  let deletions = 0;
  const dropBeforeTheSecond = async (url, init) => {
    if (init.method === "DELETE" && ++deletions === 2) await db.collection(name).drop();
    return await fetch(url, init);
  };
  const notes = new Snipdb({ endpoints, fetch: dropBeforeTheSecond }).collection(name);
  const failure = { code: "not_found", outcome: "unknown", message: /1000 documents were deleted/ };
  await assert.rejects(notes.delete({ createdSince: day(0) }), failure);
});

withDocuments("a document without its texts is not put, unless it has none", 1, async (notes) => {
  const { documents } = await notes.page({ texts: false });
  for (const doc of [...documents, await notes.update(0, { title: "New" })]) {
    await assert.rejects(notes.putMany([doc]), /without its texts/);
  }
  assert.equal((await notes.get(0)).content, "chat");
  await notes.put({ id: "empty", content: [] });
  assert.deepEqual(await notes.forOwner(["user", "ana"]).putMany(notes.list()), ["0", "empty"]);
});

test("a copy that would lose its vectors is refused", withNodes, async () => {
  const guest = db.collection(`lists-${randomUUID()}`, { owner: ["user", "guest"], ids: "per_owner", embedder: "" });
  await guest.putMany([
    { id: "a", content: "text", vector: [1, 0] },
    { id: "b", content: "no vector" },
    { id: "c", content: ["text", "more"], vectors: [[1, 0], undefined] },
  ]);
  const doc = await guest.get("a");
  await guest.put(doc);
  await guest.putMany(guest.list());
  await guest.forOwner(["user", "ben"]).putMany(guest.list({ vectors: true }));
  await db.collection(`lists-${randomUUID()}`, { embedder: "local" }).putMany(guest.list());
  const ana = guest.forOwner(["user", "ana"]);
  const refusal = /vectors: true/;
  for (const target of [ana, db.collection(`lists-${randomUUID()}`, { embedder: "" })]) {
    await assert.rejects(target.putMany(guest.list()), refusal);
    await assert.rejects(target.put(doc), refusal);
    await assert.rejects(target.batch([{ ...doc, op: "put", revision: undefined }]), refusal);
    assert.deepEqual(await Array.fromAsync(target.list(), ({ id }) => id), ["b"]);
  }
  const mirror = db.collection(`lists-${randomUUID()}`, { owner: ["user", "guest"], embedder: "" });
  for (const older of [{ content: "older", vector: [0, 1] }, { content: "text" }]) {
    await mirror.put({ id: "a", ...older });
    await assert.rejects(mirror.put(doc), refusal);
  }
  assert.deepEqual([...(await guest.get("a", { vectors: true })).snippets[0].vector], [1, 0]);
});
