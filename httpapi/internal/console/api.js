// Requests to the node that served this page. Their addresses are relative, so the console also works behind a
// proxy that gives the node a path.

/** @typedef {{ type: string, id: string }} Owner */
/** @typedef {{ documents?: number, bytes?: number }} Quota */
/** @typedef {{ owner: Owner, documents: number, bytes: number }} Usage */
/**
 * @typedef {{
 *   id: string, http: string, role: string, voter: boolean, awaits_vote?: boolean, reachable: boolean, term: number,
 *   applied_index: number, commit_index: number, lag: number, db_bytes: number, log_bytes: number, version: string,
 *   started: string, restoring?: boolean, install?: { received_bytes: number, bytes: number },
 *   disk_free_bytes: number, disk_left_bytes?: number, disk_low_bytes?: number, refusing?: string[],
 *   state: { verdict: string }, storage: { stall: string }, errors: string[],
 * }} NodeStatus
 */
/**
 * @typedef {{
 *   name: string, leader: string, error?: string, state: string, slots: number, leaving?: number, arriving?: number,
 *   moved?: number, to_move?: number, documents: number, bytes: number, nodes: NodeStatus[],
 * }} Shard
 */
/**
 * @typedef {{
 *   cluster_id: string, leader: string, term: number, nodes: NodeStatus[], shard?: string, shards?: Shard[],
 * }} Status
 */
/**
 * @typedef {{
 *   name: string, dimension: number, metric: string, analyzer: string, updated_at: string, documents: number,
 *   snippets: number, embedded: number, embedder?: string, approximate?: boolean, ids?: string, quota?: Quota,
 *   suggest_approximate?: boolean, point_vector?: string, indexing?: { analyzer: string, done: number },
 *   embedding?: { pending: number, per_second?: number, refused?: number, error?: string,
 *     change?: { embedded: number, seconds_left?: number, needs_confirmation?: boolean } },
 *   uncounted?: boolean,
 * }} Collection
 * The console sets `uncounted` if the token may not see the numbers of documents and snippets.
 */
/**
 * @typedef {{
 *   id: string, owner?: Owner, title: string, metadata: Record<string, unknown>, created_at: string,
 *   updated_at: string, revision: number, snippet_count: number, expires_at?: string, snippets?: Snippet[],
 * }} Document
 */
/**
 * @typedef {{ index: number, content: string, embedded: boolean, vector?: number[], embedded_by?: string }} Snippet
 */
/**
 * @typedef {{
 *   id: string, index: number, score: number, relevance?: number, similarity?: number, text_score?: number,
 *   title_matched?: boolean, content: string, highlights?: string[], title: string, owner?: Owner,
 *   metadata: Record<string, unknown>, created_at?: string, updated_at?: string, expires_at?: string, page?: number,
 *   file?: string, line?: number, rerank_score?: number, explain?: { text?: Side, vector?: Side, boosts?: Boost[] },
 * }} Hit
 */
/** @typedef {{ rank?: number, score?: number, points: number, words?: string[] }} Side */
/** @typedef {{ name: string, factor?: number, points: number }} Boost */
/** @typedef {{ id: string, owner?: Owner, index: number }} Example */
/**
 * @typedef {{
 *   text?: string, like?: Example, mode?: string, filter?: unknown, owners?: Owner[], now?: string, explain?: boolean,
 *   min_relevance?: number, typos?: boolean, highlight?: boolean, limit: number, offset?: number, syntax?: string,
 * }} SearchRequest
 */
/** @typedef {{ speakers?: string[], around?: { from: string, to: string } }} Understood */
/**
 * @typedef {{
 *   hits: Hit[], unembedded: number, took_ms: number, warning?: string, corrections?: { from: string, to: string }[],
 *   understood?: Understood, required?: string[], excluded?: string[],
 * }} SearchResult
 */
/** @template T @typedef {{ items: T[], next_cursor?: string }} Page */

