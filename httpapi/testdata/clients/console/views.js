// Checks that each token sees and is offered only what is its own, and that pages show what is stored.
//
//   node views.js CHROMIUM URL ROOT-TOKEN
//
// The node has an embedder "a", whose model "a" has 3 dimensions. It makes no vectors by itself.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { mkdirSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { check, complaints, open, see, shown } from "./pages.js";
import { ana, anasToken, asRoot, browser, request, rootToken, signIn, url } from "./users.js";

const ben = { type: "user", id: "ben" };
const createToken = (input) => asRoot("POST", "/v1/tokens", input);
const revoke = (id) => request(rootToken, "DELETE", `/v1/tokens/${id}`);
const put = (path, body) => asRoot("PUT", `/v1/collections/${path}`, body);
const where = (...conditions) => `where=${encodeURIComponent(JSON.stringify(conditions))}`;
const root = await signIn(rootToken, "root");

async function enter(page, token) {
  await page.getByLabel("Token").fill(token);
  await page.keyboard.press("Enter");
}

async function revocation() {
  await put("secret-list/docs/secret-id", { owner: ana, content: "secret text", metadata: { "secret-field": 1 } });
  const bens = (await createToken({ role: "write", owner: ben })).token;
  const edit = async ({ page, button }) => {
    await button("Edit snippet 1").click();
    await page.getByLabel("Text of snippet 1").fill("secret draft");
  };
  for (const [place, heading, prepare, owner, draft] of [
    ["", "Collections", ({ page }) => see(page, "secret-list")],
    ["secret-list?q=secret", "secret-list", ({ page }) => see(page, "secret-id"), ana],
    ["secret-list/secret-id", "secret-id", ({ button }) => button("Delete").click()],
    ["secret-list/secret-id", "secret-id", edit, undefined, "secret draft"],
  ]) {
    const { id, token } = await createToken({ role: "write", owner });
    const user = await signIn(token);
    const { page } = user;
    await user.go(place, heading);
    await prepare(user);
    await revoke(id);
    await see(page, "This cluster needs a token");
    assert.doesNotMatch(page.url() + (await page.content()), /secret/, place);
    if (draft) assert.equal(await page.getByLabel("This text isn't saved").inputValue(), draft);
    await enter(page, bens);
    await see(page, "Which collection do you want to open?");
    assert.doesNotMatch(page.url() + (await page.content()), /secret/, place);
    await page.context().close();
  }
}

/** No entry of the tab's history shows the next user what the former one has searched. */
async function nextUser() {
  const page = await open(browser, url);
  const newToken = (owner) => createToken({ role: "read", owner });
  async function search() {
    await page.getByLabel("Collection", { exact: true }).fill("secret-list");
    await page.keyboard.press("Enter");
    await page.getByRole("searchbox").fill("secret words");
    await page.waitForURL(/q=secret/);
  }
  async function wantEmptyPages(back) {
    for (let steps = 0; steps <= back; steps++) {
      if (steps > 0) await page.goBack({ waitUntil: "commit" });
      await see(page, "Which collection do you want to open?");
      await page.waitForURL((address) => !address.hash.includes("secret"), { waitUntil: "commit" });
      assert.doesNotMatch(await page.content(), /secret/);
    }
  }
  await enter(page, (await newToken(ana)).token);
  await search();
  await page.getByRole("button", { name: "Sign out" }).click();
  const { id, token } = await newToken(ben);
  await enter(page, token);
  await wantEmptyPages(2);

  await search();
  await page.goto("about:blank"); // so that no poll notices the revocation
  await revoke(id);
  await page.goBack();
  await enter(page, (await newToken(ana)).token);
  await wantEmptyPages(1);

  // Playwright can't follow a page out of the back/forward cache, so this sends the event that such a page gets.
  const reloaded = page.waitForEvent("load");
  await page.evaluate(() => dispatchEvent(new PageTransitionEvent("pageshow", { persisted: true })));
  await reloaded;
  await page.context().close();
}

/** A token that no header can carry is refused like any wrong one, and a link outlives the sign-in. */
async function wrongToken() {
  const page = await open(browser, `${url}/#/secret-list/secret-id`);
  await enter(page, "abc…");
  await see(page, "The token is wrong");
  await enter(page, rootToken);
  await shown(page, "secret-id");
  await page.context().close();
}

