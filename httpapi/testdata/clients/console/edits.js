// Checks that the console offers only the changes that it can make whole, and shows what a fact will do. Each scenario
// runs with an administrator's token, and with an owner's, which can't read a collection's settings.
//
//   node edits.js CHROMIUM URL ROOT-TOKEN
//
// The node has an embedder "a", whose model "a" has 3 dimensions.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { check, complaints, see, shown } from "./pages.js";
import { ana, anasToken, asRoot, browser, request, rootToken, signIn, url } from "./users.js";

/** Starts the import of a file into the collection of the page. */
async function importFile({ page, button }) {
  const dataTransfer = await page.evaluateHandle(() => {
    const data = new DataTransfer();
    data.items.add(new File(["A new text."], "new.txt"));
    return data;
  });
  await page.dispatchEvent("main", "drop", { dataTransfer });
  await button("Import 1 file").click();
}

async function points(user) {
  const { page, api, go } = user;
  const name = `${user.prefix}-points`;
  const id = randomUUID();
  const content = "# Refunds\n\nThey take **fiev** days.";
  await asRoot("PUT", `/collections/${name}`, { vectors: { size: 3, distance: "Dot" } });
  await api("PUT", `/collections/${name}/points`, {
    points: [
      { id, vector: [1, 0, 0], payload: { content, metadata: { loc: { line: 4 } } } },
      { id: 7, vector: [0, 1, 0], payload: { content: "Parcels take two days." } },
      { id: 8, vector: [0, 0, 1], payload: { content: "Repairs take:\n- ten days" } },
    ],
  });

  await go(`${name}?q=days`, name);
  await see(page, "3 dimensions, dot");
  await page.getByPlaceholder("Search by words").waitFor();
  const hits = await page.locator(".hits").innerText();
  for (const word of ["Refunds", "fiev", "Parcels", "Repairs"]) assert.equal(hits.split(word).length, 2, hits);
  assert.match(hits, /# Refunds\s+They take \*\*fiev\*\* days/);
  assert.equal(await page.locator("a.hit").count(), 3);
  assert.match(hits, /Point 7/);
  await check(page, "the hits of points");
  await importFile(user);
  await see(page, "holds points of Qdrant's API");
  assert.equal((await api("POST", `/collections/${name}/points/count`, {})).result.count, 3);

  await go(`${name}/${id}`, `Point ${id}`);
  assert.deepEqual(await user.offers(), ["Delete"]);
  assert.equal((await page.locator("article").innerText()).split("fiev").length, 2);
  assert.equal(await page.locator("dl.facts pre").innerText(), JSON.stringify({ loc: { line: 4 } }, null, 2));
  await check(page, "a point");
}

async function ownVectors(user) {
  const { page, api, go, save, answer, button } = user;
  const name = `${user.prefix}-own`;
  const path = `/v1/collections/${name}/docs/faq`;
  const snippet = () => api("GET", `${path}/snippets/0?consistency=linearizable`);
  await asRoot("PUT", `/v1/collections/${name}`, { dimension: 3, embedder: "" });
  await api("PUT", path, { snippets: [{ content: "fiev", vector: [1, 0, 0] }] });
  await go(`${name}/faq`, "faq");
  await save("five");
  await answer("Saving drops the snippet's vector", "Cancel");
  assert.equal((await snippet()).embedded, true);
  await page.locator("textarea:focus").waitFor();
  await button("Save").click();
  await answer("Saving drops the snippet's vector", "Save anyway");
  await user.saved();
  assert.equal((await snippet()).content, "five");

  // The vector arrives while the page shows a snippet without one.
  await api("PATCH", `${path}/snippets/0`, { vector: [0, 1, 0] });
  await save("six");
  await answer("Saving drops the snippet's vector", "Cancel");
  assert.equal((await snippet()).embedded, true);
  await page.getByLabel("Text of snippet 1").fill("five");
  await button("Add a snippet").click();
  await page.getByLabel("Text of the new snippet").fill("seven");
  await button("Save").click();
  await answer("The new snippet has no vector", "Save anyway");
  await page.getByRole("region", { name: "Snippet 2" }).waitFor();

  await importFile(user);
  await answer(`A program makes the vectors of ${name}`, "Import");
  await see(page, `1 document was stored in ${name}.`);
}

async function embeddersVectors(user) {
  const { api, go, save } = user;
  const name = `${user.prefix}-embedder`;
  const docs = `/v1/collections/${name}/docs`;
  await asRoot("PUT", `/v1/collections/${name}`, { embedder: "a" });
  const snippet = { content: "fiev", vector: [1, 0, 0], model: "a" };
  // An owner's token can't say that a vector is the embedder's.
  await asRoot("PUT", `${docs}/made`, { owner: ana, snippets: [{ ...snippet, embedded_by: "embedder" }] });
  await api("PUT", `${docs}/sent`, { snippets: [snippet] });
  await go(`${name}?q=five+-six&mode=vector`, name);
  await see(user.page, "can't require or exclude words");
  await user.button("Search as plain text").waitFor();
  await go(`${name}/made`, "made");
  await save("five");
  await user.saved(); // without a question, because the embedder makes the vector again
  await go(`${name}/sent`, "sent");
  await save("five");
  await user.answer("drops the vector that your program has sent", "Cancel");
  await user.page.getByLabel("Text of snippet 1").fill("fiev");
}

async function lifetimes(user) {
  const { page, api, go, save, answer, button } = user;
  const name = `${user.prefix}-memory`;
  const path = `/v1/collections/${name}`;
  const remember = (text, more) => api("POST", `${path}/remember`, { text, ...more });
  const recall = async () => (await api("POST", `${path}/recall?consistency=linearizable`, {})).facts;
  await asRoot("PUT", path, { ids: "per_owner", embedder: "" });
  const faro = await remember("Ana lives in Faro.");
  const porto = await remember("Ana lives in Porto.", { replaces: [faro.id] });
  const pisa = await remember("Ana is in Pisa.", { replaces: [porto.id], days: 5 });
  const rome = await remember("Ana is in Rome.", { replaces: [pisa.id], days: 5, tags: ["trip"] });

  // Faro is as permanent as Porto, but only Porto waits for the trip to end.
  const states = {
    Rome: ["Expires in 5 days"],
    Pisa: ["Former version", "Expires in 5 days"],
    Porto: ["Former version", "Returns in 5 days"],
    Faro: ["Former version"],
  };
  const statesOf = (city) => page.locator("main li", { hasText: city }).locator(".state").allInnerTexts();
  await go(name, name);
  await see(page, "Faro");
  for (const [city, wanted] of Object.entries(states)) assert.deepEqual(await statesOf(city), wanted, city);
  await check(page, "lifetimes");
  await go(`${name}?q=Ana`, name);
  await page.locator(".hits").getByText("Rome").waitFor();
  assert.deepEqual(await page.locator(".hits .state").allInnerTexts(), states.Rome);
  await api("PUT", `${path}/docs/guide`, { content: "Porto has six bridges." }); // the only hit, and no fact
  await go(`${name}?q=Porto`, name);
  await page.locator(".successor").getByRole("link", { name: "Ana is in Rome." }).waitFor();
  await api("DELETE", `${path}/docs?id=guide`);
  await go(`${name}?where=${encodeURIComponent('[["tags","ne","trip"]]')}`, name);
  await see(page, "Porto");
  assert.deepEqual(await statesOf("Porto"), states.Porto, "the filter hides the trip");

  await go(`${name}/${porto.id}`, "Ana lives in Porto.");
  await button("Edit title and metadata").click();
  await page.getByLabel("Metadata, as JSON").fill('{"sure": true}');
  await button("Save").click();
  await button("Edit title and metadata").waitFor();
  assert.match(await page.locator("dl.facts").innerText(), /Former version of\s+Ana is in Rome.\s+Returns\s+in 5 days/);
  await save("Ana lives in Oporto.");
  await answer("This former version becomes current at once", "Cancel");
  await page.getByLabel("Text of snippet 1").fill("Ana lives in Porto.");
  await button("Cancel").click();
  await button("Delete snippet 1").click();
  await answer("Forget this fact?", "Cancel"); // a fact has no use without its text
  assert.deepEqual((await recall()).map((fact) => fact.id), [rome.id]);

  await go(`${name}/${rome.id}`, "Ana is in Rome.");
  const details = await page.locator("dl.facts").innerText();
  assert.match(details, /Expires\s+in 5 days.*\s+Then current again\s+.*Porto.\s+Id/);
  await button("Forget").click();
  await answer("“Ana lives in Porto.” becomes current at once.", "Cancel");
  await button("Delete snippet 1").click();
  await answer("“Ana lives in Porto.” becomes current at once.", "Cancel");
  await save("Ana is in Roma.");
  await user.saved();
  const facts = (await recall()).map((fact) => [fact.text, fact.expires_at]);
  assert.deepEqual(facts, [["Ana is in Roma.", rome.expires_at]]);

  const lease = await remember("Ana has a lease.", { id: "lease", days: 400 });
  await go(`${name}/${lease.id}`, "lease");
  assert.match(await page.locator("dl.facts").innerText(), /Expires\s+on \w+ \d+, \d{4}, \d+:/);
  await button("Forget").click();
  await answer("Ana has a lease.", "Cancel");
}

async function exactValues(user) {
  const { page, api, go, button } = user;
  const name = `${user.prefix}-exact`;
  const path = `/v1/collections/${name}/docs/order`;
  const stored = () => request(user.token, "GET", `${path}?consistency=linearizable`);
  const metadata = '{"constructor":"Ana","gift":null,"ids":[9007199254740993]}';
  await api("PUT", path, `{"content": "one\\r\\ntwo", "metadata": ${metadata}}`);
  await go(`${name}/order`, "order");
  await see(page, "9007199254740993");
  await button("Edit title and metadata").click();
  const field = page.getByLabel("Metadata, as JSON");
  const text = await field.inputValue();
  await field.fill(text.replace('"Ana"', '{"name": null}'));
  await button("Save").click();
  await see(page, "can't store null in “name”");
  await field.fill(text.replace('"constructor": "Ana",', "").replace("]", ", 9007199254740995]"));
  await button("Save").click();
  await button("Edit title and metadata").waitFor();
  assert.match(await stored(), /"metadata":\{"gift":null,"ids":\[9007199254740993,9007199254740995\]\}/);
  await user.save("one\nthree");
  await user.saved();
  assert.equal(JSON.parse(await stored()).snippets[0].content, "one\r\nthree");

  await api("PUT", path, `{"content": "one\\r\\ntwo\\nthree"}`);
  await page.reload();
  await user.save("one\ntwo\nfour");
  await user.saved();
  assert.equal(JSON.parse(await stored()).snippets[0].content, "one\r\ntwo\nfour");
}

/** A second writer changes the snippets during an edit. Nothing is stored until the user has chosen a place. */
async function secondWriter(user) {
  const { page, go, button } = user;
  const name = `${user.prefix}-shared`;
  const path = `/v1/collections/${name}/docs/chat`;
  const other = (content) => asRoot("PUT", path, { owner: ana, content });
  const stored = async () => (await asRoot("GET", path)).snippets.map((s) => s.content);
  const present = () => page.locator("section.snippet p").allInnerTexts();
  async function edit(before, number, meanwhile) {
    await other(before);
    await go(`${name}/chat?snippet=${number - 1}`, "chat");
    await button(`Edit snippet ${number}`).click();
    await page.getByLabel(`Text of snippet ${number}`).fill("<b>mine</b>");
    await other(meanwhile);
    await button("Save").click();
  }
  await asRoot("PUT", `/v1/collections/${name}`, { embedder: "" });
  const many = Array(101).fill("ok");
  for (const [before, number, meanwhile, choice, after] of [
    [["ok", "Book?", "ok"], 3, ["ok", "Book?", "no"], 3, ["ok", "Book?", "<b>mine</b>"]],
    [["ok", "Book?", "ok"], 3, ["ok", "ok"], 2, ["ok", "<b>mine</b>"]],
    [["ok", "ok"], 1, ["ok"], "end", ["ok", "<b>mine</b>"]],
    [["Alpha", "Beta", "Gamma"], 1, ["Beta", "Gamma", "Delta"], "end", ["Beta", "Gamma", "Delta", "<b>mine</b>"]],
    [["Alpha"], 1, ["Alfa", "Beta"], 1, ["<b>mine</b>", "Beta"]],
    // The page has shown only the first 100, which look the same after the deletion of one.
    [many, 100, many.slice(1), 99, many.slice(1).with(98, "<b>mine</b>")],
  ]) {
    await edit(before, number, meanwhile);
    await see(page, "Choose its place.");
    assert.deepEqual(await present(), meanwhile);
    assert.equal(await page.getByLabel("Your text").inputValue(), "<b>mine</b>");
    assert.deepEqual(await stored(), meanwhile);
    await button(choice === "end" ? "Add at the end" : `Replace with mine: snippet ${choice}`).click();
    await see(page, "Saved");
    await page.getByLabel("Your text").waitFor({ state: "detached" });
    assert.deepEqual(await stored(), after);
  }

  // A choice is for the version on the page.
  await edit(["Alpha", "Beta"], 2, ["Beta", "Gamma"]);
  await see(page, "Choose its place.");
  await check(page, "a conflict");
  await page.getByLabel("Your text").press("Control+Enter"); // chooses nothing
  await other(["Gamma"]);
  await button("Replace with mine: snippet 1").click();
  await see(page, "The document has changed again.");
  assert.deepEqual([await stored(), await present()], [["Gamma"], ["Gamma"]]);

  // A snippet that is added at the end moves none.
  await edit(["ok", "ok"], 2, ["ok", "ok", "Bye"]);
  await page.locator("[aria-label='Edit snippet 2']:focus").waitFor();
  assert.deepEqual(await stored(), ["ok", "<b>mine</b>", "Bye"]);

  // A deletion doesn't take an equal text for the snippet that the user has chosen.
  await other(["ok", "Book?", "ok"]);
  await go(`${name}/chat`, "chat");
  await button("Delete snippet 1").click();
  await other(["ok", "Book?"]);
  await user.answer("Delete this snippet?", "Delete");
  await see(page, "Somebody changed the document just now");
  assert.deepEqual(await stored(), ["ok", "Book?"]);
}

/** The page shows only the beginning of a long document, which must not get in the way of an edit. */
async function longDocument({ page, go, button, saved, prefix }) {
  const path = `/v1/collections/${prefix}-long/docs/book`;
  await asRoot("PUT", `/v1/collections/${prefix}-long`, { embedder: "" });
  await asRoot("PUT", path, { owner: ana, content: Array.from({ length: 101 }, (_, n) => `Part ${n}`) });
  await go(`${prefix}-long/book`, "book");
  await button("Edit snippet 1").click();
  await page.getByLabel("Text of snippet 1").fill("Preface");
  await asRoot("PATCH", path, { title: "Theirs" });
  await button("Save").click();
  await saved();
  assert.equal((await asRoot("GET", `${path}/snippets/0`)).content, "Preface");

  await button("Add a snippet").click();
  await page.getByLabel("Text of the new snippet").fill("The end");
  await button("Save").click();
  await page.getByRole("region", { name: "Snippet 102" }).getByText("The end").waitFor();
}

/** An edit of title and metadata sends only the fields that the user has touched. */
async function touchedFields({ page, go, button, prefix }) {
  const path = `/v1/collections/${prefix}-shared/docs/plan`;
  const metadata = { status: "draft", review: { by: "ana", round: 1 } };
  const approved = { metadata: { status: "approved", review: { by: "ben" } } };
  const review = { by: "ben", round: 1 };
  for (const [title, changes, meanwhile, choice, after] of [
    ["Mine", {}, approved, "", ["Mine", { status: "approved", review }]],
    ["Plan", { status: "done" }, { title: "Theirs" }, "", ["Theirs", { ...metadata, status: "done" }]],
    ["Plan", { review: { by: "ana" } }, approved, "", ["Plan", { status: "approved", review: { by: "ben" } }]],
    ["Mine", { status: "done" }, approved, "Keep theirs", ["Mine", { status: "approved", review }]],
    ["Mine", { status: undefined }, approved, "Replace them with mine", ["Mine", { review }]],
  ]) {
    await asRoot("PUT", path, { owner: ana, title: "Plan", content: "x", metadata });
    await go(`${prefix}-shared/plan`, "Plan");
    await button("Edit title and metadata").click();
    await page.getByLabel("Title", { exact: true }).fill(title);
    await page.getByLabel("Metadata, as JSON").fill(JSON.stringify({ ...metadata, ...changes }));
    await asRoot("PATCH", path, meanwhile);
    await button("Save").click();
    if (choice) {
      assert.equal(await page.locator(".theirs .text").innerText(), 'metadata.status: "approved"');
      await button(choice).click();
    }
    await shown(page, after[0]);
    const stored = await asRoot("GET", path);
    assert.deepEqual([stored.title, stored.metadata], after);
  }
}

const lose = async (route) => (await route.fetch()) && route.abort();
const drop = (route) => route.abort();
const signInPage = (route) => route.fulfill({ contentType: "text/html", body: "<h1>Sign in</h1>" });

/** A write is stored once, and with the user's last text, whatever has become of its first request. */
async function lostResponses({ page, go, button, prefix }) {
  const path = `/v1/collections/${prefix}-shared/docs/lost`;
  const loseInProxy = async (route) => (await route.fetch()) && route.fulfill({ status: 502, body: "Bad Gateway" });
  const refuseInProxy = (route) => route.fulfill({ status: 404, body: "Not Found" });
  const refuse = (route) =>
    route.fulfill({ status: 503, json: { code: "no_leader", detail: "no leader is known", outcome: "not_applied" } });
  const faults = [];
  await page.route("**/docs/lost{,/**}*", (route) =>
    route.request().method() !== "GET" && faults.length > 0 ? faults.shift()(route) : route.continue(),
  );
  await asRoot("PUT", path, { owner: ana, content: "One" });
  await go(`${prefix}-shared/lost`, "lost");
  for (const [start, failures, first, last, stored] of [
    ["Add a snippet", [lose, refuseInProxy], "Tow", "Two", ["", "One", "Two"]],
    ["Add a snippet", [loseInProxy, refuse], "Three", "Three", ["", "One", "Two", "Three"]],
    ["Add a snippet", [drop], "Fuor", "Four", ["", "One", "Two", "Three", "Four"]],
    ["Edit snippet 1", [drop, signInPage], "Nil", "Nil", ["", "Nil", "Two", "Three", "Four"]],
    ["Edit snippet 1", [lose], "Nul", "One", ["", "One", "Two", "Three", "Four"]],
    ["Edit title and metadata", [lose], "Tilte", "Title", ["Title", "One", "Two", "Three", "Four"]],
  ]) {
    const field = page.locator("form.edit :is(input, textarea)").first();
    await button(start).click();
    await field.fill(first);
    for (const failure of failures) {
      faults.push(failure);
      await button("Save").click();
      await see(page, failure === refuse ? "No leader is known. It may have been saved" : "It may have been saved");
    }
    await field.fill(last);
    await button("Save").click();
    await field.waitFor({ state: "detached" });
    const { title, snippets } = await asRoot("GET", path);
    assert.deepEqual([title, ...snippets.map((s) => s.content)], stored);
  }
  await page.unrouteAll();
}

/** While a write's outcome is unknown, the page offers no choice that its repetition would contradict. */
async function lostChoices({ page, go, button, answer, prefix }) {
  const path = `/v1/collections/${prefix}-shared/docs/choice`;
  const texts = async () => (await asRoot("GET", path)).snippets.map((s) => s.content);
  const status = async () => (await asRoot("GET", path)).metadata.status;
  const form = page.locator("form.edit");
  let fault, readFault;
  await page.route("**/docs/choice{,/**}*", (route) => {
    const handle = route.request().method() === "GET" ? readFault : fault;
    return handle ? handle(route) : route.continue();
  });
  async function fail(choice, how) {
    fault = how;
    await button(choice).click();
    await page.evaluate(() => new Promise(requestAnimationFrame)); // the next frame removes an earlier problem
    await form.locator(".problem").waitFor();
    fault = undefined;
    assert.deepEqual(await form.getByRole("button").allInnerTexts(), ["Save", "Cancel"], `after ${choice}`);
    assert.equal(await page.getByText("Replace with mine").count(), 0);
  }
  async function finish(choice) {
    await button(choice).click();
    await form.waitFor({ state: "detached" });
  }
  async function begin(start, changes, meanwhile) {
    await asRoot("PUT", path, { owner: ana, title: "Plan", content: ["One"], metadata: { status: "draft" } });
    await go(`${prefix}-shared/choice`, "Plan");
    await button(start).click();
    for (const [label, text] of Object.entries(changes)) await page.getByLabel(label, { exact: true }).fill(text);
    if (!meanwhile) return;
    await meanwhile();
    await button("Save").click();
    await page.locator(".theirs").waitFor();
  }
  const beginClash = () =>
    begin("Edit title and metadata", { Title: "Mine", "Metadata, as JSON": '{"status": "done"}' }, () =>
      asRoot("PATCH", path, { metadata: { status: "approved" } }),
    );

  for (const how of [drop, lose]) {
    await beginClash();
    await fail("Replace them with mine", how);
    await finish("Save");
    assert.equal(await status(), "done");
  }

  // The choice was for one request. If that is refused, or the user types more in the field, the page asks again.
  for (const [how, meanwhile] of [
    [drop, () => asRoot("PATCH", path, { metadata: { round: 2 } })],
    [lose, () => page.getByLabel("Metadata, as JSON").fill('{"status": "late"}')],
  ]) {
    await beginClash();
    await fail("Keep theirs", how);
    await meanwhile();
    await button("Save").click();
    await finish("Keep theirs");
    assert.equal(await status(), "approved");
  }

  // The repetition succeeds, but the page can't read its result, or reads an older version.
  for (const isStale of [false, true]) {
    await begin("Edit snippet 1", { "Text of snippet 1": "Mien" }, () =>
      asRoot("PATCH", `${path}/snippets/0`, { content: "Theirs" }),
    );
    const old = await page.request.get(`${url}${path}/snippets`, { headers: { Authorization: `Bearer ${rootToken}` } });
    await fail("Add at the end", lose);
    await page.getByLabel("Your text").fill("Mine");
    readFault = isStale ? (route) => route.fulfill({ response: old }) : drop;
    await fail("Save");
    readFault = undefined;
    await finish("Save");
    assert.deepEqual(await texts(), ["Theirs", "Mine"]);
  }

  // A user who turns to another edit sees what has become of the first, and so doesn't type it again.
  await begin("Add a snippet", { "Text of the new snippet": "Two" });
  await fail("Save", lose);
  await button("Edit snippet 1").click();
  await answer("It may have been saved", "Discard");
  await page.getByRole("region", { name: "Snippet 2" }).getByText("Two").waitFor();
  await page.unrouteAll();
}

/** A deletion whose response is lost never takes the snippet that has moved into the place. */
async function lostDeletion({ page, go, button, answer, prefix }) {
  const path = `/v1/collections/${prefix}-shared/docs/twins`;
  await asRoot("PUT", path, { owner: ana, content: ["ok", "ok", "ok"] });
  await go(`${prefix}-shared/twins`, "twins");
  await page.route("**/docs/twins/**", (route) => (route.request().method() === "GET" ? drop : lose)(route));
  await button("Delete snippet 1").click();
  await answer("Delete this snippet?", "Delete");
  await see(page, "It may have been deleted");
  await page.unrouteAll();
  await button("Delete snippet 1").click();
  await answer("Delete this snippet?", "Delete");
  await see(page, "Somebody changed the document just now");
  assert.equal((await asRoot("GET", path)).snippets.length, 2);
}

/** A proxy's sign-in page confirms no deletion. */
async function deletionsBehindAProxy({ page, api, go, button, answer, prefix }) {
  const name = `${prefix}-proxied`;
  await api("PUT", `/v1/collections/${name}/docs/note`, { content: "A note." });
  await api("POST", `/v1/collections/${name}/remember`, { id: "fact", text: "A fact." });
  await page.route(`**/${name}/**`, (route) =>
    route.request().headers()["idempotency-key"] ? signInPage(route) : route.continue(),
  );
  for (const [id, start, verb] of [
    ["note", "Delete snippet 1", "Delete"],
    ["note", "Delete", "Delete"],
    ["fact", "Forget", "Forget"],
  ]) {
    await go(`${name}/${id}`, id);
    await button(start).click();
    await answer(`${verb} this`, verb);
    await see(page, "Is there a proxy that wants you to sign in?");
  }
  await page.unrouteAll();
}

async function forgetting({ page, api, go, button, answer, prefix }) {
  const name = `${prefix}-jobs`;
  const path = `/v1/collections/${name}`;
  const remember = (text, old) => api("POST", `${path}/remember`, { text, owner: ana, replaces: old && [old.id] });
  const stored = async () => (await api("GET", `${path}/docs`)).items.map(({ id }) => id).sort();
  await asRoot("PUT", path, { ids: "per_owner", embedder: "" });
  const baker = await remember("Ana is a baker.");
  const pilot = await remember("Ana is a pilot.", baker);
  const nurse = await remember("Ana is a nurse.", pilot);
  await go(`${name}/${nurse.id}`, "Ana is a nurse.");
  await button("Forget").click();
  await page.getByRole("dialog").getByText("Ana is a nurse.").waitFor();
  const teacher = await remember("Ana is a teacher.", nurse);
  await answer("Its former version “Ana is a pilot.” is deleted too", "Forget");
  await see(page, "Somebody changed the document just now");
  await button("Forget").click();
  await answer("No other version is deleted", "Forget");
  await shown(page, name);
  assert.deepEqual(await stored(), [baker.id, pilot.id, teacher.id].sort());
  const search = `${name}?${new URLSearchParams({ q: "teacher", where: '[["owner","eq","user/ana"]]' })}`;
  await go(search, name);
  await page.getByRole("link", { name: "Ana is a teacher." }).click();
  await button("Forget").click();
  await answer("Its former version “Ana is a baker.” is deleted too", "Forget");
  await shown(page, name);
  assert.deepEqual(await stored(), []);
  assert.equal(new URL(page.url()).hash, `#/${search}`);

  // The note is two versions back, and the response to Forget is lost.
  await api("PUT", `${path}/docs/note`, { owner: ana, content: "Ana is a student." });
  const judge = await remember("Ana is a judge.", await remember("Ana is a clerk.", { id: "note" }));
  await go(`${name}/${judge.id}`, "Ana is a judge.");
  await page.route("**/forget", async (route) => {
    if (route.request().postDataJSON().dry_run) return route.continue();
    await route.fetch();
    return route.abort();
  });
  await button("Forget").click();
  await answer("“Ana is a student.” becomes current at once.", "Forget");
  await see(page, "It may have been forgotten");
  await page.unroute("**/forget");
  assert.deepEqual(await stored(), ["note"]);
}

/** If a change would do something else than its question has said, the page asks again. */
async function changedEffects({ page, api, go, button, answer, prefix }) {
  const name = `${prefix}-effects`;
  const path = `/v1/collections/${name}`;
  const remember = (text, more) => api("POST", `${path}/remember`, { text, ...more });
  const stored = async () => (await api("GET", `${path}/docs`)).items.map(({ id }) => id).sort();
  const dialog = page.getByRole("dialog");
  async function confirmAfter(warning, change, choice) {
    await dialog.getByText(warning).waitFor();
    await change();
    await dialog.getByRole("button", { name: choice }).click();
    await dialog.getByText("The effects have changed").waitFor();
    await dialog.locator(":focus", { hasText: "Cancel" }).waitFor();
  }
  await asRoot("PUT", path, { dimension: 3, embedder: "" });
  await remember("Ana lives in Porto.", { id: "home" });
  await remember("Ana is in Rome.", { id: "trip", replaces: ["home"], days: 5 });
  await go(`${name}/trip`, "trip");
  await button("Forget").click();
  // A fact that expires before the trip ends no longer waits for it.
  const expire = () => api("PATCH", `${path}/docs/home`, { expires_at: new Date(Date.now() + 86_400_000) });
  await confirmAfter("“Ana lives in Porto.” becomes current at once.", expire, "Forget");
  await dialog.getByRole("button", { name: "Forget" }).dispatchEvent("click", { detail: 2 }); // ends a double click
  await answer("Its former version “Ana lives in Porto.” is deleted too.", "Cancel");
  assert.deepEqual(await stored(), ["home", "trip"]);

  // The same change arrives after the page has read the effects for the last time.
  await api("PATCH", `${path}/docs/home`, { expires_at: null });
  await page.route("**/forget", async (route) => {
    if (!route.request().postDataJSON().dry_run) await expire();
    await route.continue();
  });
  await button("Forget").click();
  await answer("“Ana lives in Porto.” becomes current at once.", "Forget");
  await see(page, "Somebody changed the document just now");
  await page.unroute("**/forget");
  assert.deepEqual(await stored(), ["home", "trip"]);

  await button("Forget").click();
  await confirmAfter("is deleted too.", () => api("PATCH", `${path}/docs/home`, { expires_at: null }), "Forget");
  await answer("“Ana lives in Porto.” becomes current at once.", "Forget");
  await shown(page, name);
  assert.deepEqual(await stored(), ["home"]);

  // An added snippet needs no revision, so only the second question protects the fact that has become a former version.
  await go(`${name}/home`, "home");
  await button("Add a snippet").click();
  await page.getByLabel("Text of the new snippet").fill("She likes it.");
  await button("Save").click();
  const move = () => remember("Ana lives in Faro.", { replaces: ["home"] });
  await confirmAfter("The new snippet has no vector", move, "Save anyway");
  await answer("This former version becomes current at once", "Cancel");
  assert.equal((await api("GET", `${path}/docs/home`)).snippet_count, 1);
  await page.getByLabel("Text of the new snippet").fill("");
}

/** An owner's token gets the settings with a PUT, which must not create what the user only looks for. */
async function missingCollection({ page, go, prefix }) {
  await go(`${prefix}-typo`, `${prefix}-typo`);
  await see(page, "There is no collection");
  await page.waitForLoadState("networkidle");
  const { items } = await asRoot("GET", "/v1/collections?consistency=linearizable");
  assert.ok(!items.some((one) => one.name === `${prefix}-typo`));
}

const scenarios = [
  points, ownVectors, embeddersVectors, lifetimes, exactValues, secondWriter, longDocument, touchedFields,
  lostResponses, lostChoices, lostDeletion, deletionsBehindAProxy, forgetting, changedEffects, missingCollection,
];
for (const [token, prefix] of [
  [rootToken, "root"],
  [await anasToken("write"), "ana"],
]) {
  const user = await signIn(token, prefix);
  for (const scenario of scenarios) await scenario(user);
  await user.page.context().close();
}

assert.deepEqual(complaints, []);
await browser.close();
