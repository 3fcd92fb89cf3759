// Checks that the console offers only the changes that it can make whole, and shows what a fact will do. Each scenario
// runs with an administrator's token, and with an owner's, which can't read a collection's settings.
//
//   node edits.js CHROMIUM URL ROOT-TOKEN
//
// The node has an embedder "a", whose model "a" has 3 dimensions.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { launch } from "./browser.js";
import { check, complaints, open, see, shown } from "./pages.js";

const [executablePath, url, rootToken] = process.argv.slice(2);
const browser = await launch(executablePath);

/** Returns the response's text. A body that is a string is sent as it is, so that its numbers aren't rounded. */
async function request(token, method, path, body) {
  const response = await fetch(url + path, {
    method,
    headers: { "Content-Type": "application/json", Authorization: `Bearer ${token}` },
    body: typeof body === "string" ? body : body && JSON.stringify(body),
  });
  const text = await response.text();
  assert.ok(response.ok, `${method} ${path}: ${text}`);
  return text;
}

const asRoot = async (...args) => JSON.parse(await request(rootToken, ...args));

const ana = { type: "user", id: "ana" };
const anasToken = async (role) => (await asRoot("POST", "/v1/tokens", { role, owner: ana })).token;

/** Signs in, and returns what a scenario needs. The names of the user's collections begin with `prefix`. */
async function signIn(token, prefix) {
  const page = await open(browser, url);
  await page.getByLabel("Token").fill(token);
  await page.keyboard.press("Enter");
  await shown(page, "Collections");
  const button = (name) => page.getByRole("button", { name, exact: true });
  const question = page.locator("dialog[aria-labelledby=question-title]");
  return {
    page,
    token,
    prefix,
    button,
    api: async (...args) => JSON.parse(await request(token, ...args)),
    /** Loads a page anew, so that nothing of the one before can be taken for it. */
    async go(place, heading) {
      await page.goto("about:blank");
      await page.goto(`${url}/#/${place}`);
      await shown(page, heading);
    },
    async save(text) {
      await button("Edit snippet 1").click();
      await page.getByLabel("Text of snippet 1").fill(text);
      await button("Save").click();
    },
    saved: () => page.locator("[aria-label='Edit snippet 1']:focus").waitFor(),
    async answer(warning, choice) {
      await question.getByText(warning).waitFor();
      await question.getByRole("button", { name: choice }).click();
      await question.waitFor({ state: "detached" });
    },
    offers: () => page.locator("article button:not(.plain), section.snippet button").allInnerTexts(),
  };
}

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
  assert.doesNotMatch(hits, /#|\*\*/);
  assert.equal(await page.locator("a.hit").count(), 3);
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
  await see(page, `1 document is in ${name}.`);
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
  await answer("Delete this document?", "Cancel"); // a fact has no use without its text
  assert.deepEqual((await recall()).map((fact) => fact.id), [rome.id]);

  await go(`${name}/${rome.id}`, "Ana is in Rome.");
  const details = await page.locator("dl.facts").innerText();
  assert.match(details, /Expires\s+in 5 days.*\s+Then current again\s+.*Porto.\s+Id/);
  await button("Delete").click();
  await answer("“Ana lives in Porto.” becomes current at once.", "Cancel");
  await button("Delete snippet 1").click();
  await answer("“Ana lives in Porto.” becomes current at once.", "Cancel");
  await save("Ana is in Roma.");
  await answer("it counts as your own document", "Save anyway");
  await user.saved();
  const facts = (await recall()).map((fact) => [fact.text, fact.expires_at]);
  assert.deepEqual(facts, [["Ana is in Roma.", rome.expires_at]]);

  const lease = await remember("Ana has a lease.", { days: 400 });
  await go(`${name}/${lease.id}`, "Ana has a lease.");
  assert.match(await page.locator("dl.facts").innerText(), /Expires\s+on \w+ \d+, \d{4}, \d+:/);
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

/** An owner's token gets the settings with a PUT, which must not create what the user only looks for. */
async function missingCollection({ page, go, prefix }) {
  await go(`${prefix}-typo`, `${prefix}-typo`);
  await see(page, "There is no collection");
  await page.waitForLoadState("networkidle");
  const { items } = await asRoot("GET", "/v1/collections?consistency=linearizable");
  assert.ok(!items.some((one) => one.name === `${prefix}-typo`));
}

for (const [token, prefix] of [
  [rootToken, "root"],
  [await anasToken("write"), "ana"],
]) {
  const user = await signIn(token, prefix);
  for (const scenario of [points, ownVectors, embeddersVectors, lifetimes, exactValues, missingCollection])
    await scenario(user);
  await user.page.context().close();
}

const reader = await signIn(await anasToken("read"), "ana");
await reader.go("ana-own/faq", "faq");
await see(reader.page, "Your token may only read.");
assert.deepEqual(await reader.offers(), []);

assert.deepEqual(complaints, []);
await browser.close();
