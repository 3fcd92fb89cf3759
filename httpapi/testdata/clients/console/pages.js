// Opens and checks pages of the console.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";

const axe = readFileSync(new URL("node_modules/axe-core/axe.min.js", import.meta.url), "utf8");

/** Everything that a page wrote to the browser's console: mistakes, and what its security policy stopped. */
export const complaints = [];

export async function open(browser, base, options) {
  // Without motion, because the contrast of what is half faded out is too low.
  const context = await browser.newContext({
    viewport: { width: 1280, height: 800 },
    reducedMotion: "reduce",
    ...options,
  });
  const page = await context.newPage();
  page.setDefaultTimeout(60_000);
  page.on("pageerror", (error) => complaints.push(error.stack));
  page.on("console", (message) => {
    // The browser reports every answer that is no success, also expected ones.
    if (message.type() === "error" && !message.text().startsWith("Failed to load resource"))
      complaints.push(message.text());
  });
  page.on("request", (request) => {
    if (new URL(request.url()).origin !== new URL(base).origin)
      complaints.push(`a request to ${request.url()}`);
  });
  await page.goto(base);
  return page;
}

/** Checks contrast, labels, roles and the like, and that nothing is wider than the window. */
export async function check(page, what) {
  await page.evaluate(axe);
  const result = await page.evaluate(() =>
    globalThis.axe.run({ runOnly: ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa"] }),
  );
  const found = result.violations.flatMap((v) =>
    v.nodes.map((n) => `${v.id}: ${n.html}\n${n.failureSummary}`),
  );
  assert.deepEqual(found, [], what);
  assert.equal(
    await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth),
    true,
    `${what} scrolls sideways`,
  );
}

export const see = (page, text) => page.getByText(text).first().waitFor();

/** Waits until the page with this first heading is drawn, and has all that it asked the node for. */
export async function shown(page, name) {
  await page.getByRole("heading", { level: 1, name, exact: true }).waitFor();
  await page.locator("[aria-busy=true]").first().waitFor({ state: "detached" });
}
