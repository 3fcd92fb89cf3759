// Imports files again after they have changed, and takes the ways out of refusals.
//
//   node imports.js CHROMIUM URL ROOT-TOKEN
import assert from "node:assert/strict";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { check, complaints, see } from "./pages.js";
import { anasToken, asRoot, browser, request, rootToken, signIn } from "./users.js";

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
  await see(page, /^Import (finished|incomplete)$/);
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

/** Starts the import of a single file. */
async function send(name, text, user = { page, button }) {
  await user.button("Import files").click();
  await user.page.getByLabel("Choose files").setInputFiles({ name, mimeType: "text/plain", buffer: Buffer.from(text) });
  await user.page.getByLabel("Into the collection").fill(collection);
  await user.button("Import 1 file").click();
}

const metadataOf = async (id) => (await api("GET", `docs/${encodeURIComponent(id)}`)).metadata;
const label = (id) => api("PATCH", `docs/${encodeURIComponent(id)}`, { metadata: { approved: true } });
const correct = (id) => api("PATCH", `docs/${encodeURIComponent(id)}/snippets/0`, { content: "My own words." });

/** Takes a way out, and waits for the report that follows. */
async function decide(name) {
  await button(name).click();
  await see(page, "Import finished");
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
  await see(page, "Import incomplete");
  assert.deepEqual(await page.locator("dialog .main").allInnerTexts(), ["Import as previewed"]);
  await see(page, "Größe");
  await see(page, "£ódŸ");
  await page.getByLabel("Encoding of docs/pl.txt").selectOption("windows-1250");
  await see(page, "Łódź");
  await check(page, "the choice of encodings");
  assert.ok(await page.getByRole("dialog").evaluate((dialog) => dialog.scrollWidth <= dialog.clientWidth));
  await button("Import as previewed").click();
  await agree("docs/old.txt");
  await see(page, "2 documents were stored");
  assert.doesNotMatch(await finish(), /missing|stay|encoding\n/);
  assert.deepEqual([await textOf("docs/de.txt"), await textOf("docs/pl.txt")], ["Größe", "Łódź"]);
  assert.deepEqual(await ids(), ["docs/de.txt", "docs/kept.md", "docs/pl.txt"]);
}

{
  // A second table with the same ids is stored beside the first one, and is found there again.
  collection = "both";
  await send("tickets.csv", rows(1, 2, 3));
  await finish();
  await label("r1");
  await correct("r3");
  const before = await revisions();
  const second = rows(1, 2, 4).replaceAll("This is", "Another");
  await send("tickets2.csv", second);
  await see(page, "Import incomplete");
  await check(page, "the ways out of a conflict");
  await decide("Keep both");
  assert.match(await finish(), /3 documents were stored/);
  await send("tickets2.csv", "id,text\nr4,Edited\n");
  await agree("Replaces 1 document: tickets2.csv/r4");
  await finish();
  const now = await revisions();
  assert.deepEqual(Object.keys(now), ["r1", "r2", "r3", "tickets2.csv/r1", "tickets2.csv/r2", "tickets2.csv/r4"]);
  assert.deepEqual([now.r1, now.r2, now.r3], [before.r1, before.r2, before.r3]);

  // For a folder with both tables, the question about replacing names each document once, and the edits that it costs.
  await choose("docs", { "a.md": "One.", "tickets.csv": rows(1, 2, 3), "tickets2.csv": second }, { sync: true });
  await start();
  await button("Replace the texts").click();
  await question.waitFor();
  const asked = await question.innerText();
  assert.match(asked, /Replaces 3 documents: r1, r2, r3\s+Your own edits are lost in 2 documents: r1, r3/);
  assert.doesNotMatch(asked, /tickets2/);
  await answer("Change these stored documents?", "Cancel");
  await decide("Keep both");
  assert.match(await finish(), /7 documents were stored/);

  // Later syncs know the files with the prefix.
  const same = { "a.md": "One.", "tickets.csv": rows(1, 2, 3) };
  assert.match(await store("docs", { ...same, "tickets2.csv": second }, { sync: true }), /3 files are unchanged/);
  await choose("docs", same, { sync: true });
  await start();
  await agree("Deletes 3 documents");
  assert.match(await finish(), /3 documents were deleted/);
  const ofFolder = (await ids()).filter((id) => id.startsWith("docs/"));
  assert.deepEqual(ofFolder, ["docs/a.md", "docs/r1", "docs/r2", "docs/r3"]);
  assert.deepEqual([(await metadataOf("r1")).approved, await textOf("r3")], [true, "My own words."]);

  // An owner can't see the document that has the id, and can't replace it.
  const ana = await signIn(await anasToken("write"));
  await send("mine.csv", rows(1), ana);
  await see(ana.page, "Import incomplete");
  assert.equal(await ana.button("Replace the texts").count(), 0);
  await ana.button("Keep both").click();
  await see(ana.page, "1 document was stored");
  assert.equal(await textOf("user/ana/mine.csv/r1"), "This is row 1");
  await ana.page.context().close();
}