/** A request that failed: the node refused it, or didn't respond. */
export class Failure extends Error {
  /**
   * @param {string} code one of the API's, or "unreachable"
   * @param {string} detail what is wrong and what to do
   * @param {{ status?: number, outcome?: string, current_revision?: number, title?: string, field?: string }} [problem]
   */
  constructor(code, detail, problem = {}) {
    super(detail);
    this.code = code;
    this.status = problem.status ?? 0;
    this.field = problem.field;
    /** For a write: whether it may have been applied. */
    this.maybe = problem.outcome === "unknown";
    this.revision = problem.current_revision;
  }
}

const tokenKey = "snipdb-token";
const sessionKey = "snipdb-session";

/** The session in which this page was loaded. Each token of a tab begins a new one, and so does the token's end. */
export const session = sessionStorage.getItem(sessionKey) ?? "first";

/** Whether a session is the tab's present one. @param {unknown} id */
export const isPresent = (id) => id === (sessionStorage.getItem(sessionKey) ?? "first");

/**
 * What the console knows about its own access. `needed` is set when the node wants a token, or another one.
 */
export const access = {
  needed: false,
  /** Why the last token was refused, or isn't accepted yet. */
  refusal: "",
  /** What the token may do, once the node has said so. @type {{ role: string, collections?: string[] } | undefined} */
  rights: undefined,
  get token() {
    return sessionStorage.getItem(tokenKey) ?? "";
  },
  /** @param {string} token */
  set token(token) {
    sessionStorage.setItem(sessionKey, newKey());
    if (token) sessionStorage.setItem(tokenKey, token);
    else sessionStorage.removeItem(tokenKey);
  },
};

/** Asks the node what the token may do, unless that is known. After a failure, the next poll asks again. */
export async function loadRights() {
  if (access.rights) return;
  try {
    access.rights = await ask("v1/access", { seconds: 5 });
    access.refusal = "";
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    if (access.token) access.refusal = `The token can't be checked now, but this page keeps trying. ${error.message}`;
  }
}

/** Whether the token may write, and do so in the collection if one is given. @param {string} [collection] */
export function mayWrite(collection) {
  const { role = "read", collections } = access.rights ?? {};
  return role !== "read" && (!collection || !collections || collections.includes(collection));
}

/**
 * @typedef {{
 *   method?: string, json?: unknown, body?: BodyInit, type?: string, revision?: number, key?: string,
 *   signal?: AbortSignal, seconds?: number, headers?: Record<string, string>,
 * }} Options
 * `revision` is that of the document that the change is for: if there is a newer one, the request fails.
 * `key` makes a write safe to repeat.
 */

/** Returns a new idempotency key. randomUUID exists only on pages that came with TLS. */
export const newKey = () =>
  Array.from(crypto.getRandomValues(new Uint32Array(4)), (n) => n.toString(36)).join("-");

/** @typedef {{ headers: Headers, text: string, json: () => any }} Reply */

/**
 * Sends a request and reads the response. It throws a Failure unless the status is 2xx.
 * @param {string} path without the first slash
 * @param {Options} [options]
 * @returns {Promise<Reply>}
 */
export async function send(path, options = {}) {
  const headers = new Headers(options.headers);
  const token = access.token;
  if (token) headers.set("Authorization", `Bearer ${headerBytes(token)}`);
  if (options.json !== undefined) headers.set("Content-Type", "application/json");
  if (options.type) headers.set("Content-Type", options.type);
  if (options.revision) headers.set("If-Match", `"${options.revision}"`);
  if (options.key) headers.set("Idempotency-Key", options.key);
  const limit = AbortSignal.timeout((options.seconds ?? 30) * 1000);
  const signal = options.signal ? AbortSignal.any([options.signal, limit]) : limit;
  const body = options.json === undefined ? options.body : JSON.stringify(options.json);
  const method = options.method ?? "GET";
  try {
    const response = await fetch(path, { method, headers, body, signal, cache: "no-store" });
    const text = await response.text();
    if (!response.ok) throw refusal(response, text, token);
    if (options.key && response.status !== 204) parse(text); // a proxy's sign-in page confirms no write
    return { headers: response.headers, text, json: () => parse(text) };
  } catch (error) {
    if (error instanceof Failure || options.signal?.aborted) throw error;
    const detail = limit.aborted ? "The node did not answer in time." : "The node does not answer.";
    throw new Failure("unreachable", detail, { outcome: method === "GET" ? undefined : "unknown" });
  }
}

