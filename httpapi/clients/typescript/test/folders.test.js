// Folders, files with the same name, batches, and the warning of a collection without an embedder.
// They need real nodes, which have the embedder "local": SNIPDB_ENDPOINTS=http://…,http://… node --test
import assert from "node:assert/strict";
import { mkdir, mkdtemp, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import test from "node:test";
import { Snipdb } from "snipdb";

const endpoints = process.env.SNIPDB_ENDPOINTS?.split(",");
const options = { skip: !endpoints && "SNIPDB_ENDPOINTS names no nodes", timeout: 120_000 };
let collections = 0;
const open = (settings) => new Snipdb({ endpoints }).collection(`folders-${Date.now()}-${++collections}`, settings);
const ofAna = { owner: ["user", "ana"], ids: "per_owner" };

/** Returns the list into which the warnings of the test go. */
function warningsOf(t) {
  const warnings = [];
  t.mock.method(console, "warn", (text) => warnings.push(text));
  return warnings;
}

async function folderWith(t, files) {
  const folder = await mkdtemp(join(tmpdir(), "snipdb-"));
  t.after(() => rm(folder, { recursive: true }));
  for (const [name, text] of Object.entries(files)) {
    await mkdir(dirname(join(folder, name)), { recursive: true });
    await writeFile(join(folder, name), text);
  }
  return folder;
}

async function contents(notes) {
  const all = {};
  for await (const { id, content } of notes.list()) all[id] = content;
  return all;
}

test("metadata may be a function of the path", options, async (t) => {
  const folder = await folderWith(t, { "a.md": "One.", "b.md": "Two.", "c.md": "Three." });
  const dates = { "a.md": new Date("2020-01-02"), "b.md": new Date("2020-01-02") };
  const metadata = (path) => Promise.resolve(dates[path] && { name: path, created_at: dates[path] });
  const notes = open();
  assert.equal((await notes.putFolder(folder, { metadata, sync: true })).documents, 3);
  dates["b.md"] = new Date("2021-01-02");
  assert.deepEqual([...(await notes.putFolder(folder, { metadata, sync: true })).files.keys()], ["b.md"]);
  const doc = await notes.get("b.md");
  assert.deepEqual([doc.metadata.name, new Date(doc.createdAt)], ["b.md", dates["b.md"]]);
});

test("a folder is stored by paths", options, async (t) => {
  const readmes = { "billing/README.md": "Refunds are paid.", "shipping/README.md": "Parcels arrive." };
  const folder = await folderWith(t, { ...readmes, ".env": "KEY=1", "key.pem": "secret", "build/out.md": "Made." });
  await symlink(folder, join(folder, "loop"));
  const notes = open({ ...ofAna, embedder: "local" });
  const result = await notes.putFolder(folder, { skip: (path) => path === "build", wait: "embedded" });
  assert.deepEqual([result.documents, ...result.files.keys()], [2, ...Object.keys(readmes)]);
  assert.deepEqual([...result.skipped.keys()].sort(), [".env", "build", "key.pem", "loop"]);
  assert.deepEqual(await contents(notes), readmes);
  assert.equal((await notes.info()).embedded, 2);
});

test("a folder that git ignores entirely gives a warning", options, async (t) => {
  const warnings = warningsOf(t);
  const folder = await folderWith(t, { ".git/HEAD": "", ".gitignore": "data/*", "data/a.md": "A text." });
  await open().putFolder(join(folder, "data"));
  assert.match(warnings.join(), /nothing of.*noIgnore/);
});

test("a bad file doesn't stop a folder", options, async (t) => {
  const notes = open();
  const files = { "a.docx": "no archive", "b.csv": "id,text\nr1,one\n", "c.csv": "id,text\nr1,two\n" };
  const refused = { name: "PutManyError", id: "a.docx", code: "invalid_file" };
  await assert.rejects(notes.putFolder(await folderWith(t, files)), refused);
  assert.deepEqual(await contents(notes), { r1: "one", "c.csv#r1": "two" });
});

const rows = (first, last) =>
  "id,text\n" + Array.from({ length: last - first + 1 }, (_, n) => `r${first + n},row ${n}\n`).join("");

test("the wait covers all records of a file", options, async (t) => {
  warningsOf(t);
  const folder = await folderWith(t, { "a.csv": rows(1, 2000) });
  const file = (last) => new File([rows(1, last)], "a.csv");
  for (const [call, source] of Object.entries({ putFile: file(2000), putFolder: folder })) {
    const notes = open({ embedder: "local" });
    // These rows keep their vectors, so a wait for only them ends at once.
    await notes.putFile(file(1000), { wait: "embedded" });
    await notes[call](source, { wait: "embedded" });
    assert.equal((await notes.info()).embedded, 2000, call);
  }
});

test("no file replaces another source's text", options, async (t) => {
  const notes = open();
  const billing = await folderWith(t, { "README.md": "Refunds are paid." });
  const shipping = await folderWith(t, { "README.md": "Parcels arrive." });
  await notes.putFolder(billing);
  await assert.rejects(notes.putFolder(shipping), { code: "source_conflict", message: new RegExp(billing) });
  assert.deepEqual(await contents(notes), { "README.md": "Refunds are paid." });
  await notes.putFolder(shipping, { source: billing });
  const file = new File([new Uint8Array([0xa3, 0xf3, 0x64, 0x9f])], "README.md");
  await notes.putFile(file, { source: "other", replace: true, encoding: "windows-1250" });
  assert.deepEqual(await contents(notes), { "README.md": "Łódź" });
});

test("a folder is synced only on request", options, async (t) => {
  const [notes, warnings] = [open(), warningsOf(t)];
  const folder = await folderWith(t, { "a.md": "A", "b.md": "B", "d/c.md": "C", "t.csv": rows(1, 2), "logo.png": "x" });
  await notes.putFolder(folder);
  await rm(join(folder, "a.md"));
  await notes.putFolder(folder);
  assert.equal(await notes.count(), 5);
  await writeFile(join(folder, "t.csv"), rows(1, 1));
  const { files, unchanged, deleted, skipped } = await notes.putFolder(folder, { sync: true });
  assert.deepEqual([...files.keys(), unchanged, deleted, ...skipped.keys()], ["t.csv", 2, 2, "logo.png"]);
  const skip = (path) => path === "d";
  assert.equal((await notes.putFolder(folder, { sync: true, skip })).heldBack, 1);
  assert.match(warnings.join(), /1 documents are held back/);
  assert.equal((await notes.putFolder(folder, { sync: true, force: true, skip })).deleted, 1);
  assert.deepEqual(Object.keys(await contents(notes)).sort(), ["b.md", "r1"]);
});

test("empty files are skipped", options, async (t) => {
  const folder = await folderWith(t, { "__init__.py": "", "a.md": "A text.", "blank.py": " \n" });
  const { files, skipped } = await open().putFolder(folder);
  assert.deepEqual([...files.keys(), skipped.get("__init__.py")], ["a.md", "empty"]);
});

test("the revision 0 is refused", options, async () => {
  const notes = open();
  await notes.put({ id: "p", content: "kept" });
  for (const operation of [{ op: "delete" }, { op: "put", content: "x" }, { op: "append", content: "x" }]) {
    await assert.rejects(notes.batch([{ ...operation, id: "p", revision: 0 }]), /revisions begin at 1|revision is 0/);
  }
  await assert.rejects(notes.put({ id: "p", content: "x" }, { revision: 0 }), /revisions begin at 1/);
  assert.deepEqual(await contents(notes), { p: "kept" });
});

test("a batch is a list", options, async () => {
  for (const wrong of [{ op: "delete", id: "p" }, ["p"]]) {
    await assert.rejects(open().batch(wrong), /a list of operations/);
  }
});

test("a batch is atomic", options, async () => {
  const notes = open(ofAna);
  await notes.putMany(["log", "old", "tagged"].map((id) => ({ id, content: id, metadata: { kept: 1 } })));
  const { revision } = await notes.get("old");
  const operations = [
    { op: "put", id: "new", content: "new", new: true },
    { op: "append", id: "log", content: "more" },
    { op: "update", id: "tagged", metadata: { done: true } },
    { op: "delete", id: "missing" },
  ];
  const refused = notes.batch([...operations, { op: "delete", id: "old", revision: revision + 1 }]);
  await assert.rejects(refused, { code: "revision_mismatch", operation: 4, id: "old" });
  assert.deepEqual(await contents(notes), { log: "log", old: "old", tagged: "tagged" });

  const [first] = await notes.batch([...operations, { op: "delete", id: "old", revision }]);
  assert.deepEqual(first, { id: "new", revision: (await notes.get("new")).revision });
  assert.deepEqual(await contents(notes), { log: "log\n\nmore", new: "new", tagged: "tagged" });
  assert.deepEqual((await notes.get("tagged")).metadata, { kept: 1, done: true });
  assert.deepEqual(await notes.batch([]), []);
  await assert.rejects(notes.batch([{ op: "move", id: "log" }]), /op is one of/);
  await assert.rejects(notes.batch([{ op: "update", id: "log", content: "x" }]), /no option "content"/);
});

test("a missing embedder gives one warning", options, async (t) => {
  const [warnings, wait] = [warningsOf(t), { wait: "embedded" }];
  for (const call of [
    (notes) => notes.put({ content: "coffee" }, wait),
    (notes) => notes.append("old", "coffee", wait),
    (notes) => notes.putMany([{ content: "coffee" }], wait),
    (notes) => notes.putFile(new File(["coffee"], "a.md"), wait),
    (notes) => notes.batch([{ op: "put", content: "coffee" }], wait),
    (notes) => notes.search("espresso"),
  ]) {
    const notes = open();
    await notes.put({ id: "old", content: "tea" });
    await call(notes);
    await call(notes);
    assert.equal(warnings.length, 1, String(call));
    assert.match(warnings.pop(), /has no embedder.*snipctl collection update/);
  }
  await open().putMany([{ content: "tea", vector: [0, 1] }], wait);
  assert.deepEqual(warnings, []);
});
