// Stores the chosen files of an import. The node decides what each file replaces and deletes. The user sees all of that
// before anything is written.

import { Agreement } from "./agreement.js";
import { access, ask, at, Failure, newKey, query, sentence } from "./api.js";
import { parameters as choosable } from "./choices.js";
import { bytes, count, ownerName } from "./format.js";

/**
 * @typedef {import("./agreement.js").Effects & {
 *   documents: number, failed: number, failures?: { number?: number, id?: string, detail: string, field?: string }[],
 *   ids: string[], notes?: string[], stale?: number, deleted?: number, dropped?: number, edits_tag?: string,
 * }} FileResult
 */
/**
 * Something to say about a file, or about a part of it. `field` and `code` are those of a refusal.
 * @typedef {{ path: string, text: string, part?: string, field?: string, code?: string }} Remark
 */
/**
 * The files of a folder that have one prefix, which is usually "". The node compares each group by itself.
 * @typedef {{ folder: string, prefix: string }} Group
 */
/** @typedef {Group & { send: Send[], unknown: string[], missing: Record<string, number>, force: boolean }} Plan */
/** @typedef {{ path: string, takes_over?: string }} Send */
/**
 * What the user has chosen. `sources` has the source's name for each folder, and under "" for single files.
 * @typedef {{
 *   collection: string, files: Map<string, File>, skipped: string[], removed: string[], sources: Map<string, string>,
 *   sync: boolean, isNew: boolean, perOwner: boolean,
 * }} Choice
 */

/** How often a file is sent before the import gives up. */
const maxTries = 5;
/** The statuses of transient failures; 0 means no response. An upload has an idempotency key, so a retry is safe. */
const transient = [0, 429, 503, 504];
/** The statuses with which the node refuses one file. After any other failure, the next file would fare no better. */
const fileRefused = [400, 409, 412, 413, 415, 422];
/** The largest file that a node accepts. It closes the connection of a larger one, which hides its response. */
const maxFileBytes = 64 << 20;
/** Seconds to wait for the response to an upload: more than the node's own timeout. */
const seconds = 90;
/** The end of a node's message, from the clause that names an option of the API. */
const adviceOfOption = /[;.] (?:(?![;.] ).)*(?:=true|put_file|id_prefix|_fields?\b|dates=|decimals=|the parameter ).*/s;

/** The dropped folder that a path is in, or "". A browser knows only its name. @param {string} path */
export const folderOf = (path) => path.slice(0, Math.max(path.indexOf("/"), 0));

/** The console lacks some of the options that the node advises. @param {string} message */
const forUser = (message) => sentence(message.replace(adviceOfOption, ". snipctl import has an option for this"));

/** The report names a file above its message. @param {string} message @param {string} path */
const withoutName = (message, path) => message.replace(` of the file "${path}"`, "").replace(`; ${path}: `, ": ");

/** The hash of a file without bytes. */
const emptySHA256 = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

/** @param {FileResult | Failure | undefined} result */
const isQuestion = (result) => result instanceof Failure && result.field === "drop_added";

/** Only pages that came with TLS or from loopback can hash. Others send all files. @param {File} file */
async function sha256(file) {
  if (file.size === 0) return emptySHA256;
  if (!crypto.subtle || file.size > maxFileBytes) return undefined;
  const content = await file.arrayBuffer().catch(() => undefined); // its upload reports a file that can't be read
  const hash = content && new Uint8Array(await crypto.subtle.digest("SHA-256", content));
  return hash && Array.from(hash, (byte) => byte.toString(16).padStart(2, "0")).join("");
}

/** One import, which may take several runs: the user can send refused files again with other parameters. */
export class Upload {
  progress = { verb: "Reading", done: 0, total: 0 };
  /** For each file that was sent, how many documents it has, and how many of them this import has written. */
  counts = /** @type {Map<string, { documents: number, written: number }>} */ (new Map());
  /** The ids of the written documents that an existing collection lacked. @type {string[]} */
  added = [];
  stale = 0;
  deleted = 0;
  /** How many files needn't be sent. */
  unchanged = 0;
  /** How many documents have lost added metadata or an added expiry. */
  dropped = 0;
  /** The files that their folder no longer has, and whose documents stay. @type {Remark[]} */
  missing = [];
  /** @type {Remark[]} */
  leftOut = [];
  /** The documents that were refused. @type {Remark[]} */
  refused = [];
  /** @type {Remark[]} */
  notes = [];
  /** The files whose ids are taken by documents that they haven't written. @type {Remark[]} */
  conflicts = [];
  /** The files for which it is unclear where added metadata or an added expiry belongs. @type {Remark[]} */
  questions = [];
  /** The files that can be read once the user has chosen a parameter of choices.js. @type {Remark[]} */
  undecided = [];