/** During an outage, a node can't tell whether a token is wrong, so it is no sign-in yet. */
async function uncheckedToken() {
  for (const [token, outcome] of [["mistyped", "The token is wrong"], [rootToken, "Sign out"]]) {
    const page = await open(browser, url);
    await see(page, "This cluster needs a token");
    const json = { code: "no_leader", detail: "no leader is known" };
    await page.route("**/v1/**", (route) => route.fulfill({ status: 503, json }));
    await enter(page, token);
    await see(page, "No leader is known");
    assert.equal(await page.getByText("Sign out").count(), 0);
    await see(page, "The token can't be checked now");
    await page.unrouteAll({ behavior: "wait" });
    await see(page, outcome);
    if (token === rootToken) await shown(page, "Collections");
    await page.context().close();
  }
}

/** A revoked token ends its session also if its address has sent so many wrong tokens that the node answers 429. */
async function revocationBesideWrongTokens() {
  const { id, token } = await createToken({ role: "read" });
  const { page } = await signIn(token);
  await page.route(/\/v1\/|\/metrics/, async (route) => {
    let response;
    do response = await route.fetch();
    while (response.status() === 401);
    await route.fulfill({ response });
  });
  await revoke(id);
  await see(page, "This cluster needs a token");
  await see(page, "Too many requests with a wrong token");
  await page.unrouteAll({ behavior: "ignoreErrors" });
  await page.context().close();
}

async function offers() {
  await put("wiki/docs/faq", { owner: ana, content: "Ask Ana." });
  for (const limits of [{}, { owner: ana }, { collections: ["wiki"] }]) {
    const { page, go, button, offers } = await signIn((await createToken({ role: "read", ...limits })).token);
    if (limits.collections) await page.getByRole("link", { name: "wiki" }).waitFor();
    assert.equal(await button("Import files").count(), 0);
    await go("wiki", "wiki");
    assert.equal(await button("Import files").count(), 0);
    await go("wiki/faq", "faq");
    await see(page, "Your token may only read.");
    assert.deepEqual(await offers(), []);
    await page.context().close();
  }

  const { page, go, button } = await signIn(await anasToken("write"));
  const perOwner = page.getByLabel("Each owner has its own ids");
  await go("wiki", "wiki");
  await button("Import files").click();
  await page.getByLabel("Into the collection").fill("unused");
  await perOwner.check();
  await page.getByLabel("Into the collection").fill("wiki");
  await perOwner.waitFor({ state: "detached" });

  // A folder from the file dialog follows the same rules as a dropped one.
  const files = { "sub/a.md": "Kept.", "sub/b.md": "Ignored.", "sub/.gitignore": "b.md", ".env": "KEY=1" };
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(`chosen/${name}`), { recursive: true });
    writeFileSync(`chosen/${name}`, text);
  }
  await page.getByLabel("Choose a folder").setInputFiles("chosen");
  await see(page, "It is named in .gitignore.");
  await button("Import 1 file").click();
  await see(page, "Import finished");
  const { items } = await asRoot("GET", "/v1/collections/wiki/docs");
  assert.deepEqual(items.map(({ id }) => id), ["chosen/sub/a.md", "faq"]);
  await page.context().close();
}

