// Modal dialogs. The browser keeps the focus inside, and Escape closes it.

import { h } from "./draw.js";

/** @typedef {import("./draw.js").Child} Child */
/** @typedef {{ title: string, text: Child, yes: string, answer: (yes: boolean) => void }} Question */

/** @type {Question | undefined} */
let question;
let questions = 0;
let redraw = () => {};

/** @param {() => void} draw */
export function connect(draw) {
  redraw = draw;
}

/**
 * Asks before something is lost.
 * @param {string} title
 * @param {Child} text
 * @param {string} yes
 * @returns {Promise<boolean>}
 */
export function confirm(title, text, yes) {
  questions++;
  return new Promise((resolve) => {
    question = {
      title,
      text,
      yes,
      answer: (answer) => {
        question = undefined;
        redraw();
        resolve(answer);
      },
    };
    redraw();
  });
}

/** @param {string} name @param {() => void} close @param {Child[]} children */
export function dialog(name, close, ...children) {
  return h(
    "dialog",
    {
      key: name,
      "aria-labelledby": `${name}-title`,
      made: (/** @type {HTMLDialogElement} */ element) => {
        element.showModal();
        element.scrollTop = 0; // the browser has scrolled to the focused button, which is below the text
      },
      gone: (/** @type {HTMLDialogElement} */ element) => element.close(), // gives the focus back
      oncancel: (event) => {
        event.preventDefault();
        close();
      },
      // The browser closes it without asking when Escape is pressed again and again.
      onclose: (event) => {
        const element = /** @type {HTMLDialogElement} */ (event.currentTarget);
        if (!element.isConnected) return;
        element.showModal();
        close();
      },
    },
    children,
  );
}

/** The open question, if there is one. */
export function asked() {
  const now = question;
  if (!now) return false;
  const element = dialog(
    "question",
    () => now.answer(false),
    h("h2", { id: "question-title" }, now.title),
    h("div.text", null, now.text),
    h(
      "div.actions",
      null,
      h("button", { type: "button", autofocus: true, onclick: () => now.answer(false) }, "Cancel"),
      // The second click of a double click was meant for what the page showed before this question.
      h("button.danger", { type: "button", onclick: (event) => event.detail < 2 && now.answer(true) }, now.yes),
    ),
  );
  // A question that follows another at once gets a dialog of its own, so that the focus is on Cancel again.
  return { ...element, key: `question ${questions}` };
}