  /** The parameters that each file gets besides the usual ones. @type {Map<string, Record<string, string>>} */
  #parameters = new Map();
  /** The files that aren't stored in full. @type {Set<string>} */
  #failed = new Set();
  /** The revision at which each missing file was first seen, by its prefix and path. @type {Map<string, number>} */
  #revisions = new Map();
  /** @type {Map<string, string | undefined>} */
  #hashes = new Map();
  #agreement = new Agreement();
  #stop = new AbortController();
  #choice;
  #redraw;

  /** @param {Choice} choice @param {() => void} redraw */
  constructor(choice, redraw) {
    this.#choice = choice;
    this.#redraw = redraw;
  }

  get hasFailures() {
    return this.#failed.size > 0;
  }

  /** Ends the run. A file that is on its way is awaited, because the node stores it anyway. */
  stop() {
    this.#stop.abort(new Failure("stopped", "You stopped it."));
  }

  /** Makes the next runs delete no missing file. It returns whether they would have. */
  endSync() {
    const { sync } = this.#choice;
    this.#choice.sync = false;
    return sync;
  }

  /**
   * Returns the prefix that keeps a file's ids apart from all others. It never varies, so later imports find it again.
   * @param {string} path
   */
  ownPrefix(path) {
    const { owner } = /** @type {{ owner?: import("./api.js").Owner }} */ (access.rights ?? {});
    const folder = folderOf(path);
    const source = this.#choice.sources.get(folder)?.replace(/^console:/, "");
    return `${[owner && ownerName(owner), source, !folder && path].filter(Boolean).join("/")}/`;
  }

  /** @param {string} path */
  #prefixOf = (path) => this.#parameters.get(path)?.id_prefix ?? "";

  /** Whether a file deletes nothing and has its prefix, so that neither can end a refusal. @param {string} path */
  isKeptApart = (path) => !this.#choice.sync && this.#prefixOf(path) !== "";