{
  // The question about labels has an answer that keeps them, for a renamed and edited file as for a row without an id.
  collection = "labels";
  const faq = (text) => `text\n${text}\n`;
  await store("docs", { "a.md": "The contract.", "faq.csv": faq("Where do I park?"), "z.md": "It stays." });
  await label("docs/a.md");
  await label("docs/faq.csv:1");
  await choose("docs", { "b.md": "Another.", "faq.csv": faq("Is there wifi?"), "z.md": "It stays." }, { sync: true });
  await start();
  await see(page, "2 files may need labels");
  await check(page, "the ways out of the question about labels");
  await decide("Keep old and new");
  assert.match(await finish(), /2 documents were stored/);
  const all = await ids();
  const labels = await Promise.all(all.map(async (id) => `${await textOf(id)} ${(await metadataOf(id)).approved}`));
  const others = ["Another.", "Is there wifi?", "It stays."].map((text) => `${text} undefined`);
  assert.deepEqual(labels.sort(), [...others, "The contract. true", "Where do I park? true"]);

  // The prefix is taken the second time, so the window names another way.
  await label("docs/docs/faq.csv:1");
  await choose("docs", { "faq.csv": faq("Is there coffee?") });
  await start();
  await see(page, "import with another source");
  assert.equal(await button("Keep old and new").count(), 0);
  await finish();
  assert.match(await store("docs", { "faq.csv": faq("Is there coffee?") }, { source: "second" }), /Keep both/);
}

{
  // Ambiguous numbers and dates get a choice with a preview, and so does a record without a usual field.
  collection = "formats";
  await send("orders.csv", 'id,text,price,due\na,Rope,"1,250",03/05/2024\nb,Hook,"2,500",04/06/2024\n');
  await page.getByLabel("Numbers of orders.csv").selectOption("comma");
  await see(page, "1,250 is 1.25");
  await page.getByLabel("Numbers of orders.csv").selectOption("point");
  await see(page, "1,250 is 1250");
  assert.doesNotMatch(await page.getByRole("dialog").innerText(), /snipctl|decimals=/);
  await button("Import as previewed").click();
  await page.getByLabel("Dates of orders.csv").selectOption("month-first");
  await see(page, "03/05/2024 is 5 March 2024");
  await page.getByLabel("Dates of orders.csv").selectOption("day-first");
  await see(page, "03/05/2024 is 3 May 2024");
  await check(page, "the choice of dates");
  await decide("Import as previewed");
  await finish();
  const { price, due } = await metadataOf("a");
  assert.deepEqual([price, due], [1250, "2024-05-03"]);

  // The preview shows a value that the choice converts, and the choice misreads no column with the other order.
  await send("mixed.csv", "id,text,eu,us\nm,Due 01/02/2023,04/06/2024,12/25/2024\nn,Tax,07/08/2024,03/05/2024\n");
  await page.getByLabel("Dates of mixed.csv").selectOption("day-first");
  await see(page, "04/06/2024 is 4 June 2024");
  assert.doesNotMatch(await page.getByRole("dialog").innerText(), /2023/);
  await button("Import as previewed").click();
  await see(page, "may be misread");
  const offered = await page.getByLabel("Dates of mixed.csv").locator("option").allTextContents();
  assert.deepEqual(offered, ["Keep them as text", "Leave it out"]);
  await decide("Import as previewed");
  await finish();
  assert.equal((await metadataOf("n")).us, "03/05/2024");

  await send("parts.jsonl", '{"id":"c","size":12}');
  await page.getByLabel("Text fields of parts.jsonl").fill("size");
  await decide("Import as previewed");
  await finish();
  assert.match(await textOf("c"), /12/);
}

