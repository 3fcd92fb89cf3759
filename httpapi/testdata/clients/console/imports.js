// Imports folders again after they have changed.
//
//   node imports.js CHROMIUM URL ROOT-TOKEN
import assert from "node:assert/strict";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { check, complaints, see } from "./pages.js";
import { asRoot, browser, rootToken, signIn } from "./users.js";

const { page, button, answer } = await signIn(rootToken, "", { viewport: { width: 360, height: 740 } });
const question = page.locator("dialog[aria-labelledby=question-title]");
const agree = (text) => answer(text, "Replace and delete");
let collection = "";

const api = (method, path, body) => asRoot(method, `/v1/collections/${collection}/${path}`, body);
const textOf = async (id) => (await api("GET", `docs/${encodeURIComponent(id)}`)).snippets[0].content.split("\n")[0];
const revisions = async () => Object.fromEntries((await api("GET", "docs")).items.map((d) => [d.id, d.revision]));
const ids = async () => Object.keys(await revisions());

/** Makes a folder have exactly these files, and chooses it. */
async function choose(folder, files, { sync = false, source = "" } = {}) {
  rmSync(folder, { recursive: true, force: true });
  for (const [name, content] of Object.entries(files)) {
    mkdirSync(dirname(`${folder}/${name}`), { recursive: true });
    writeFileSync(`${folder}/${name}`, content);
  }
  await button("Import files").click();
  await page.getByLabel("Choose a folder").setInputFiles(folder);
  await page.getByLabel("Into the collection").fill(collection);
  if (source) await page.getByLabel("Source of docs").fill(source);
  if (sync) await page.getByLabel("Delete documents that these files no longer have").check();
}

const start = () => page.locator("dialog button[type=submit]").click();

/** Returns the report. */
async function finish() {
  await see(page, "Import finished");
  const report = await page.getByRole("dialog").innerText();
  await button("Close").click();
  await page.getByRole("dialog").waitFor({ state: "detached" });
  return report;
}

async function store(folder, files, options) {
  await choose(folder, files, options);
  await start();
  return finish();
}

const rows = (...numbers) => `id,text\n${numbers.map((n) => `r${n},This is row ${n}\n`).join("")}`;

{
  // Only a changed file is sent, and only its document changes.
  collection = "edited";
  await store("docs", { "a.md": "Teh crane.", "b.md": "The hook." });
  await api("PATCH", "docs/docs%2Fa.md/snippets/0", { content: "The crane." });
  const before = await revisions();
  const sent = new Set();
  page.on("request", (request) => sent.add(new URL(request.url()).searchParams.get("name")));
  await choose("docs", { "a.md": "Teh crane.", "b.md": "The rope." });
  await start();
  await agree("Replaces 1 document: docs/b.md");
  assert.match(await finish(), /1 document was stored in edited\.\s+1 file is unchanged/);
  assert.deepEqual([sent.has("docs/a.md"), sent.has("docs/b.md")], [false, true]);
  assert.equal((await revisions())["docs/a.md"], before["docs/a.md"]);
  assert.equal(await textOf("docs/b.md"), "The rope.");
}

{
  // The question names the missing file and the rows, and Cancel changes nothing.
  collection = "shrunk";
  await store("docs", { "a.md": "Gone soon.", "t.csv": rows(1, 2, 3, 4) });
  const before = await revisions();
  const shorter = { "new.md": "A new file.", "t.csv": rows(1, 2).replace("row 2", "another row") };
  await choose("docs", shorter, { sync: true });
  await check(page, "the choice of a folder");
  await start();
  await question.waitFor();
  const named = /docs\/a\.md\s+It is missing[^]*docs\/t\.csv\s+Replaces 1 document: r2\s+Deletes 2 documents: r3, r4/;
  assert.match(await question.innerText(), named);
  await check(page, "the question");
  await answer("Change these stored documents?", "Cancel");
  await page.getByLabel("Into the collection").waitFor();
  assert.deepEqual(await revisions(), before);

  // Without the box, the result names what is missing.
  await page.getByLabel("Delete documents that these files no longer have").uncheck();
  await start();
  await agree("Replaces 1 document: r2");
  const report = await finish();
  assert.match(report, /2 documents are still stored[^]*1 file is missing\s+docs\/a\.md/);
  assert.doesNotMatch(report, /sync=true/);

  await choose("docs", shorter, { sync: true });
  await start();
  await agree("Deletes 2 documents: r3, r4");
  assert.match(await finish(), /3 documents were deleted/);
  assert.deepEqual(await ids(), ["docs/new.md", "r1", "r2"]);
}

{
  // A file takes the name that an earlier file of the same import gives up.
  collection = "renamed";
  await store("docs", { "plan.md": "The old plan.", "x.md": "Ex.", "y.md": "Why." });
  const renamed = { "old.md": "The old plan.", "plan.md": "The new plan.", "x.md": "Why.", "y.md": "Ex." };
  await choose("docs", renamed, { sync: true });
  await start();
  await agree("Replaces 1 document: docs/plan.md");
  assert.doesNotMatch(await finish(), /would replace/);
  const texts = await Promise.all(["old", "plan", "x", "y"].map((name) => textOf(`docs/${name}.md`)));
  assert.deepEqual(texts, ["The old plan.", "The new plan.", "Why.", "Ex."]);
}

