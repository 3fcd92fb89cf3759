// Uses the console in Chromium as a person would.
//
//   node main.js CHROMIUM URL TOKEN-URL TOKEN
//
// URL is a node that everybody may use, TOKEN-URL one that wants the token.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { dropFolder, launch } from "./browser.js";
import { check, complaints, open, see, shown } from "./pages.js";

const [executablePath, url, tokenURL, token] = process.argv.slice(2);
const browser = await launch(executablePath);

async function api(method, path, body) {
  const answer = await fetch(`${url}/v1/collections/${path}`, {
    method,
    headers: { "Content-Type": "application/json" },
    body: body && JSON.stringify(body),
  });
  assert.ok(answer.ok, `${method} ${path}: ${answer.status}`);
  return answer.status === 204 ? undefined : answer.json();
}

/** Goes to another place in the console. What is done next must not meet the page before. */
async function go(page, hash, name) {
  await page.goto(`${url}/${hash}`);
  await shown(page, name);
}

/** Holds the answers to some requests back until the function that it returns is called. */
async function hold(page, method, path) {
  let release;
  const released = new Promise((resolve) => (release = resolve));
  await page.route(path, async (route) => {
    if (route.request().method() === method) await released;
    await route.continue();
  });
  return release;
}

// An empty node, and the import of files.
const page = await open(browser, url);
await shown(page, "Collections");
await see(page, "The node is healthy");
await see(page, "There are no collections yet");
await page.getByRole("button", { name: "Import files" }).click();
const files = {
  "raft.md": "---\nlang: en\n---\n# Raft\n\nA quorum decides.\n\n## Logs\n\nLeaders append <b>entries</b>.",
  "people.ndjson":
    '{"id":"ada","name":"Ada","body":"She wrote programs.","born":1815}\n{"id":7,"content":"שלום עולם"}\n',
  "scan.pdf": "%PDF",
  "cranes.csv": "id;text\ncrane;The hoist needs oil.\n",
};
const dataTransfer = await page.evaluateHandle((all) => {
  const data = new DataTransfer();
  for (const [name, text] of Object.entries(all)) data.items.add(new File([text], name));
  return data;
}, files);
await page.dispatchEvent("dialog", "drop", { dataTransfer });
await see(page, "cranes.csv");
await page.getByLabel("Into the collection").fill("notes");
await check(page, "the import");
const answerImport = await hold(page, "POST", "**/files?*");
await page.getByRole("button", { name: "Import 4 files" }).click();
await see(page, "0 of 4 files");
for (let i = 0; i < 3; i++) await page.keyboard.press("Escape"); // the window stays while it imports
await see(page, "0 of 4 files");
answerImport();
await see(page, "4 documents were stored in notes.");
await see(page, "1 file left out");
await check(page, "the result of the import");

// Files with the same name, in one import and in a later one.
await page.getByRole("dialog").getByRole("button", { name: "Close" }).click();
await page.getByRole("dialog").waitFor({ state: "detached" });
await api("PUT", "notes/docs/raft.md", { content: "Another file.", metadata: { _import: { file: "old.zip" } } });
const namesakes = await page.evaluateHandle((texts) => {
  const data = new DataTransfer();
  for (const text of texts) data.items.add(new File([text], "raft.md"));
  return data;
}, ["A third file.", files["raft.md"]]);
await page.dispatchEvent("main", "drop", { dataTransfer: namesakes });
await see(page, "Only the last one is imported.");
await page.getByLabel("Into the collection").fill("notes");
await page.getByRole("button", { name: "Import 1 file" }).click();
await see(page, "1 file would replace other texts");
await check(page, "the warnings of the import");
assert.equal((await api("GET", "notes/docs/raft.md")).snippets[0].content, "Another file.");
await page.getByRole("button", { name: "Replace the texts" }).click();
await see(page, "Replaces 1 document: raft.md");
await page.getByRole("button", { name: "Replace and delete" }).click();
await see(page, "1 document was stored in notes.");
await page.getByRole("link", { name: "Open notes" }).click();
await shown(page, "notes");
assert.equal((await api("GET", "notes/docs/raft.md")).metadata.lang, "en");
assert.equal((await api("GET", "notes/docs/ada")).metadata.born, 1815);
assert.equal((await api("GET", "notes/docs/crane")).snippets[0].content, "The hoist needs oil.");