{
  // The question names a changed field, but not a label that stays. An edit during the question needs another one.
  collection = "asked";
  const note = (text) => `---\ntags: [a]\n---\n${text}`;
  const version = (text) => ({ "a.md": note(`A ${text}`), "b.md": note(`B ${text}`), "c.md": note(`C ${text}`) });
  await store("docs", version("one"));
  await api("PATCH", "docs/docs%2Fa.md", { metadata: { tags: ["a", "mine"] } });
  await label("docs/b.md");
  await choose("docs", version("two"));
  await start();
  await question.waitFor();
  const asked = await question.innerText();
  assert.deepEqual(asked.match(/Your own.*/g), ["Your own edits are lost in 1 document: docs/a.md"]);
  await correct("docs/c.md");
  await question.getByRole("button", { name: "Replace and delete" }).click();
  await answer("Your own edits are lost in 1 document: docs/c.md", "Cancel");
  assert.match(await finish(), /2 documents were stored[^]*You stopped it/);
  assert.deepEqual([await textOf("docs/b.md"), await textOf("docs/c.md")], ["B two", "My own words."]);
}

{
  // A deletion names the edits that it costs. A document that changes during the question is kept back.
  collection = "kept";
  await store("docs", { "a.md": "One.", "b.md": "Two.", "c.md": "Three.", "d.md": "Four.", "t.csv": rows(1) });
  for (const id of ["docs/a.md", "docs/d.md", "r1"]) await label(id);
  await choose("docs", { "c.md": "Three.", "renamed.md": "Four.", "renamed.csv": rows(1) }, { sync: true });
  await start();
  await question.waitFor();
  const asked = await question.innerText();
  assert.deepEqual(asked.match(/Your own.*/g), ["Your own edits are lost in 1 document: docs/a.md"]);
  assert.doesNotMatch(asked, /r1/);
  await correct("docs/b.md");
  await agree("docs/b.md");
  assert.match(await finish(), /1 file is missing\s+docs\/b\.md\s+Its documents were kept back/);
  assert.deepEqual(await ids(), ["docs/b.md", "docs/c.md", "docs/renamed.md", "r1"]);
}

{
  // A labelled row waits for the other tables before it is deleted, and the question about it comes then.
  collection = "moving";
  await store("docs", { "t.csv": rows(1, 2), "u.csv": rows(3) });
  await label("r2");
  await choose("docs", { "t.csv": rows(1), "u.csv": rows(3, 4) }, { sync: true });
  await start();
  await answer("Your own edits are lost in 1 document: r2", "Cancel");
  await finish();
  assert.deepEqual(await ids(), ["r1", "r2", "r3", "r4"]);
}

{
  // The report tells written, unchanged and returned documents apart, and has every refused file.
  collection = "report";
  await send("t.csv", rows(1, 2, 3));
  await finish();
  await send("t.csv", rows(1, 2, 3));
  assert.match(await finish(), /0 documents were stored in report\.\s+3 documents are unchanged/);
  await request(rootToken, "DELETE", "/v1/collections/report/docs/r2");
  await send("t.csv", rows(1, 2, 3));
  assert.match(await finish(), /1 document was stored[^]*returned after a deletion: r2\s+2 documents are unchanged/);

  const unknown = Object.fromEntries(Array.from({ length: 24 }, (_, n) => [`${n + 10}.bin`, "?"]));
  const flawed = { "tabs.md": "---\ntags:\n\t- a\n---\nText", "twice.md": "---\na: 1\na: 2\n---\nText" };
  await choose("docs", { ...unknown, ...flawed });
  await start();
  await see(page, "26 files left out");
  await button("Show 6 more").click();
  await see(page, "docs/twice.md");
  assert.match(await finish(), /33\.bin[^]*spaces instead of tabs[^]*repeats a key/);
}

{
  // An edit between the last dry run and the upload isn't overwritten without a question.
  collection = "raced";
  await store("docs", { "a.md": "One." });
  await choose("docs", { "a.md": "Two." });
  let isCorrected = false;
  await page.route("**/files?*", async (route) => {
    if (!isCorrected && !route.request().url().includes("dry_run")) isCorrected = Boolean(await correct("docs/a.md"));
    await route.continue();
  });
  await start();
  await agree("Replaces 1 document");
  await question.getByText("Your own edits are lost in 1 document").waitFor();
  assert.equal(await textOf("docs/a.md"), "My own words.");
  await agree("This goes beyond what you have agreed to");
  assert.match(await finish(), /1 document was stored/);
  assert.equal(await textOf("docs/a.md"), "Two.");
  await page.unroute("**/files?*");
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