async function filters() {
  const { page, go, button } = root;
  const rows = {
    m1: '"owner": "maria", "n": 9007199254740993, "tags": ["red", "big"]',
    m2: '"owner": "maria", "n": 9007199254740992, "tags": ["red"]',
    t1: '"owner": "tom", "tags": ["big"]',
  };
  for (const [id, fields] of Object.entries(rows))
    await put(`tasks/docs/${id}`, `{"title": "${id}", "content": "a task", "metadata": {${fields}}}`);
  async function wantHits(...ids) {
    await page.waitForFunction((n) => document.querySelectorAll("a.hit").length === n, ids.length);
    assert.deepEqual((await page.locator("a.hit").allInnerTexts()).sort(), ids);
  }
  for (const steps of [
    [["owner: maria", "m1", "m2"], ["n: 9007199254740993", "m1"]],
    [["red", "m1", "m2"], ["big", "m1"]],
  ]) {
    await go("tasks?q=task", "tasks");
    for (const [tag, ...ids] of steps) {
      await button(tag).first().click();
      await wantHits(...ids);
    }
  }
  await button("Hide filters").click();
  await button("Filters (2)").waitFor();

  await go(`tasks?q=task&${where(["tags", "eq", "red"])}`, "tasks");
  await page.locator(".hits > li", { hasText: "m1" }).getByText("More like this").click();
  await see(page, "Similar to m1");
  await wantHits("m2");

  for (const [parameter, refusal] of [
    [where(["owner", "eq", "ana"]), "Name an owner by its type and id"],
    [where(["owner", "ne", "user/ana"]), "Name an owner by its type and id"],
    [where(["owner", "eq", "user/ana"], ["owner", "eq", "user/ben"]), "A document has one owner."],
    [where(["", "eq", "maria"]), "has no field"],
    [where(["n", "constructor", "1"]), "Choose a condition"],
    [where(["tags", "eq", "red"]).slice(0, -3), "has no field"],
  ]) {
    for (const search of ["", "&q=task"]) {
      await go(`tasks?${parameter}${search}`, "tasks");
      await see(page, refusal);
      await wantHits();
    }
  }
  await go("tasks", "tasks");
  await button("Filters").click();
  await page.getByLabel("Value").fill("maria");
  await page.keyboard.press("Tab");
  await see(page, "The changed filters apply once");
  await page.getByLabel("Field", { exact: true }).fill("owner (metadata)");
  await page.keyboard.press("Tab");
  await wantHits("m1", "m2");

  // A condition without a value waits, also while the user searches.
  await button("Add a condition").click();
  await page.getByLabel("Field", { exact: true }).nth(1).fill("tags");
  await page.getByRole("searchbox").fill("task");
  await see(page, "2 hits");
  await page.getByRole("searchbox").fill("m2");
  await page.keyboard.press("Enter");
  await wantHits("m2");
  await see(page, "The changed filters apply once");

  await put("tasks/docs/t2", { title: "t2", content: "a task", metadata: { pay: "90000" } });
  for (const [place, hint] of [
    [where(["pay", "gte", "80000"]), "“pay” has texts, which can't be compared with the number 80000"],
    [`q=task&${where(["n", "lte", "80,000"])}`, "“n” has numbers, which can't be compared with the text 80,000"],
  ]) {
    await go(`tasks?${place}`, "tasks");
    await see(page, hint);
  }
  await go(`tasks?q=task&${where(["n", "gte", "1"])}`, "tasks");
  await wantHits("m1", "m2");
  assert.equal(await page.locator(".note").count(), 0);
}

/** A date in a filter stands for its whole day, in the zone of each stored time. */
async function dates() {
  const { page, go } = root;
  const times = {
    before: "2026-03-04T23:59:59Z", day: "2026-03-05", morning: "2026-03-05T10:00:00Z", sql: "2026-03-05 10:00",
    west: "2026-03-05T23:59:59.5-08:00", next: "2026-03-06", east: "2026-03-06T00:00:00+09:00",
    name: "2026-03-05-report",
  };
  for (const [id, due] of Object.entries(times))
    await put(`dates/docs/${id}`, { title: id, content: "a task", metadata: { due } });
  for (const [is, ids] of Object.entries({
    lte: "before day morning name sql west",
    eq: "day morning sql west",
    ne: "before east name next",
    gte: "day east morning name next sql west",
  })) {
    for (const search of ["", "&q=task"]) {
      await go(`dates?${where(["due", is, "2026-03-05"])}${search}`, "dates");
      await page.locator("a.hit").first().waitFor();
      assert.equal((await page.locator("a.hit").allInnerTexts()).sort().join(" "), ids, is);
    }
  }
}

