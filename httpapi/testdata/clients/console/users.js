// Users with tokens, for the programs whose arguments are CHROMIUM URL ROOT-TOKEN.
import assert from "node:assert/strict";
import { launch } from "./browser.js";
import { open, shown } from "./pages.js";

export const [executablePath, url, rootToken] = process.argv.slice(2);
export const browser = await launch(executablePath);

/** Returns the response's text. A body that is a string is sent as it is, so that its numbers aren't rounded. */
export async function request(token, method, path, body) {
  const response = await fetch(url + path, {
    method,
    headers: { "Content-Type": "application/json", Authorization: `Bearer ${token}` },
    body: typeof body === "string" ? body : body && JSON.stringify(body),
  });
  const text = await response.text();
  assert.ok(response.ok, `${method} ${path}: ${text}`);
  return text;
}

export const asRoot = async (...args) => JSON.parse(await request(rootToken, ...args));

export const ana = { type: "user", id: "ana" };
export const anasToken = async (role) => (await asRoot("POST", "/v1/tokens", { role, owner: ana })).token;

/** Signs in, and returns what a scenario needs. The names of the user's collections begin with `prefix`. */
export async function signIn(token, prefix, options) {
  const page = await open(browser, url, options);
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