/** A header takes only printable bytes. The node must get any token, so that it can refuse it. @param {string} text */
const headerBytes = (text) =>
  Array.from(new TextEncoder().encode(text.replace(/\p{Cc}/gu, "?")), (byte) => String.fromCharCode(byte)).join("");

/** @param {string} text @param {(text: string) => any} [parser] */
export function parse(text, parser = JSON.parse) {
  try {
    return parser(text);
  } catch {
    throw new Failure("unknown", "The response is not from the node. Is there a proxy that wants you to sign in?");
  }
}

/** @param {Response} response @param {string} text @param {string} token */
function refusal(response, text, token) {
  /** @type {any} */
  let problem = {};
  try {
    problem = JSON.parse(text);
  } catch {
    // A proxy may send something other than JSON.
  }
  // If many wrong tokens come from one address, the node refuses further ones with 429.
  const isRefused = response.status === 401 || (response.status === 429 && response.headers.has("WWW-Authenticate"));
  // The response to an earlier request may arrive after the user has signed in, or after a newer token was refused.
  if (isRefused && token === access.token && !access.needed) {
    access.needed = true;
    access.refusal = token ? sentence(problem.detail ?? "the token was refused") : "";
    access.token = "";
  }
  const detail = problem.detail ?? `The response was ${response.status} ${response.statusText}.`;
  // The console chooses the consistency and the other parameters itself, so its user can't follow advice about them.
  const forUser = detail
    .replace(/\s*[,.(][^,.(]*consistency=local[^,.]*/, "")
    .replace(/^this route has no parameter.*/, "the node runs an older release than this page. Upgrade the node");
  // A proxy that reports an error may have passed the request on.
  const outcome = !problem.code && response.status >= 500 ? "unknown" : problem.outcome;
  return new Failure(problem.code ?? "unknown", sentence(forUser), { ...problem, outcome, status: response.status });
}

/**
 * Sends a request and reads the JSON of its response.
 * @param {string} path
 * @param {Options} [options]
 * @returns {Promise<any>}
 */
export async function ask(path, options) {
  return (await send(path, options)).json();
}

/**
 * The path of a collection, or of something in it.
 * @param {string} collection
 * @param {(string | number)[]} rest
 */
export function at(collection, ...rest) {
  for (const part of [collection, ...rest]) {
    if (part === "." || part === "..") {
      throw new Failure("unreachable", `No browser can ask for the id "${part}". Use snipctl.`);
    }
  }
  return ["v1/collections", ...[collection, ...rest].map(encodeURIComponent)].join("/");
}

/** @param {Record<string, string | number | undefined>} parameters */
export function query(parameters) {
  const all = new URLSearchParams();
  for (const [name, value] of Object.entries(parameters)) {
    if (value !== undefined && value !== "") all.set(name, String(value));
  }
  return all.size > 0 ? `?${all}` : "";
}

/**
 * The parameters that name a document's owner, in a request and in the address of a page. If a collection has ids per
 * owner, an id alone doesn't identify a document.
 * @param {Owner | undefined} owner
 */
export const ownedBy = (owner) => ({ owner_type: owner?.type, owner_id: owner?.id });

/** The owner in the address of a page. @param {URLSearchParams} params @returns {Owner | undefined} */
export function ownerIn(params) {
  const [type, id] = [params.get("owner_type") ?? "", params.get("owner_id") ?? ""];
  // The node refuses half an owner. Dropping it would show somebody else's document.
  return type || id ? { type, id } : undefined;
}

/** Identifies a document in its collection. @param {{ id: string, owner?: Owner }} one */
export const documentKey = ({ id, owner }) => JSON.stringify([id, owner?.type, owner?.id]);

/** Errors of the API begin in lower case. @param {string} text */
export function sentence(text) {
  const end = /[.!?]$/.test(text) ? "" : ".";
  return text.charAt(0).toUpperCase() + text.slice(1) + end;
}