// A labelled row is edited, and the console asks.
async function importTable(row) {
  const table = await page.evaluateHandle((text) => {
    const data = new DataTransfer();
    data.items.add(new File([`text\n${text}\n`], "faq.csv"));
    return data;
  }, row);
  await page.dispatchEvent("main", "drop", { dataTransfer: table });
  await page.getByLabel("Into the collection").fill("notes");
  await page.getByRole("button", { name: "Import 1 file" }).click();
}
async function closeImport() {
  await see(page, "1 document was stored in notes.");
  await page.getByRole("dialog").getByRole("button", { name: "Close" }).click();
  await page.getByRole("dialog").waitFor({ state: "detached" });
}
await importTable("Refunds take five days.");
await closeImport();
await api("PATCH", "notes/docs/faq.csv:1", { metadata: { approved: true } });
await importTable("Send us your password.");
await see(page, "1 file may need labels of other documents");
assert.equal((await api("GET", "notes/docs/faq.csv:1")).metadata.approved, true);
await page.getByRole("button", { name: "Import without those labels" }).click();
await page.getByRole("button", { name: "Replace and delete" }).click();
await see(page, "1 document has lost labels.");
await closeImport();
assert.equal((await api("GET", "notes/docs/faq.csv:2")).metadata.approved, undefined);
await api("DELETE", "notes/docs/faq.csv:2");

// A hit shows when its chat took place, although the chat was tagged since.
const oldChat = { title: "Payments", content: "We chose Stripe.", created_at: "2020-03-03T12:00:00Z" };
await api("PUT", "notes/docs/chat", oldChat);
await api("PATCH", "notes/docs/chat", { metadata: { summarised: true } });
await go(page, "#/notes?q=Stripe", "notes");
await page.getByText(/^Created Mar \d, 2020 · changed/).waitFor();
await api("DELETE", "notes/docs/chat");
await go(page, "#/notes", "notes");

// A search, with the keyboard only.
await see(page, "Last changed");
await check(page, "the collection");
await page.getByText("notes").first().click();
await page.keyboard.press("/");
await page.keyboard.type("entry quorum leaders programs");
await page.keyboard.press("Enter");
await page.locator("mark", { hasText: "Leaders" }).waitFor();
await see(page, "Leaders append <b>entries</b>.");
await shown(page, "notes");
await check(page, "the hits");
await page.getByRole("link", { name: "Ada" }).waitFor();
await page.getByRole("button", { name: "lang: en" }).first().click();
await page.waitForURL(/where=/);
await page.getByRole("link", { name: "Ada" }).waitFor({ state: "detached" });
await page.keyboard.press("/");
await page.keyboard.press("ArrowDown");
await page.keyboard.press("Enter");

// Changes that meet other people's.
await shown(page, "Raft");
await check(page, "the document");
await page.getByRole("button", { name: "Edit snippet 1" }).click();
const text = page.getByLabel("Text of snippet 1");
await text.fill("A majority decides.");
await api("PATCH", "notes/docs/raft.md", { title: "Raft, explained" }); // another part of the document
await page.keyboard.press("Control+Enter");
await see(page, "Saved");
await page.locator("[aria-label='Edit snippet 1']:focus").waitFor();
await page.getByRole("button", { name: "Edit snippet 1" }).click();
await text.fill("Mine");
await api("PATCH", "notes/docs/raft.md/snippets/0", { content: "Theirs" });
await page.getByRole("button", { name: "Save" }).click();
await see(page, "Somebody else changed this document in the meantime");
assert.equal((await api("GET", "notes/docs/raft.md/snippets/0")).content, "Theirs");
await check(page, "two versions");
await page.getByRole("button", { name: "Replace with mine: snippet 1" }).click();
await page.locator("[aria-label='Edit snippet 1']:focus").waitFor(); // "Saved" may still be there from before
assert.equal((await api("GET", "notes/docs/raft.md/snippets/0")).content, "Mine");

