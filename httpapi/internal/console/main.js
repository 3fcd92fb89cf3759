// The frame of the console: which page is shown, what is around it, and the keys that work everywhere.

import { access, isPresent, loadRights, mayWrite, session } from "./api.js";
import { collectionPage } from "./collection.js";
import * as dialogs from "./dialog.js";
import { documentPage } from "./document.js";
import { draw, h } from "./draw.js";
import { dropped } from "./files.js";
import { homePage } from "./home.js";
import { importing } from "./import.js";
import { pollMs, watch } from "./live.js";
import { login } from "./login.js";
import { lost, state } from "./nodes.js";
import { storedName } from "./points.js";
import { outage } from "./reads.js";

/** @typedef {import("./draw.js").Child} Child */
/**
 * A page. `trail` names its place in the header, `search` goes to its search field, and `moved` gets the new
 * parameters of its address. `unsaved` returns what the user has written and not yet saved.
 * @typedef {{
 *   title: string, trail: Child[], view: () => Child, search?: () => void, close?: () => void,
 *   moved?: (params: URLSearchParams) => void, unsaved?: () => string | undefined,
 * }} Page
 */
/**
 * What pages need of the frame: to be drawn again, to tell the user something, and to open the import.
 * @typedef {{ redraw: () => void, say: (text: string) => void, add: () => void }} Tools
 */

/** Milliseconds that a message stays. */
const messageTime = 6000;

/** Milliseconds that a drawing waits for a frame. A hidden tab gets no frames, and a headless browser may get few. */
const frameWait = 250;

let planned = false;

/** Draws everything anew, soon. */
function redraw() {
  if (planned) return;
  planned = true;
  const request = requestAnimationFrame(drawNow);
  const timer = setTimeout(drawNow, frameWait);
  function drawNow() {
    cancelAnimationFrame(request);
    clearTimeout(timer);
    planned = false;
    clearFormerAddress();
    draw(document.body, frame());
  }
}

let message = "";
/** @type {ReturnType<typeof setTimeout> | undefined} */
let messageTimer;

/** @param {string} text */
function say(text) {
  message = text;
  clearTimeout(messageTimer);
  messageTimer = setTimeout(() => say(""), messageTime);
  if (!text) clearTimeout(messageTimer);
  redraw();
}

/** @type {ReturnType<typeof importing> | undefined} */
let open;

/** Opens the window that imports files. @param {import("./files.js").Dropped[]} [files] */
function add(files = []) {
  if (!mayWrite()) return say("Your token may only read.");
  if (open) return void open.add(files);
  const close = () => {
    open = undefined;
    refresh();
  };
  open = importing(place.path[0] ?? "", files, { ...tools, close });
  redraw();
}

/** @type {Tools} */
const tools = { redraw, say, add: () => add() };

/** @type {{ path: string[], params: URLSearchParams, hash: string }} */
let place = { path: [], params: new URLSearchParams(), hash: "" };
/** @type {Page | undefined} */
let page;

const isDirty = () => page?.unsaved?.() !== undefined;
const mayLeave = async () =>
  !isDirty() || dialogs.confirm("Leave without saving?", "What you changed would be lost.", "Leave");

/**
 * An address may hold a user's search, and a page can't delete the browser's history. So the state of each entry names
 * the session that has shown it, and the entries of former sessions lead to the start page. An entry without a state is
 * a link that nobody has seen yet, which is followed after the sign-in.
 */
function clearFormerAddress() {
  if (history.state !== null && !isPresent(history.state)) history.replaceState(null, "", "#/");
}