{
  // The question names the deletion of a renamed file once.
  collection = "moved";
  await store("docs", { "a.md": "One.", "b.md": "Two." });
  await choose("docs", { "a.md": "One.", "c.md": "Two." }, { sync: true });
  await start();
  await question.waitFor();
  assert.deepEqual((await question.innerText()).match(/\w\.md/g), ["b.md"]);
  await agree("It is missing");
  await finish();
  assert.deepEqual(await ids(), ["docs/a.md", "docs/c.md"]);
}

{
  // The report names a file that a quota refuses once.
  collection = "full";
  await asRoot("PUT", "/v1/collections/full", { quota: { bytes: 500 } });
  const row = { id: "docs/a.jsonl", content: "Too long. ".repeat(60), owner: { type: "user", id: "ana" } };
  const report = await store("docs", { "a.jsonl": JSON.stringify(row) });
  assert.match(report, /quota/);
  assert.deepEqual(report.match(/a\.jsonl/g), ["a.jsonl"]);
}

{
  // Behind a load balancer, a request may reach a node that doesn't know one of its parameters yet.
  collection = "outdated";
  await asRoot("PUT", "/v1/collections/outdated", {});
  await page.route("**/files?*", (route) => route.continue({ url: `${route.request().url()}&of_tomorrow=1` }));
  const report = await store("docs", { "a.md": "One." });
  assert.match(report, /Upgrade the node/);
  assert.doesNotMatch(report, /snipctl/);
  await page.unrouteAll();
}

{
  // A stored file that is taken off the list isn't missing.
  collection = "unlisted";
  await store("docs", { "a.md": "One.", "b.md": "Two." });
  await choose("docs", { "a.md": "One.", "b.md": "Two.", "c.md": "Three." }, { sync: true });
  await button("Remove docs/a.md").click();
  await start();
  assert.doesNotMatch(await finish(), /missing/);
  assert.deepEqual(await ids(), ["docs/a.md", "docs/b.md", "docs/c.md"]);
}

{
  // Another folder of the same name needs a question, or else a source of its own.
  collection = "namesakes";
  await store("a/docs", { "plan.md": "Plan A.", "a.md": "Only A." });
  await choose("b/docs", { "b.md": "Only B." }, { sync: true });
  await start();
  await answer("Check that the folder is complete", "Cancel");
  await button("Cancel").click();
  const files = { "plan.md": "Plan B.", "b.md": "Only B." };
  const report = await store("b/docs", files, { sync: true, source: "project B" });
  assert.match(report, /1 file would replace other texts/);
  assert.doesNotMatch(report, /id_prefix|=true/);
  assert.deepEqual([await textOf("docs/plan.md"), (await ids()).length], ["Plan A.", 3]);
}

{
  // Each file has its own encoding. A deletion that waits for a refused file follows once that is stored.
  collection = "encodings";
  await store("docs", { "kept.md": "It stays.", "old.txt": "It goes." });
  const files = {
    "kept.md": "It stays.",
    "de.txt": Buffer.from("Größe", "latin1"),
    "pl.txt": Buffer.from([0xa3, 0xf3, 0x64, 0x9f]),
  };
  await choose("docs", files, { sync: true });
  await start();
  await agree("docs/old.txt");
  await see(page, "Größe");
  await see(page, "£ódŸ");
  await page.getByLabel("Encoding of docs/pl.txt").selectOption("windows-1250");
  await see(page, "Łódź");
  await check(page, "the choice of encodings");
  assert.ok(await page.getByRole("dialog").evaluate((dialog) => dialog.scrollWidth <= dialog.clientWidth));
  await button("Import as previewed").click();
  await see(page, "2 documents were stored");
  assert.doesNotMatch(await finish(), /missing|stay|encoding\n/);
  assert.deepEqual([await textOf("docs/de.txt"), await textOf("docs/pl.txt")], ["Größe", "Łódź"]);
  assert.deepEqual(await ids(), ["docs/de.txt", "docs/kept.md", "docs/pl.txt"]);
}

{
  // A file can be taken off the list. After Stop, the result counts the file that was on its way.
  collection = "stopped";
  await choose("docs", { "a.md": "One.", "b.md": "Two.", "c.md": "Three.", "d.md": "Four." });
  await button("Remove docs/a.md").click();
  await page.route("**/files?*", async (route) => {
    await button("Stop").click();
    await route.continue();
  });
  await button("Import 3 files").click();
  assert.match(await finish(), /1 document was stored[^]*You stopped it/);
  const stored = await ids();
  assert.ok(stored.length === 1 && stored[0] !== "docs/a.md", String(stored));
}

assert.deepEqual(complaints, []);
await browser.close();