/** The line of a hit is that of the first text shown. Each line of these files has its own number. */
async function lines() {
  const { page, go } = root;
  const word = (n) => (n === 21 || n === 49 ? "derrick" : "nothing");
  for (const [name, line, near] of [
    ["a.log", (n) => `Row ${n} says ${word(n)} at all.`, ""],
    ["a.py", (n) => `x = ${n}  # ${word(n)}`, ""],
    ["a.txt", (n) => (n % 2 ? `Row ${n} says ${word(n)} of any interest to those who read it.` : ""), "near "],
    ["a.md", (n) => (n % 2 ? `Row ${n} says **${word(n)}** of any interest to those who read it.` : ""), "near "],
  ]) {
    const collection = `lines-${name}`;
    const body = Array.from({ length: 70 }, (_, i) => line(i + 1)).join("\n");
    const headers = { Authorization: `Bearer ${rootToken}` };
    const stored = await fetch(`${url}/v1/collections/${collection}/files?name=${name}`, {
      method: "POST",
      headers,
      body,
    });
    assert.ok(stored.ok, await stored.text());
    await go(`${collection}?q=derrick&mode=text`, collection);
    await page.locator(".hits").waitFor();
    const texts = await page.locator(".place + *").allInnerTexts();
    assert.ok(texts.some((text) => text.startsWith("…")), `no passage of ${name} is cut`);
    const wanted = texts.map((text) => `${text.startsWith("…") ? near : ""}line ${/\d+/.exec(text)[0]}`);
    const places = await page.locator(".place").allInnerTexts();
    assert.deepEqual(places.map((place) => /(near )?line \d+/.exec(place)?.[0]), wanted, name);
  }
}

/** On a phone, versions with one title differ by their texts, and a long question opens at its beginning. */
async function longHistory() {
  const { page, go, button } = await signIn(rootToken, "", { viewport: { width: 360, height: 640 } });
  let fact;
  for (let n = 1; n <= 7; n++) {
    const text = `Address number ${n}. ${"It is far from the station. ".repeat(5)}`;
    fact = await asRoot("POST", "/v1/collections/homes/remember", { title: "Home", text, replaces: fact && [fact.id] });
  }
  await go("homes", "homes");
  await page.locator(".documents").waitFor();
  const rows = await page.locator(".documents > li").allInnerTexts();
  assert.equal(rows.map((row) => /Address number (\d)/.exec(row)?.[1]).join(""), "7654321");
  await check(page, "versions with one title");
  await go(`homes/${fact.id}`, "Home");
  await button("Forget").click();
  const dialog = page.getByRole("dialog");
  await dialog.locator(":focus").waitFor();
  assert.deepEqual(await dialog.evaluate((d) => [d.scrollHeight > d.clientHeight, d.scrollTop]), [true, 0]);
  await page.context().close();
}

