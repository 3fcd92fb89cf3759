// Loads the console through a round-robin balancer, until each of two releases has served the page.
//
//   node balancer.js CHROMIUM URL
import assert from "node:assert/strict";
import { launch } from "./browser.js";
import { complaints, open, see } from "./pages.js";

const [executablePath, url] = process.argv.slice(2);
const browser = await launch(executablePath);
const page = await open(browser, url);
const releases = new Set();
for (let loads = 0; loads < 40 && releases.size < 2; loads++) {
  if (loads % 2 === 1) await fetch(`${url}/livez`); // shifts the turns, in case each load takes an even number
  await page.reload();
  assert.deepEqual(complaints, []);
  await see(page, "There are no collections yet");
  releases.add(await page.locator("a.skip").textContent());
  assert.ok(await page.locator(".brand img").evaluate((icon) => icon.decode().then(() => icon.naturalWidth > 0)));
  assert.equal(await page.locator(".health").evaluate((link) => getComputedStyle(link).display), "flex");
}
assert.deepEqual([...releases].sort(), ["Skip to the content", "Skip to the other release"]);
assert.deepEqual(complaints, []);
await browser.close();