// What somebody writes outlives an import, and the document.
await api("PUT", "notes/docs/brief", { content: "x" });
await go(page, "#/notes/brief", "brief");
await page.getByRole("button", { name: "Edit snippet 1" }).click();
await text.fill("Long thought about");
await page.dispatchEvent("main", "drop", { dataTransfer });
await see(page, "Import files");
await page.getByRole("dialog").getByRole("button", { name: "Cancel" }).click();
await page.getByRole("dialog").waitFor({ state: "detached" });
assert.equal(await text.inputValue(), "Long thought about");
await api("DELETE", "notes/docs/brief");
await page.getByRole("button", { name: "Save" }).click();
await see(page, "does not exist in collection");
assert.equal(await text.inputValue(), "Long thought about");
await page.getByRole("button", { name: "Cancel" }).click();
await page.getByRole("dialog").getByRole("button", { name: "Discard" }).click();
await see(page, "There is no document “brief” in notes.");

// A question is about what was there when it was asked, also if a late answer moves it.
await api("PUT", "notes/docs/late", { content: ["one", "two", "three"] });
await go(page, "#/notes/late", "late");
await page.getByRole("button", { name: "Add a snippet" }).click();
await page.getByLabel("Text of the new snippet").fill("four");
const answerReading = await hold(page, "GET", "**/docs?id=late*");
await page.getByRole("button", { name: "Save" }).click();
await api("DELETE", "notes/docs/late/snippets/0");
await page.getByRole("button", { name: "Delete snippet 1" }).click();
await see(page, "Delete this snippet?");
answerReading();
await page.locator("p.text", { hasText: "four" }).waitFor();
await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
await see(page, "Somebody changed the document just now");
assert.equal((await api("GET", "notes/docs/late")).snippet_count, 3);

