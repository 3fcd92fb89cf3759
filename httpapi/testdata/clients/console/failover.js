// Uses the console of one of three nodes while the leader is killed, and then while the third node is frozen.
//
//   node failover.js CHROMIUM URL LEADER-ID LEADER-PID THIRD-PID
import assert from "node:assert/strict";
import { launch } from "./browser.js";
import { check, complaints, open, see, shown } from "./pages.js";

const [executablePath, url, leader, leaderPID, thirdPID] = process.argv.slice(2);
const browser = await launch(executablePath);
const path = `${url}/v1/collections/notes/docs/log`;
const stored = async () => (await (await fetch(path)).json()).snippets.map((s) => s.content);

const home = await open(browser, url);
await see(home, "All 3 nodes are healthy");
const { nodes } = await (await fetch(`${url}/v1/cluster/status`)).json();
const leadersHome = await open(browser, nodes.find(({ id }) => id === leader).http);
await see(leadersHome, "All 3 nodes are healthy");
const page = await open(browser, `${url}/#/notes/log`);
await shown(page, "log");
const field = page.getByLabel("Text of the new snippet");
const problem = page.locator("form.edit .problem");

async function begin(text) {
  await page.getByRole("button", { name: "Add a snippet" }).click();
  await field.fill(text);
}

/** Saves as often as the page reports a failure. A write that was on its way to the lost leader may have one. */
async function save() {
  for (let tries = 0; tries < 10 && (await field.count()) > 0; tries++) {
    await page.getByRole("button", { name: "Save" }).click();
    await page.evaluate(() => new Promise(requestAnimationFrame));
    await problem.or(page.getByRole("button", { name: "Add a snippet" })).waitFor();
  }
}

await begin("During the election.");
process.kill(Number(leaderPID), "SIGKILL");
await save();
assert.deepEqual(await stored(), ["Before.", "During the election."]);
await see(home, `${leader} does not answer`);
await home.getByText(new RegExp(`^(?!${leader} )\\S+ leads, term`)).waitFor();
const row = home.getByRole("row", { name: leader });
assert.match(await row.locator(".role").innerText(), /^No response\s+Details$/);
await row.getByText("Details").click();
await row.locator(".problem").waitFor();
await check(home, "a stopped node");

// The page that the stopped node has served calls no node healthy.
await see(leadersHome, "No connection");
assert.match(await leadersHome.locator("tr.bad").allInnerTexts().then(String), /this node[^]*No response/);
assert.equal(await leadersHome.locator("tr.good").count(), 0);
await leadersHome.context().close();

await begin("Without a majority.");
process.kill(Number(thirdPID), "SIGSTOP");
await see(home, "It refuses writes until a majority");
await home.locator(".banner").getByText(/has no leader.* \S+, \S+ do not answer\.$/).waitFor();
await see(page, "This is local data");
await page.getByRole("button", { name: "Save" }).click();
await problem.getByText(/no leader/i).waitFor();
assert.equal(await field.inputValue(), "Without a majority.");

process.kill(Number(thirdPID), "SIGCONT");
await page.getByText("This is local data").waitFor({ state: "detached" });
await save();
assert.deepEqual(await stored(), ["Before.", "During the election.", "Without a majority."]);

assert.deepEqual(complaints, []);
await browser.close();