/** A program's own field _import names no file. */
async function foreignOrigins() {
  const { page, go } = root;
  await asRoot("PUT", "/collections/origins", { vectors: { size: 1, distance: "Dot" } });
  await asRoot("PUT", "/collections/origins/points", {
    points: [{ id: 1, vector: [1], payload: { _import: { batch: 4 } } }],
  });
  await put("batches/docs/own", { content: "A text.", metadata: { _import: { batch: 4 } } });
  await put("batches/docs/imported", { content: "A text.", metadata: { _import: { file: "a.md" } } });
  for (const [place, heading, file] of [
    [`origins/${encodeURIComponent(`#${"1".padStart(20, "0")}`)}`, "Point 1"],
    ["batches/own", "own"],
    ["batches/imported", "imported", "a.md"],
  ]) {
    await go(place, heading);
    assert.equal(/^File\s+(.*)/m.exec(await page.locator("dl.facts").innerText())?.[1], file, place);
  }
}

/** The points of a hit add up to its score, on every page of hits. A search asks for them only on demand. */
async function explanations() {
  const { page, go, button, api } = await signIn(await anasToken("write"));
  await put("manual", { ids: "per_owner", embedder: "" });
  const content = Array.from({ length: 25 }, (_, n) => `Refunds <b>are</b> paid${" soon".repeat(n)}.`);
  await api("PUT", "/v1/collections/manual/docs/faq", { content });
  await api("PUT", "/v1/collections/manual/docs/terms", { content: "Nothing is paid." });
  await put("manual/docs/faq", { owner: ben, content: "Ben is paid." });
  const asked = [];
  page.on("request", (request) => request.url().endsWith("/search") && asked.push(request.postDataJSON()));
  await go("manual?q=refund", "manual");
  await button("Show more").click();
  await page.locator(".hits > li").nth(24).waitFor();
  assert.ok(asked.every((search) => !search.explain));
  for (const position of [0, 22]) {
    const hit = page.locator(".hits > li").nth(position);
    await hit.locator(".relevance").click();
    await hit.getByText(/^Rank \d+, BM25 score [\d.]+\. Matches Refunds\.$/).waitFor();
    const [, score, ...points] = (await hit.locator("dt b").allInnerTexts()).map((n) => Number(n.replace("−", "-")));
    assert.ok(Math.abs(points.reduce((a, b) => a + b) - score) < 0.001 * (points.length + 1), `${score}: ${points}`);
  }
  await check(page, "explanations");

  // The other snippets of the example's document are the most similar, and are left out.
  await page.getByText("More like this").first().click();
  await see(page, "Similar to faq");
  assert.deepEqual(await page.locator("a.hit").allInnerTexts(), ["terms"]);
  assert.deepEqual(asked.at(-1).like.owner, ana);
  await button("Show the request").click();
  await page.getByText("Python", { exact: true }).click();
  await see(page, 'like={"id": "faq", "owner": ["user", "ana"], "index": ');
  await page.context().close();
}

async function points() {
  const writer = await signIn(await anasToken("write"));
  const reader = await signIn(await anasToken("read"));
  const id = randomUUID();
  const name = "Fotos für ana@example.org";
  const path = encodeURIComponent(name);
  const payload = { caption: "A tower. It leans.", text: "A tower.", text_sha256: "ab".repeat(32) };
  await asRoot("PUT", `/collections/${path}`, { vectors: { size: 2, distance: "Dot" } });
  await writer.api("PUT", `/collections/${path}/points`, {
    points: [
      { id: 7, vector: [1, 0], payload: { city: { name: "<i>Faro</i>" } } },
      { id: 8, vector: [-1, 0], payload: { text: "A lông text. ".repeat(100), year: 2020 } },
      { id, vector: [1, 1], payload },
    ],
  });
  await root.go("", "Collections");
  await root.page.getByLabel("Find a collection").fill("für ana@");
  await root.page.getByRole("link", { name, exact: true }).click();
  await shown(root.page, name);
  for (const { page, go, button } of [reader, writer]) {
    await page.getByLabel("Collection", { exact: true }).fill(name);
    await button("Open").click();
    await page.locator("li", { hasText: "Point 7" }).getByText('{"city":{"name":"<i>Faro</i>"}}').waitFor();
    await page.locator("li", { hasText: "Point 8" }).getByText('{"year":2020}').waitFor();
    await see(page, new RegExp(`A tower.Point ${id}.*{"caption":"A tower. It leans.","text_sha256"`));
    await page.getByRole("searchbox").fill("7");
    await page.locator(".named").getByRole("link", { name: "Point 7" }).waitFor();
    assert.doesNotMatch(await page.locator("main").innerText(), /0 hits|Nothing found/);
    await page.getByRole("searchbox").fill(id.toUpperCase());
    await page.locator(".named").getByRole("link", { name: `Point ${id}` }).click();
    await shown(page, `Point ${id}`);
    await see(page, payload.text_sha256);
    assert.equal(await button("Forget").count(), 0);
    await go(`${path}?like=${id}`, name);
    await page.locator(".hits > li", { hasText: "Faro" }).getByRole("link", { name: "Point 7" }).click();
    await shown(page, "Point 7");
    assert.doesNotMatch(await page.locator("body").innerText(), /#0|_q\./);
  }
  await writer.button("Delete").click();
  await writer.answer("Point 7", "Delete");
  await see(writer.page, `Similar to ${id}`); // the search that has led to the point
  for (const { page } of [writer, reader]) await page.context().close();
}

/** Open pages notice a vector that has come, and a lifetime that has ended. */
async function changesWithoutTheUser() {
  const { page, go } = root;
  await put("live", { embedder: "a" });
  await put("live/docs/note", { content: "A note." });
  await go("live/note", "note");
  await see(page, "words only");
  await put("live/docs/note/embeddings", { model: "a", embeddings: [{ index: 0, vector: [1, 0, 0] }] });
  await see(page, "1 · embedded");

  await put("live/docs/brief", { content: "Soon gone.", expires_at: new Date(Date.now() + 3_600_000).toISOString() });
  await page.clock.install();
  await go("live", "live");
  await see(page, "Soon gone.");
  // Only the browser's hour passes, so the test ends the document on the node itself.
  await asRoot("DELETE", "/v1/collections/live/docs?id=brief");
  await page.clock.fastForward("01:00:01");
  await page.getByText("Soon gone.").waitFor({ state: "detached" });
}

/** A text loses no character unless its format says that it is Markdown, or the user asks for that. */
async function plainTexts() {
  const { page, go, button } = root;
  const line = "Edit pkg/__init__.py, handlers[0](event), **/node_modules/** and C:\\temp\\*.txt";
  const { id } = await asRoot("POST", "/v1/collections/plain/remember", { text: line });
  await go("plain", "plain");
  assert.equal(await page.locator("a.hit").innerText(), line);
  await go("plain?q=edit", "plain");
  assert.equal(await page.locator("a.hit").innerText(), line);
  await go(`plain/${id}`, line);
  assert.equal(await page.locator("section.snippet p").innerText(), line);

  const script = `# a > b\n\nThe **script**\n${line}`;
  await put("plain/docs/script", { content: [script] });
  await go("plain?q=script", "plain");
  assert.equal(await page.locator(".hits .text").innerText(), script.replace("\n\n", "\n"));
  await go("plain/script", "script");
  assert.equal(await page.locator("section.snippet p").innerText(), script);
  await button("Render Markdown").click();
  await page.locator(".markdown strong", { hasText: "script" }).waitFor();
}

/** A successor that is only a weak hit by itself is named above the hits. With a model, every fact is such a hit. */
async function successors() {
  const { page, go } = root;
  const remember = (text, more) => asRoot("POST", "/v1/collections/moves/remember", { text, ...more });
  await put("moves", { embedder: "" });
  const { id } = await remember("Ana lives in Berlin.");
  await remember("Ana is travelling in Peru.", { replaces: [id], days: 3 });
  for (const text of ["Ana has an office in Hamburg.", "Ana studied in Vienna."]) await remember(text);
  for (const [words, notes] of [["Ana+Berlin", 1], ["Ana+Peru", 0], ["Ana+Vienna", 0]]) {
    await go(`moves?q=${words}`, "moves");
    await page.locator(".hits").getByText("travelling").waitFor();
    assert.equal(await page.locator(".successor", { hasText: "Peru" }).count(), notes, words);
  }
}

async function phoneInTheDark() {
  const name = "support-tickets-of-2026";
  const content = ["> A quoted [linked word](https://example.com) in **bold**."];
  await put(`${name}/docs/a`, { content, metadata: { format: "markdown" } });
  const { page, go } = await signIn(rootToken, "", { viewport: { width: 360, height: 740 }, colorScheme: "dark" });
  assert.equal(await page.getByRole("link", { name }).evaluate((link) => link.getClientRects().length), 1);
  await go(`${name}?q=quoted+linked`, name);
  await page.locator("blockquote mark").first().waitFor();
  await check(page, "highlights in the dark");

  // The user of the console can't choose a consistency.
  const detail = "no leader is known; try again. Reads with consistency=local still work";
  await go(`${name}/a`, "a");
  await page.route("**/v1/collections/**", (route) =>
    route.request().url().includes("consistency=local")
      ? route.continue()
      : route.fulfill({ status: 503, json: { code: "behind", detail } }),
  );
  await page.reload();
  await see(page, "This is local data");
  await page.getByRole("button", { name: "Delete", exact: true }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
  await page.getByText("No leader is known; try again.", { exact: true }).waitFor();
  await page.context().close();
}

const scenarios = [
  revocation, nextUser, wrongToken, uncheckedToken, offers, filters, dates, lines, longHistory, foreignOrigins,
  explanations, points, plainTexts, successors, phoneInTheDark, changesWithoutTheUser,
  revocationBesideWrongTokens, // last, because it uses up the wrong tokens that this address may send
];
for (const scenario of scenarios) await scenario();
assert.deepEqual(complaints, []);
await browser.close();