/** Shows the page of the address. @param {boolean} [anew] even if it is shown already */
async function route(anew = false) {
  clearFormerAddress();
  if (access.needed) return redraw();
  history.replaceState(session, "");
  const { hash } = location;
  if (page && isDirty() && hash !== place.hash) {
    const next = hash;
    history.replaceState(session, "", place.hash || "#/");
    if (!(await mayLeave())) return;
    history.pushState(session, "", next);
    page.unsaved = undefined;
    return route();
  }
  const [path = "", query] = hash.replace(/^#\/?/, "").split("?");
  const parts = path.split("/").filter(Boolean).map(decode);
  const next = {
    path: parts.map((part, i) => (i === 0 ? storedName(part) : part)),
    params: new URLSearchParams(query),
    hash,
  };
  const same = next.path.join("/") === place.path.join("/");
  place = next;
  if (page?.moved && same && !anew) return page.moved(next.params);
  page?.close?.();
  const [name, id] = next.path;
  if (name === undefined) page = homePage(tools);
  else if (id === undefined) page = collectionPage(name, next.params, tools);
  else page = documentPage(name, id, next.params, tools);
  if (!same) {
    scrollTo(0, 0);
    document.getElementById("main")?.focus({ preventScroll: true });
  }
  redraw();
}

/** @param {string} part */
function decode(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

const isSignedOut = () => access.needed || access.refusal !== "";

/** @returns {Child[]} */
function frame() {
  // Without a valid token, nothing of the last one's page is shown.
  const shown = isSignedOut() ? undefined : page;
  document.title = shown?.title ? `${shown.title} · snipdb` : "snipdb";
  return [
    h("a.skip", { href: "#main", onclick: skip }, "Skip to the content"),
    h(
      "header",
      { class: shown?.trail.length ? "deep" : "" },
      h(
        "a.brand",
        { href: "#/", "aria-label": "snipdb, start page" },
        h("img", { src: document.querySelector("link[rel=icon]")?.getAttribute("href"), alt: "" }),
        h("span", null, "snipdb"),
      ),
      h(
        "nav",
        { "aria-label": "Place" },
        (shown?.trail ?? []).map((part, i) => h("span", { key: String(i) }, part)),
      ),
      health(),
      access.token !== "" &&
        access.rights &&
        h("button.plain", { type: "button", onclick: () => restart("") }, "Sign out"),
    ),
    h(
      "main",
      { id: "main", tabindex: -1 },
      isSignedOut()
        ? login(restart, page?.unsaved?.())
        : [lost() || localData(), h("div", { key: place.path.join("/") }, page?.view())],
    ),
    shown && [h("p.message", { role: "status", class: message ? "on" : "" }, message), open?.view(), dialogs.asked()],
    helping && help(),
  ];
}

/** Says that the page may lack writes. */
const localData = () =>
  outage.active &&
  h(
    "aside.banner",
    { role: "status" },
    "No leader can confirm what you see. This is local data, which may lack the newest writes.",
  );

/** The cluster's health, in the header of every page. */
function health() {
  if (isSignedOut()) return false;
  const now = state();
  return h(
    "a.health",
    { href: "#/", class: now.level },
    h("span.dot", { "aria-hidden": "true" }),
    h("span", null, now.short),
  );
}

/** @param {MouseEvent} event */
function skip(event) {
  event.preventDefault();
  document.getElementById("main")?.focus();
}

/** Loads the console anew with another token, so that nothing is left of what it knew. @param {string} token */
async function restart(token) {
  if (!access.needed && !(await mayLeave())) return;
  if (page) page.unsaved = undefined;
  access.token = token;
  clearFormerAddress();
  location.reload();
}

/** Reads the page again, unless somebody is writing there. */
function refresh() {
  if (isDirty()) redraw();
  else void route(true);
}

let helping = false;

function help() {
  const close = () => {
    helping = false;
    redraw();
  };
  const keys = [
    ["/", "Search, or find a collection"],
    ["↓", "From the search to the hits, and on to the next"],
    ["↑", "To the hit before"],
    ["Ctrl Enter", "Save what you edit"],
    ["Esc", "Cancel, close"],
    ["?", "These keys"],
  ];
  return dialogs.dialog(
    "keys",
    close,
    h("h2", { id: "keys-title" }, "Keys"),
    h(
      "dl.keys",
      null,
      keys.map(([key, what]) => h("div", null, h("dt", null, h("kbd", null, key)), h("dd", null, what))),
    ),
    h("div.actions", null, h("button", { type: "button", autofocus: true, onclick: close }, "Close")),
  );
}

/** @param {KeyboardEvent} event */
function onKey(event) {
  const target = /** @type {HTMLElement} */ (event.target);
  if (event.ctrlKey || event.metaKey || event.altKey || target.closest("input, textarea, select, dialog"))
    return;
  if (event.key === "/") page?.search?.();
  else if (event.key === "?") {
    helping = true;
    redraw();
  } else if (target.matches("a.hit") && (event.key === "ArrowDown" || event.key === "ArrowUp")) {
    const all = /** @type {HTMLElement[]} */ ([...document.querySelectorAll("a.hit")]);
    const next = all.indexOf(target) + (event.key === "ArrowDown" ? 1 : -1);
    if (next < 0) page?.search?.();
    else all[next]?.focus();
  } else return;
  event.preventDefault();
}

/** @param {DragEvent} event */
function onDrag(event) {
  if (!event.dataTransfer?.types.includes("Files")) return;
  event.preventDefault();
  document.body.classList.toggle("dragging", event.type === "dragover");
  if (event.type === "drop" && !access.needed) void dropped(event.dataTransfer).then(add);
}

outage.changed = () => (outage.active ? redraw() : refresh());
addEventListener("hashchange", () => route());
// The browser may keep a page that the user has left, with all that it shows, and bring it back in a later session.
addEventListener("pageshow", (event) => {
  if (!event.persisted) return;
  document.body.hidden = true;
  if (page) page.unsaved = undefined;
  location.reload();
});
addEventListener("keydown", onKey);
addEventListener("beforeunload", (event) => isDirty() && event.preventDefault());
for (const type of /** @type {const} */ (["dragover", "dragleave", "drop"])) addEventListener(type, onDrag);
dialogs.connect(redraw);
redraw();
// During an outage, a node can't tell a wrong token from a new one. The user isn't signed in until it has decided.
for (await loadRights(); access.refusal && !access.needed; await loadRights()) {
  redraw();
  await new Promise((resume) => setTimeout(resume, pollMs));
}
watch(redraw);
void route();