  /**
   * Stores files, each with its further parameters. It returns false, and has changed nothing, if the user cancels.
   * @param {Map<string, Record<string, string>>} files
   */
  async run(files) {
    this.#stop = new AbortController();
    const { collection, isNew, perOwner } = this.#choice;
    const before = new Map(this.#parameters);
    for (const [path, parameters] of files) this.#parameters.set(path, { ...before.get(path), ...parameters });
    const paths = [...files.keys()];
    const plans = await this.#plan(paths);
    /** @type {Send[]} */
    const single = paths.filter((path) => !folderOf(path)).map((path) => ({ path }));
    if (!isNew) await this.#each("Reading", single, ({ path }) => this.#findPrefix(path));
    const sends = [...single, ...plans.flatMap(({ send }) => send)].filter(({ path }) => files.has(path));
    // A file may be in the plan twice, and its last response counts.
    const last = new Map(sends.map((send) => [send.path, send]));

    /** @type {Map<string, FileResult | Failure>} */
    const trials = new Map();
    const tried = isNew ? [] : sends.filter((send) => last.get(send.path) === send);
    await this.#each("Checking", tried, async (send) => void trials.set(send.path, await this.#upload(send, true)));
    const dropsAdded = [...files.values()].some((parameters) => parameters.drop_added);
    const stillFailed = [...this.#failed].filter((path) => !files.has(path));
    if (!(await this.#agreesTo(trials, plans, stillFailed, dropsAdded))) {
      this.#parameters = before;
      return false;
    }

    if (isNew && perOwner) await ask(at(collection), { method: "PUT", json: { ids: "per_owner" } });
    this.#choice.isNew = false;
    this.#recordUnsent(paths, sends, new Set(plans.flatMap(({ unknown }) => unknown)));
    /** @type {Send[]} */
    const asked = [];
    /** @param {Send} send @returns {Promise<void>} */
    const store = async (send, tries = 1) => {
      let trial = trials.get(send.path);
      // While a question was open, others may have written. And a file's effects may depend on the files before it.
      if (!this.#agreement.isEmpty || send.takes_over || isQuestion(trial) || tries > 1) {
        trial = await this.#upload(send, true);
        if (!(await this.#agreesTo(new Map([[send.path, trial]]), [], []))) this.stop();
        this.#stop.signal.throwIfAborted();
      }
      // What a refused file would replace is unknown, so it isn't sent. But a file with a question must still mark the
      // labelled rows that it has lost, for the files after it.
      const isRefused = trial instanceof Failure && !(isQuestion(trial) && send.takes_over);
      const seen = trial instanceof Failure ? undefined : trial;
      const result = trial && isRefused ? trial : await this.#upload(send, false, seen?.edits_tag ?? "none");
      if (result instanceof Failure && result.field === "edits_tag" && tries < maxTries) return store(send, tries + 1);
      if (last.get(send.path) !== send) return;
      if (isQuestion(result) && !asked.includes(send)) asked.push(send);
      else if (result instanceof Failure) this.#recordRefusal(send.path, result);
      else this.#record(send.path, result, seen);
    };
    await this.#each("Importing", sends, store);
    await this.#each("Importing", [...asked], store); // a later file may have settled the question
    this.missing = this.missing.filter(({ path }) => !plans.some(({ folder }) => folder === folderOf(path)));
    for (const plan of plans) await this.#deleteMissing(plan, dropsAdded);
    return true;
  }

  /** @template T @param {string} verb @param {T[]} all @param {(one: T) => Promise<void>} work */
  async #each(verb, all, work) {
    for (const [done, one] of all.entries()) {
      this.#stop.signal.throwIfAborted();
      this.progress = { verb, done, total: all.length };
      this.#redraw();
      await work(one);
    }
  }

  /** @param {string} path */
  #usePrefix(path) {
    this.#parameters.set(path, { ...this.#parameters.get(path), id_prefix: this.ownPrefix(path) });
  }

  /** Gives a single file its own prefix if an earlier import has. @param {string} path */
  async #findPrefix(path) {
    const filter = JSON.stringify({ "_import.prefix": this.ownPrefix(path) });
    try {
      const { items } = await ask(at(this.#choice.collection, "docs") + query({ filter, limit: 1 }), { seconds });
      if (items.length > 0) this.#usePrefix(path);
    } catch (error) {
      // A new collection doesn't exist as long as all its files are refused.
      if (!(error instanceof Failure && error.code === "not_found")) throw error;
    }
  }

  /** Returns the node's plans for each folder that has one of the paths. @param {string[]} paths */
  async #plan(paths) {
    const unhashed = [...this.#choice.files].filter(([path]) => folderOf(path) && !this.#hashes.has(path));
    await this.#each("Reading", unhashed, async ([path, file]) => void this.#hashes.set(path, await sha256(file)));
    /** @type {Plan[]} */
    const plans = [];
    for (const [folder, members] of Map.groupBy(paths.filter(folderOf), folderOf)) {
      const prefixed = { folder, prefix: this.ownPrefix(members[0]) };
      // Compared with an empty folder, all stored files are missing.
      /** @type {{ missing: string[] }} */
      const { missing: stored } = await this.#compare(prefixed, { files: [], failed: [], force: true });
      for (const path of stored) this.#usePrefix(path);
      const hasPrefixed = stored.length > 0 || members.some(this.#prefixOf);
      for (const group of [{ folder, prefix: "" }, ...(hasPrefixed ? [prefixed] : [])]) {
        let plan = await this.#compare(group, {});
        // The node holds back deletions that look like a mistake. Here, the user judges them.
        const force = plan.held_back > 0;
        if (force) plan = await this.#compare(group, { force });
        /** @type {Record<string, number>} */
        const missing = plan.missing_revisions ?? {};
        for (const path of Object.keys(missing)) {
          missing[path] = this.#revisions.get(group.prefix + path) ?? missing[path];
          this.#revisions.set(group.prefix + path, missing[path]);
        }
        plans.push({ ...group, send: plan.send, unknown: plan.unknown, missing, force });
      }
    }
    return plans;
  }

  /** @param {Group} group @param {object} options @param {string[]} [refused] @param {object} [flags] */
  #compare({ folder, prefix }, options, refused = [], flags = {}) {
    const { collection, files, skipped, removed, sources } = this.#choice;
    const all = [...files.keys()].filter((path) => folderOf(path) === folder);
    // A refused file may yet join either group, and may be a missing file under a new name.
    const isRefused = new Set(refused);
    const listed = all.filter((path) => this.#prefixOf(path) === prefix || isRefused.has(path));
    const hashed = listed.map((path) => ({ path, sha256: this.#hashes.get(path) }));
    // The documents of a failed file stay, even with `force`. So must those of a file that the user has taken off the
    // list, and those that a file has stored before it got its prefix.
    const kept = [...removed, ...(prefix ? [] : all.filter(this.#prefixOf))];
    const failed = [...refused, ...kept].filter((path) => folderOf(path) === folder);
    const json = { files: hashed, skipped, failed, ...options };
    this.#stop.signal.throwIfAborted();
    const parameters = query({ source: sources.get(folder), id_prefix: prefix, ...flags });
    return ask(at(collection, "sync") + parameters, { method: "POST", json, seconds });
  }

  /** Returns the options with which a plan's missing files are deleted, unless there are none. @param {Plan} plan */
  #deletionOf({ missing, force }) {
    // Without a sync, only the rows go that a file has given up.
    const confirmed = Object.entries(missing).filter(([path]) => this.#choice.sync || path.endsWith("//"));
    return confirmed.length > 0 ? { force, missing_revisions: Object.fromEntries(confirmed) } : undefined;
  }

  /**
   * Returns whether the user agrees to what some uploads and the deletions of some plans would do now.
   * @param {Map<string, FileResult | Failure>} trials @param {Plan[]} plans @param {string[]} failed other files
   */
  async #agreesTo(trials, plans, failed, dropsAdded = false) {
    /** @type {[string, FileResult][]} */
    const uploads = [];
    for (const [path, trial] of trials) {
      if (trial instanceof Failure || trial.failed > 0) failed.push(path);
      if (!(trial instanceof Failure)) uploads.push([path, trial]);
    }
    const deletions = [];
    for (const plan of plans) {
      const options = this.#deletionOf(plan);
      const flags = { dry_run: "true", drop_added: dropsAdded ? "true" : "" };
      if (options) deletions.push({ ...plan, ...(await this.#compare(plan, options, failed, flags)) });
    }
    return this.#agreement.covers(uploads, deletions);
  }

  /** @param {Plan} plan @param {boolean} dropsAdded */
  async #deleteMissing(plan, dropsAdded) {
    const options = this.#deletionOf(plan);
    let stored = Object.keys(plan.missing);
    let why = "Its documents stay.";
    if (options) {
      if (!(await this.#agreesTo(new Map(), [plan], [...this.#failed], dropsAdded))) this.stop();
      const flags = { drop_added: dropsAdded ? "true" : "" };
      const outcome = await this.#compare(plan, { ...options, delete: true }, [...this.#failed], flags);
      this.deleted += outcome.deleted;
      this.dropped += outcome.dropped ?? 0;
    }
    if (options && this.#choice.sync) {
      const isLeft = new Set((await this.#compare(plan, { force: true })).missing);
      stored = stored.filter((path) => isLeft.has(path));
      why = "Its documents were kept back, because they have just changed, or a refused file may replace them.";
    }
    // A name that ends with a slash stands for rows that a file gives up.
    for (const path of stored) if (!path.endsWith("/")) this.missing.push({ path, text: why });
  }

  /**
   * Returns the result of a file's upload, or why the file is refused.
   * @param {Send} send @param {boolean} isDryRun @param {string} [editsTag] that of the last dry run
   * @returns {Promise<FileResult | Failure>}
   */
  async #upload({ path, takes_over }, isDryRun, editsTag) {
    const { collection, files, sources, sync } = this.#choice;
    const body = /** @type {File} */ (files.get(path));
    if (body.size > maxFileBytes)
      return new Failure("body_too_large", `It is larger than ${bytes(maxFileBytes)}. Use snipctl import.`);
    const folder = folderOf(path);
    const common = { name: path, source: sources.get(folder), in_folder: folder && "true", sync: sync ? "true" : "" };
    const own = { ...this.#parameters.get(path), takes_over, all_ids: "true", dry_run: isDryRun ? "true" : "" };
    const target = at(collection, "files") + query({ ...common, ...own, edits_tag: editsTag });
    const options = { method: "POST", type: "application/octet-stream", body, key: newKey(), seconds };
    for (let tries = 1; ; tries++) {
      try {
        return await ask(target, options);
      } catch (error) {
        if (!(error instanceof Failure)) throw error;
        // After a file that exceeds a quota, a smaller one or a replacement may still fit.
        if (fileRefused.includes(error.status) || error.code === "quota_exceeded") return error;
        if (!transient.includes(error.status) || tries === maxTries || this.#stop.signal.aborted) throw error;
      }
      await new Promise((resolve) => setTimeout(resolve, 1000 * tries));
    }
  }

  /**
   * Forgets what earlier runs have said about the files, and records those that needn't be sent.
   * @param {string[]} paths @param {Send[]} sends @param {Set<string>} unknown
   */
  #recordUnsent(paths, sends, unknown) {
    const isRun = new Set(paths);
    for (const list of /** @type {const} */ (["conflicts", "questions", "undecided", "refused", "notes"]))
      this[list] = this[list].filter(({ path }) => !isRun.has(path));
    const sent = new Set(sends.map(({ path }) => path));
    for (const path of paths) {
      this.#failed.delete(path);
      if (sent.has(path)) continue;
      if (unknown.has(path)) this.leftOut.push({ path, text: "Its format is unknown." });
      else if (this.#choice.files.get(path)?.size === 0) this.leftOut.push({ path, text: "It is empty." });
      else this.unchanged++;
    }
  }

  /** Adds a refusal to the list that offers its way out, if there is one. @param {Remark} refusal */
  #offerWayOut(refusal) {
    const { code = "", field = "" } = refusal;
    // The advice about a field is followed by the names that the file has.
    const advice = choosable[field] && !choosable[field].options ? / A folder has no such option.*/s : adviceOfOption;
    const text = field === "encoding" ? "It is not valid text." : sentence(refusal.text.replace(advice, ""));
    if (field === "drop_added") this.questions.push({ ...refusal, text });
    else if (["source_conflict", "owner_conflict"].includes(code)) this.conflicts.push({ ...refusal, text });
    else if (field in choosable) this.undecided.push({ ...refusal, text });
    else return false;
    return true;
  }

  /** @param {string} path @param {Failure} failure */
  #recordRefusal(path, { code, field, message }) {
    this.#failed.add(path);
    const text = withoutName(message, path);
    if (!this.#offerWayOut({ path, text, code, field })) this.leftOut.push({ path, text: forUser(text) });
  }

  /** @param {string} path @param {FileResult} result @param {FileResult | undefined} trial its last dry run */
  #record(path, result, trial) {
    const { documents, failed, failures = [], stale = 0, deleted = 0, dropped = 0 } = result;
    const notes = (result.notes ?? []).filter((note) => !note.includes("sync=true")); // `stale` says the same
    const { would_add = [], would_replace = [] } = trial ?? {};
    const unchanged = (trial?.documents ?? 0) - would_add.length - would_replace.length;
    const written = (this.counts.get(path)?.written ?? 0) + Math.max(documents - unchanged, 0);
    this.counts.set(path, { documents: Math.max(documents, written), written });
    const isStored = new Set(result.ids);
    for (const id of would_add) if (isStored.has(id)) this.added.push(id);
    this.stale += stale;
    this.deleted += deleted;
    this.dropped += dropped;
    if (documents === 0) {
      this.leftOut.push({ path, text: forUser(notes.join("; ") || "it has no text") });
      return;
    }
    if (failed > 0) this.#failed.add(path);
    let hasWayOut = false;
    for (const { id, number, detail, ...problem } of failures) {
      this.refused.push({ path, part: id ?? `document ${number}`, text: forUser(detail) });
      // If other records have a text, the field is right, and this record is just empty.
      if (problem.field !== "text_fields") hasWayOut ||= this.#offerWayOut({ ...problem, path, text: detail });
    }
    if (failed > failures.length) notes.unshift(`${count(failed - failures.length)} more documents were refused`);
    for (const note of notes) this.notes.push({ path, text: forUser(note) });
  }
}
