// The page that asks for a token.

import { access } from "./api.js";
import { h } from "./draw.js";

/** @param {(token: string) => void} signIn @param {string} [unsaved] what the user was writing when the token ended */
export function login(signIn, unsaved) {
  return h(
    "form.login",
    {
      onsubmit: (event) => {
        event.preventDefault();
        const field = /** @type {HTMLInputElement} */ (document.getElementById("token"));
        signIn(field.value.trim());
      },
    },
    h("h1", null, "This cluster needs a token"),
    access.refusal && h("p.problem", { role: "alert" }, access.refusal),
    unsaved && [
      h("label", { for: "unsaved" }, "This text isn't saved. Copy it before you sign in."),
      h("textarea", { id: "unsaved", value: unsaved, readonly: true, rows: 6 }),
    ],
    h("label", { for: "token" }, "Token"),
    h("input", {
      id: "token",
      type: "password",
      autocomplete: "off",
      spellcheck: "false",
      required: true,
      made: (/** @type {HTMLInputElement} */ field) => field.focus(),
    }),
    h("button.main", { type: "submit" }, "Sign in"),
    h("p.hint", null, "It stays in this tab until you close it. An administrator can make one:"),
    h("code", null, "snipctl token create --role read"),
    exposed() &&
      h("p.hint.problem", null, "This page came without TLS, so others in the network may read the token."),
  );
}

/** Whether a token would travel unencrypted beyond this machine. */
function exposed() {
  return !isSecureContext;
}