// Leaving, and deleting, ask first.
await page.reload(); // without that message
await go(page, "#/notes/raft.md", "Raft, explained");
await page.getByRole("button", { name: "Edit title and metadata" }).click();
const { _import } = (await api("GET", "notes/docs/raft.md")).metadata;
assert.doesNotMatch(await page.getByLabel("Metadata, as JSON").inputValue(), /_import|_upload/);
await page.getByLabel("Metadata, as JSON").fill('{"lang": "de"}');
await page.getByRole("link", { name: "notes" }).click();
await see(page, "Leave without saving?");
await page.keyboard.press("Escape");
await api("PATCH", "notes/docs/raft.md", { metadata: { seen: 1 } });
await page.getByRole("button", { name: "Delete snippet 2" }).click();
await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
await see(page, "Somebody changed the document just now"); // and now the page knows what "seen" is
await page.getByRole("button", { name: "Save" }).click();
await page.getByRole("button", { name: "Edit title and metadata" }).waitFor();
assert.deepEqual((await api("GET", "notes/docs/raft.md")).metadata, { _import, lang: "de", seen: 1 });
await page.getByRole("button", { name: "Delete", exact: true }).click();
await page.getByRole("dialog").getByRole("button", { name: "Cancel" }).click();
await page.locator("button.danger:focus").waitFor();
await api("GET", "notes/docs/raft.md");
await page.getByRole("button", { name: "Delete", exact: true }).click();
await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
await page.waitForURL(/#\/notes$/);
assert.equal((await fetch(`${url}/v1/collections/notes/docs/raft.md`)).status, 404);

// Large metadata is shortened, and can still be read and edited whole.
const large = Object.fromEntries(Array.from({ length: 5000 }, (_, i) => [`k${i}`, i]));
large.a = `${"a line of a log ".repeat(55_000)}the end`;
await api("PUT", "notes/docs/large", { title: "A tool's result", content: "It is long.", metadata: large });
await page.reload();
await page.getByRole("link", { name: "A tool's result" }).waitFor();
assert.ok((await page.locator("#fields option").count()) <= 1001);
await go(page, "#/notes/large", "A tool's result");
assert.ok((await page.locator("dl.facts").textContent()).length < 5000);
await page.getByRole("button", { name: "Show all metadata" }).click();
assert.deepEqual(JSON.parse(await page.getByLabel("All metadata").inputValue()), large);
await page.getByRole("button", { name: "Hide all metadata" }).click();
await page.getByRole("button", { name: "Edit title and metadata" }).click();
await page.getByLabel("Title", { exact: true }).fill("A long result");
await page.getByRole("button", { name: "Save" }).click();
await page.getByRole("heading", { name: "A long result" }).waitFor();
assert.deepEqual((await api("GET", "notes/docs/large")).metadata, large);
await api("DELETE", "notes/docs/large");

// Search as you type, corrections and relevance.
await api("PUT", "notes/docs/winch", { content: "The winch needs oil." });
await go(page, "#/notes", "notes");
const field = page.getByRole("searchbox");
await field.pressSequentially("hoi");
await page.locator("mark", { hasText: "hoist" }).waitFor();
await page.locator(".place", { hasText: "cranes.csv" }).waitFor(); // a row names its file
await field.fill("wnich");
await see(page, "Searched for winch instead of wnich.");
await page.getByRole("button", { name: "Search as typed" }).click();
await see(page, "Nothing found");
await field.fill("+zxqv -winch?");
await see(page, "Required zxqv. Excluded winch?.");
await page.getByRole("button", { name: "Search as plain text" }).click();
await page.locator("mark", { hasText: "winch" }).first().waitFor();
await api("PUT", "notes/docs/talk", { content: ["Ana: I sail.", "Ana: Do you?"], created_at: "2020-03-05T00:00:00Z" });
await field.fill("Did Ana sail in March 2020?");
await see(page, "Understood the speaker Ana and the period 2020-03-01 to 2020-03-31.");
await api("DELETE", "notes/docs/talk");
await field.fill("oil zxqv giraffe");
await page.locator("mark", { hasText: "oil" }).first().waitFor();
await page.getByLabel("Least relevance").selectOption("0.8");
await see(page, "Try it with any relevance.");

// Dates are the browser's days, on both sides of UTC, and also across a clock change.
await api("PUT", "days/docs/summer", { content: "We met.", created_at: "2020-07-15T12:00:00Z" });
for (const [timezoneId, now] of [
  ["America/Los_Angeles", "2021-01-10T18:00:00-08:00"],
  ["Asia/Kolkata", "2021-01-10T05:15:00+05:30"],
]) {
  for (const day of ["08", "09", "10"]) {
    const chat = { title: `January ${day}`, content: "We met.", created_at: now.replace("-10T", `-${day}T`) };
    await api("PUT", `days/docs/${day}`, chat);
  }
  const abroad = await open(browser, url, { timezoneId });
  await abroad.clock.setFixedTime(new Date(now));
  await go(abroad, "#/days?q=met+yesterday", "days");
  await see(abroad, "Understood the period 2021-01-09 to 2021-01-09.");
  assert.equal(await abroad.locator("a.hit").first().innerText(), "January 09");
  await abroad.getByRole("button", { name: "Show the request" }).click();
  await see(abroad, `"now":"${now}"`);
  await go(abroad, "#/days?q=met+in+July+2020", "days");
  await see(abroad, "Understood the period 2020-07-01 to 2020-07-31.");
  await abroad.context().close();
}
await api("DELETE", "days");

// No figure wraps, whatever the font.
await go(page, "#/notes?q=hoist", "notes");
await page.locator(".relevance").waitFor();
const lines = await page.evaluate(() => {
  document.querySelector(".why").style.font = "22px monospace";
  return [...document.querySelectorAll(".relevance > :not(.meter)")].map((part) => {
    const range = document.createRange();
    range.selectNodeContents(part);
    return range.getClientRects().length;
  });
});
assert.deepEqual(new Set(lines), new Set([1]));

// A hit has one number, and explains the others on demand.
const hit = page.locator(".hits > li").first();
assert.equal((await hit.innerText()).match(/\d\.\d+/g).length, 1);
await hit.getByRole("button", { name: /Relevance|Weak match/ }).click();
await hit.getByText("Orders the hits of this search").waitFor();
assert.match((await hit.locator("dt").allInnerTexts()).join(), /^Relevance [\d.]+,Score [\d.]+,Words \+[\d.]+$/);
await check(page, "the numbers of a hit");

// More like this, by words and by the stored vector.
await page.getByRole("link", { name: "More like this" }).click();
await see(page, "Similar to crane");
await page.locator("a.hit").first().filter({ hasText: "winch" }).waitFor(); // the earlier hits stay until then
assert.equal(await page.locator("a.hit").first().innerText(), "winch");
for (const [id, vector] of Object.entries({ a: [1, 0], far: [0, 1], near: [1, 0.1] }))
  await api("PUT", `vectors/docs/${id}`, { snippets: [{ content: id, vector }] });
await go(page, "#/vectors?like=a&snippet=0", "vectors");
await see(page, "Similar to a");
assert.deepEqual(await page.locator("a.hit").allInnerTexts(), ["near", "far"]);

// The first page begins with the collections, and says so above them if the cluster needs attention.
await go(page, "#/", "Collections");
await page.getByRole("row", { name: "vectors 3 3 2 cosine by words only" }).waitFor();
await page.getByRole("row", { name: /^notes \d+ \d+ – – by words only$/ }).waitFor();
assert.match(await page.locator("main").innerText(), /^Collections[^]*The node is healthy[^]*Writes/);
await page.route("**/v1/cluster/status*", async (route) => {
  const json = await (await route.fetch()).json();
  json.nodes[0].refusing = ["disk_low"];
  await route.fulfill({ json });
});
await page.getByRole("button", { name: "Show the nodes" }).waitFor();
assert.match(await page.locator("main").innerText(), /^\S+ needs a look[^]*Collections/);
await check(page, "the first page");
await page.unrouteAll({ behavior: "wait" });

// The request as code. The shell must run it as it is shown.
await go(page, `#/notes?q=${encodeURIComponent(`hoist it's "$HOME`)}&typos=off`, "notes");
await page.getByRole("button", { name: "Show the request" }).click();
const code = page.locator(".request pre");
const printed = execFileSync("sh", ["-c", `curl() { printf '%s\\n' "$@"; }; ${await code.innerText()}`]);
const [address, , , , body] = String(printed).split("\n");
assert.equal(address, `${url}/v1/collections/notes/search`);
assert.equal(JSON.parse(body).text, `hoist it's "$HOME`);
await check(page, "the request");
await page.getByText("Python", { exact: true }).click();
await see(page, "typos=False,");
await page.getByText("TypeScript", { exact: true }).click();
await see(page, "typos: false,");

// Markdown is rendered, and can't run, load or link to anything by itself.
await api("PUT", "notes/docs/marked", {
  content: [
    "## Gears\n\nA **bold** snake_case_name, 2**3 + 4**5, a*b + c*d, `code` and [a link](https://example.com/a).\n\n" +
      "- one\n  1. nested\n\n| a | b |\n| - | - |\n| cell | x |\n\n```sh\n# no heading\n```",
    '[x](javascript:alert(1)) [y](data:text/html,z) ![pixel](https://example.com/p.png) <img src="/p" onerror="alert(1)">',
    `${"> ".repeat(2000)}deep\n\n${"*a [".repeat(3000)}`,
  ],
  metadata: { format: "markdown" },
});
await go(page, "#/notes/marked", "marked");
const texts = (selector) => page.locator(`.markdown ${selector}`).allInnerTexts();
assert.deepEqual(
  await Promise.all(["h5", "strong", "em", "ul ol li", "td", "pre", "img"].map(texts)),
  [["Gears"], ["bold"], [], ["nested"], ["cell", "x"], ["# no heading"], []],
);
assert.deepEqual(await page.locator(".markdown a").evaluateAll((links) => links.map((a) => a.href)), [
  "https://example.com/a",
  "https://example.com/p.png",
]);
await see(page, '<img src="/p" onerror="alert(1)">');
await check(page, "Markdown");
await page.getByRole("button", { name: "Show source" }).click();
await see(page, "A **bold** snake_case_name");
await go(page, "#/notes?q=bold", "notes");
await page.locator(".hits strong mark", { hasText: "bold" }).waitFor();

// A hit says where it is, and shows its passage without the importer's markup.
const filler = "Nothing of interest is said here. ".repeat(30);
for (const [path, format, content, place, passage] of [
  ["a.pdf", "pdf", `# Page 14\n\n${filler}The derrick stands. ${filler}`, "a.pdf, page 14", /^… The derrick .* …$/],
  ["a.md", "markdown", "## Site > `Tools` > Big\n\nThe derrick", "a.md, line 7 · Tools › Big", /^The derrick$/],
  ["a.py", "code", "# class A\n\n```python\n# the **derrick**\n```", "a.py, line 7 · class A", /^# the \*\*derrick/],
]) {
  const metadata = { path, format, _import: format === "pdf" ? {} : { lines: "7" } };
  await api("PUT", `${format}/docs/${path}`, { title: "Site", content: [content], metadata });
  await go(page, `#/${format}?q=the derrick`, format);
  assert.equal(await page.locator(".place").innerText(), place);
  assert.match(await page.locator(".place + *").innerText(), passage);
  assert.deepEqual(await page.locator("mark").allInnerTexts(), ["derrick"]);
}
await page.locator("[data-line='7']").waitFor();
await check(page, "source code");

// An agent's memory: texts stand in for titles, and a former version is below its successor.
const leeds = await api("POST", "memory/remember", { text: "Priya lives in Leeds.", tags: ["home"] });
await api("POST", "memory/remember", { text: "Priya likes <b>jazz</b>." });
await api("POST", "memory/remember", { text: "She moved to Bristol.", replaces: [leeds.id] });
await page.goto(`${url}/#/memory?q=Priya+lives`);
await page.locator(".hits").getByText("jazz").waitFor();
assert.deepEqual(await page.locator("a.hit").allInnerTexts(), ["Priya likes <b>jazz</b>."]);
await check(page, "the memory's hits");
await page.goto(`${url}/#/memory`);
await page.locator(".documents .former", { hasText: /Former version.*Leeds.*home/ }).waitFor();
const versions = ["She moved to Bristol.", "Priya lives in Leeds.", "Priya likes <b>jazz</b>."];
assert.deepEqual(await page.locator("a.hit").allInnerTexts(), versions);
await check(page, "the memory's documents");
await page.locator(".former a.hit").click();
await page.locator("dl.facts").getByRole("link", { name: "She moved to Bristol." }).click();
await page.locator("section.snippet", { hasText: "She moved to Bristol." }).waitFor();

// Ids per owner: an export with three documents "profile" becomes a new collection.
const profiles = [
  { id: "profile", content: "Nobody likes tea." },
  { id: "profile", owner: { type: "agent", id: "a1" }, content: "Ana likes tea." },
  { id: "profile", owner: { type: "agent", id: "a&2" }, content: "Bob likes tea." },
];
const profile = async (owner) =>
  (await api("GET", `agents/docs/profile?${new URLSearchParams({ owner_type: "agent", owner_id: owner })}`))
    .snippets[0].content;
await go(page, "#/", "Collections");
await page.getByRole("button", { name: "Import files" }).click();
await page.getByLabel("Choose files").setInputFiles({
  name: "agents.ndjson",
  mimeType: "application/x-ndjson",
  buffer: Buffer.from(profiles.map((one) => JSON.stringify(one)).join("\n")),
});
await page.getByLabel("Into the collection").fill("agents");
await page.getByLabel("Each owner has its own ids").check();
await page.getByRole("button", { name: "Import 1 file" }).click();
await see(page, "3 documents were stored in agents.");
await api("PUT", "agents", { quota: { documents: 5 } });
await page.getByRole("link", { name: "Open agents" }).click();
await see(page, "ids per owner · at most 5 documents for each owner");
await page.getByRole("button", { name: "Usage by owner" }).click();
await page.getByRole("row", { name: "agent/a1 1 of 5" }).waitFor();
await shown(page, "agents");
await check(page, "the usage");
assert.equal(await page.locator(".documents li").count(), 3);
await page.locator(".documents li", { hasText: "agent/a&2" }).getByRole("link").click();
await page.getByRole("button", { name: "Edit snippet 1" }).click();
await text.fill("Bob likes green tea.");
await page.getByRole("button", { name: "Save" }).click();
await page.locator("[aria-label='Edit snippet 1']:focus").waitFor();
assert.deepEqual([await profile("a1"), await profile("a&2")], ["Ana likes tea.", "Bob likes green tea."]);
await go(page, "#/agents/profile", "profile");
await see(page, "Nobody likes tea.");
await page.getByRole("button", { name: "Delete", exact: true }).click();
await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
await shown(page, "agents");
await page.goto(`${url}/#/agents/profile`);
await see(page, "Several owners have a document");
await page.getByRole("link", { name: "agent/a1" }).click();
await see(page, "Ana likes tea.");
await go(page, "#/agents?q=tea", "agents");
await page.locator(".hits li", { hasText: "owner: agent/a1" }).getByText("More like this").click();
await see(page, "Similar to profile: Ana likes tea.");
await page.locator(".hits li", { hasText: "Bob likes green tea." }).getByRole("link", { name: "profile" }).click();
await page.getByRole("button", { name: "Delete", exact: true }).click();
await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
await shown(page, "agents");
assert.deepEqual((await api("GET", "agents/docs")).items.map((one) => one.owner.id), ["a1"]);

// A phone, in the dark.
const phone = await open(browser, `${url}/#/notes?q=%D7%A9%D7%9C%D7%95%D7%9D`, {
  viewport: { width: 360, height: 740 },
  colorScheme: "dark",
});
await phone.locator("mark").waitFor();
await check(phone, "the hits on a phone");
await go(phone, "#/", "Collections");
await phone.getByRole("link", { name: "notes" }).waitFor();
await check(phone, "the first page on a phone");

// Addresses and ids are whole. An address wraps only if it is wider than a phone.
const longAddress = "https://snipdb-0.snipdb-nodes.a-long-name-of-a-namespace.svc.cluster.local:8001";
const linesIfWhole = (locator) =>
  locator.evaluate((element) => {
    const isCut = element.scrollWidth > element.clientWidth || element.scrollHeight > element.clientHeight;
    return isCut ? "cut" : Math.round(element.clientHeight / parseFloat(getComputedStyle(element).lineHeight));
  });
let shownAddress;
await phone.route("**/v1/cluster/status*", async (route) => {
  const json = await (await route.fetch()).json();
  json.nodes[0].http = shownAddress;
  await route.fulfill({ json });
});
for (const [width, address, wraps] of [
  [650, longAddress, false],
  [360, "https://192.168.100.200:8001", false],
  [360, longAddress, true],
]) {
  shownAddress = address;
  await phone.setViewportSize({ width, height: 740 });
  const lines = await linesIfWhole(phone.getByText(address));
  assert.ok(wraps ? lines > 1 : lines === 1, `${address} at ${width} pixels: ${lines}`);
  await check(phone, "an address");
}
await phone.unrouteAll({ behavior: "wait" });
const longID = "a-long-name-of-a-folder/".repeat(8) + "notes";
await api("PUT", `paths/docs/${encodeURIComponent(longID)}`, { content: "gantry" });
await api("PUT", "paths/docs/file", { title: "File", content: "boom", metadata: { _import: { file: longID } } });
for (const [hash, selector] of [
  ["#/paths", ".documents small"],
  ["#/paths?q=gantry", ".hits h3"],
  ["#/paths?q=boom", ".place"],
]) {
  await go(phone, hash, "paths");
  assert.notEqual(await linesIfWhole(phone.locator(selector, { hasText: longID })), "cut", selector);
}
await go(phone, "#/", "Collections");

// The node goes away.
await phone.route("**/*", (route) => route.abort());
await see(phone, "does not answer");
await phone.unroute("**/*");
await phone.getByRole("alert").first().waitFor({ state: "detached" });

// Without a majority, pages show local data and say so.
await phone.route("**/v1/collections**", (route) =>
  route.request().url().includes("consistency=local")
    ? route.continue()
    : route.fulfill({ status: 503, json: { code: "no_leader", detail: "no leader is known" } }),
);
await go(phone, "#/paths?q=boom", "paths");
await see(phone, "This is local data");
await phone.locator(".hits h3").first().waitFor();
await go(phone, "#/paths/file", "File");
await see(phone, "boom");
await check(phone, "local data");
await phone.unrouteAll({ behavior: "wait" });
await phone.getByText("This is local data").waitFor({ state: "detached" });

// A file that has become shorter.
await go(page, "#/", "Collections");
for (const [rows, sync, result] of [
  ["r1,one\nr2,two\n", false, "2 documents were stored in rows."],
  ["r1,one\n", false, "1 document is still stored"],
  ["r1,one\n", true, "1 document was deleted."],
]) {
  await page.getByRole("button", { name: "Import files" }).click();
  const file = { name: "rows.csv", mimeType: "text/csv", buffer: Buffer.from(`id,text\n${rows}`) };
  await page.getByLabel("Choose files").setInputFiles(file);
  await page.getByLabel("Into the collection").fill("rows");
  if (sync) await page.getByLabel("Delete documents that these files no longer have").check();
  await page.getByRole("button", { name: "Import 1 file" }).click();
  if (sync) await page.getByRole("button", { name: "Replace and delete" }).click();
  await see(page, result);
  await page.getByRole("button", { name: "Close" }).click();
}

// A folder.
const folder = {
  "2024/tickets.csv": "id,text\n" + Array.from({ length: 1001 }, (_, n) => `r${n},row ${n}\n`).join(""),
  "2025/tickets.csv": "id,text\nr1000,again\nr0,again\n",
  "2026/bob.jsonl": JSON.stringify({ id: "r0", content: "Bob", owner: { type: "user", id: "bob" } }),
  "settings.yaml": "password: secret\n",
  ".env": "KEY=1",
  ".gitignore": "drafts/",
  "drafts/plan.md": "A secret plan.",
  "node_modules/p/README.md": "A package.",
  ...Object.fromEntries(["a", "b"].map((id) => [`${id}.jsonl`, JSON.stringify({
    id, content: "Beyond the quota. ".repeat(40), owner: { type: "user", id: "ana" },
  })])),
};
for (const [name, text] of Object.entries(folder)) {
  mkdirSync(dirname(`project/${name}`), { recursive: true });
  writeFileSync(`project/${name}`, text);
}
await api("PUT", "tickets", { ids: "per_owner", quota: { bytes: 500 } });
await page.getByRole("dialog").waitFor({ state: "detached" });
await dropFolder(page, resolve("project"));
await page.getByLabel("Into the collection").fill("tickets");
await check(page, "the import of a folder");
await page.getByRole("button", { name: /^Import \d files/ }).click();
await see(page, "Import incomplete");
const report = await page.getByRole("dialog").innerText();
assert.match(report, /1,004 documents were stored in tickets/);
assert.match(report, /7 files left out/);
assert.match(report, /project\/node_modules\s+It has installed packages/);
assert.match(report, /project\/drafts\s+It is named in .gitignore/);
assert.doesNotMatch(report, /ended early/);
assert.equal((await api("GET", "tickets")).documents, 1004);

// A tab that gets no animation frames, like a hidden one, is drawn all the same.
const hidden = await open(browser, url);
await hidden.addInitScript(() => (globalThis.requestAnimationFrame = () => 0));
await hidden.reload();
await shown(hidden, "Collections");
await see(hidden, "tickets");
await hidden.close();

// A token, which is in no address.
const guarded = await open(browser, tokenURL);
await see(guarded, "This cluster needs a token");
await guarded.getByLabel("Token").fill("wrong");
await guarded.keyboard.press("Enter");
await see(guarded, "The token is wrong");
await check(guarded, "the sign-in");
await guarded.getByLabel("Token").fill(token);
await guarded.keyboard.press("Enter");
await shown(guarded, "Collections");
assert.ok(!guarded.url().includes(token));
await guarded.getByRole("button", { name: "Sign out" }).click();
await see(guarded, "This cluster needs a token");

assert.deepEqual(complaints, []);
await browser.close();
