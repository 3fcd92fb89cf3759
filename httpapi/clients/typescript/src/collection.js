import { operationsOf } from "./batch.js";
import { conditionsOf, ownersOf, queryOf, rankingBody, selectingRead, selects } from "./conditions.js";
import { dropRefusedTime, oldClusterWarning, timePatches } from "./copies.js";
import {
  documentOf, fromJSON, inputOf, maxWriteBytes, merge, omitsVectors, ownerOf, partsOf, quotaBytes, toJSON,
} from "./documents.js";
import { PutManyError, SnipdbError, amended, errorOf, failBeforeWrite, hasCode } from "./errors.js";
import { factsOf, recallBody, rememberBody, rememberedOf } from "./facts.js";
import { changesOf } from "./feed.js";
import { filesOf, idsPerWait, ignored, nameClash, refusesFile, warnOfFolderClashes } from "./folder.js";
import { newID } from "./ids.js";
import { Settings } from "./settings.js";
import { retryOf, sleep } from "./transport.js";
import { UpdateTicket } from "./update-queue.js";
import { idOf, idsOf, isList, jsonOf } from "./values.js";
import { encodeVector } from "./vectors.js";

/**
 * @import {
 *   AppendOptions, CallOptions, Change, ChangesOptions, CollectionOptions, CollectionSettings, CountOptions,
 *   DeleteOptions, Document, DocumentInput, FeedEvent, FileOptions, FileResult, FolderOptions,
 *   FolderResult, GetOptions, Hits, ID, ListOptions, Operation, Owner, OwnerInput, OwnerUsage, PutOptions, ReadOptions,
 *   Page, ReembedOptions, SearchOptions, Stored, UpdateManyOptions, Vector
 * } from "./index.js"
 * @import { Facts, Forgotten, RecallOptions, RememberOptions, Remembered } from "./index.js"
 * @import { Call, OptionCheck } from "./options.js"
 * @import { Replaced, Times } from "./copies.js"
 * @import { Reply, Request, Transport, Write } from "./transport.js"
 * @typedef {Pick<ListOptions, keyof GetOptions | "texts" | "onMissingShards">} PageOptions
 * @typedef {Times & { snippets: object[], split?: boolean, owner?: Owner }} Texts the body of a put or an append
 * @typedef {{ revision: number, snippetCount: number, updatedAt: Date, line?: string }} Version line of an export
 * @typedef {{ line: string, input: ReturnType<typeof inputOf> }} Line a document of an import
 * @typedef {{ owner?: OwnerInput, ids: string[] }} OwnerIDs documents of a file that have the same owner
 */

// Limits of one putMany request, in lines and characters. Browsers read no response until they have sent the whole
// request, so the results must fit into the connection's buffers.
const maxImportLines = 1000;
const maxImportChars = 1_000_000;
const maxIDChars = 6000; // characters of the ids in a URL: proxies refuse a first line of more than 8 KiB
const defaultPage = 100;
const mostOfPage = 1000;
const vectorPollInterval = 50; // milliseconds between checks whether the vectors are stored
const maxPause = 100; // milliseconds between two attempts to update a document
// A write gets its timeout once for each maxWriteBytes, up to this factor. By default an attempt then has a minute,
// which is the most that nodes allow.
const maxTimeoutFactor = 6;
const maxPartAttempts = 5; // how often the stored version is read, if others keep changing it before the first part
const maxBatch = 1000; // operations
// What a line of an export has before its snippets is put back unparsed, so numbers keep their digits.
const snippetsField = ',"snippets":';
const timeWarning = (/** @type {string} */ id) =>
  `check the saved_at and expires_at of document ${JSON.stringify(id)}, which couldn't be set after its parts`;
const partsWarning =
  "texts are too large for one write, so they are written in parts. Readers can see the document incomplete, and it " +
  "stays so if this program is killed. Upgrade the cluster, raise a proxy's limit, or write less at once";

/**
 * Warns of the vectors of a write that the collection could not simply take.
 *
 * @param {number} reembedded
 * @param {number} otherModel
 */
function warnOfVectors(reembedded, otherModel) {
  if (reembedded) {
    console.warn(`snipdb: ${reembedded} vectors of an embedder were left out, for the collection's to make`);
  }
  if (otherModel) console.warn(`snipdb: ${otherModel} vectors name another model than the collection's embedder has`);
}

/**
 * The documents of a collection, or those of one owner.
 *
 * @template {object} Meta
 */
export class Collection {
  #transport;
  #name;
  #path;
  #owner;
  #settings;
  #check;

  /**
   * @param {Transport} transport
   * @param {OptionCheck} check
   * @param {string} name
   * @param {CollectionOptions} [options]
   */
  constructor(transport, check, name, { owner, ...settings } = {}) {
    this.#transport = transport;
    this.#check = check;
    this.#path = `/v1/collections/${inPath(name)}`;
    this.#owner = ownerOf(owner);
    this.#name = name;
    this.#settings = new Settings(transport, this.#path, settings);
  }

  get name() {
    return this.#name;
  }

  get owner() {
    return this.#owner && { ...this.#owner };
  }

  /** @param {OwnerInput | undefined} owner */
  forOwner(owner) {
    /** @type {Collection<Meta>} */
    const other = new Collection(this.#transport, this.#check, this.#name, { owner });
    other.#settings = this.#settings;
    return other;
  }

  /** What console.log shows in Node.js. */
  [Symbol.for("nodejs.util.inspect.custom")]() {
    return `Collection ${JSON.stringify({ name: this.#name, owner: this.#owner })}`;
  }

  /** @param {CallOptions} [options] */
  async create(options) {
    return await this.#settings.create(this.#accepted("create", options));
  }

  /** @param {CallOptions} [options] */
  async info(options) {
    return await this.#settings.info(this.#accepted("info", options));
  }

  /**
   * @param {CollectionSettings} settings
   * @param {CallOptions} [options]
   */
  async configure(settings, options) {
    return await this.#whole("configure").change(settings, undefined, this.#accepted("configure", options));
  }

  /**
   * @param {string} analyzer
   * @param {CallOptions} [options]
   */
  async reindex(analyzer, options) {
    return await this.#whole("reindex").change({ analyzer }, "reindex", this.#accepted("reindex", options));
  }

  /**
   * @param {string} [embedder]
   * @param {ReembedOptions} [options]
   */
  async reembed(embedder, options) {
    const { dropFirst, cancel, confirm, ...call } = this.#accepted("reembed", options);
    const chosen = Object.entries({ drop_first: dropFirst, cancel, confirm }).filter(([, value]) => value);
    const body = { embedder, ...Object.fromEntries(chosen) }; // older nodes refuse the fields, even if they are false
    return await this.#whole("reembed").change(body, "reembed", call);
  }

  /** @param {CallOptions} [options] */
  async drop(options) {
    return await this.#whole("drop").drop(this.#accepted("drop", options));
  }

  /**
   * @template {object} Options
   * @param {Call} call
   * @param {Options | undefined} options
   */
  #accepted(call, options) {
    return this.#check.accepted(call, options, this.#owner);
  }

  /** @param {string} call */
  #whole(call) {
    if (this.#owner) throw new TypeError(`snipdb: ${call} affects all owners; call it on the collection without one`);
    return this.#settings;
  }

  /**
   * @param {DocumentInput<Meta>} doc
   * @param {PutOptions & { new?: boolean }} [options]
   */
  async put(doc, options) {
    return await this.#put(doc, this.#accepted("put", options));
  }

  /**
   * @param {DocumentInput<object>} doc
   * @param {PutOptions & { new?: boolean, revision?: number }} [options]
   */
  async #put(doc, { new: absent, ...options } = {}) {
    const stored = await this.#putInput(inputOf(doc, this.#owner, this.#transport), { absent, ...options });
    if (omitsVectors(doc)) await this.#warnOfLostVectors([stored], options);
    return stored;
  }

  /**
   * Reads back documents that were put without the vectors they had: a copy loses them, the original doesn't.
   *
   * @param {{ id: string, owner?: Owner }[]} written
   * @param {CallOptions} options
   */
  async #warnOfLostVectors(written, { timeout, signal }) {
    const keyOf = (/** @type {typeof written[0]} */ { id, owner }) => JSON.stringify([id, owner?.type, owner?.id]);
    const keys = new Set(written.map(keyOf));
    try {
      for (const query of inURLs(written.map(({ id }) => id))) {
        const docs = await this.#getMany(query.getAll("id"), { timeout, signal });
        if (!docs.some((doc) => keys.has(keyOf(doc)) && doc.snippets.some(({ embedded }) => !embedded))) continue;
        if (await this.#settings.embedder({ timeout, signal })) return;
        return this.#transport.warnOnce(
          `documents that had vectors are stored in "${this.#name}" without them, and it has no embedder. Before you ` +
            "delete the originals, read them with { vectors: true } and put them again",
        );
      }
    } catch {
      // The write has succeeded, and must not seem to have failed.
      this.#transport.warnOnce(`can't check that the documents in "${this.#name}" have kept their vectors`);
    }
  }

  /**
   * @param {ReturnType<typeof inputOf>} input
   * @param {PutOptions & Pick<Request, "revision" | "absent">} options
   */
  #putInput({ id, fields, bytes }, options) {
    return this.#storeTexts({ method: "PUT", path: `/docs/${inPath(id)}`, body: fields, ...options }, id, bytes);
  }

  /**
   * Sends a put or an append as one atomic write. If the nodes refuse it as too large, it is repeated with its first
   * part only, and the others are appended. If one fails, those before it are undone.
   *
   * @param {Omit<Request, "body" | "wait"> & PutOptions & { body: Texts }} request
   * @param {string} id
   * @param {number} bytes the size of the snippets as stored
   */
  async #storeTexts(request, id, bytes) {
    const isAppend = request.method === "POST";
    const check = isAppend ? id : undefined; // see #byID
    const { body, wait, signal, timeout = this.#transport.timeout } = request;
    // The first part keeps the idempotency key: an earlier attempt may have stored the whole at another node.
    const shared = { key: newID(), mayBeApplied: false };
    const factor = Math.min(Math.ceil(bytes / maxWriteBytes) || 1, maxTimeoutFactor);
    let parts;
    try {
      return await this.#store({ ...request, shared, timeout: factor * timeout }, check);
    } catch (error) {
      if (!(error instanceof SnipdbError) || error.status !== 413) throw error;
      parts = partsOf(body.snippets);
      if (parts.length === 1) throw error;
    }
    this.#transport.warnOnce(partsWarning);
    const [first = [], ...more] = parts;
    const scope = this.forOwner(body.owner ?? this.#owner);
    const firstPart = { ...request, shared, body: { ...body, snippets: first } };
    const begun = await scope.#storeFirstPart(firstPart, id, body.snippets);
    let { stored } = begun;
    let count = first.length;
    const ofOwner = this.forOwner(stored.owner);
    const append = { path: `/docs/${inPath(id)}/snippets`, wait, signal, timeout };
    for (const snippets of more) {
      const { revision } = stored; // so that two writers' texts can't be mixed
      try {
        stored = await ofOwner.#store({ ...append, method: "POST", body: { snippets, split: body.split }, revision });
      } catch (error) {
        // If the part was applied after all, or somebody else has written since, the condition fails. The undo takes
        // no signal, because an abort must not cost the text.
        const { old } = begun;
        const undo = isAppend && old
          ? ofOwner.#truncate(stored, old, timeout)
          : ofOwner.#putBack(stored, old?.line, maxTimeoutFactor * timeout);
        const failure = await undo.catch((/** @type {SnipdbError} */ reason) => reason);
        if (!(error instanceof SnipdbError)) throw error;
        const partly = `only the beginning was stored, at least ${count} of ${body.snippets.length} texts`;
        const state = failure
          ? `${partly}, and undoing that has failed: ${failure.detail}`
          : "the earlier parts were undone";
        // "not_applied" promises that the old version is there.
        throw amended(error, { detail: `${error.detail}; ${state}`, outcome: failure ? "unknown" : "not_applied", id });
      }
      count += snippets.length;
    }
    if (!body.created_at && !body.expires_at) return stored;
    const replaced = begun.old?.line && { ...JSON.parse(begun.old.line), updatedAt: begun.old.updatedAt };
    const dated = await ofOwner.#keepTimes(stored, body, replaced, timeout);
    return dated ? { ...dated, ...(wait && { embedded: stored.embedded }) } : stored;
  }

  /**
   * Gives parts the times of one put, and returns the document if that has changed it. The texts are stored already, so
   * a failure only causes a warning.
   *
   * @param {{ id: string, revision: number }} stored
   * @param {Texts} put
   * @param {Replaced | undefined} old
   * @param {number} timeout
   */
  async #keepTimes({ id, revision }, put, old, timeout) {
    const path = `/docs/${inPath(id)}`;
    let patched;
    try {
      // Only the nodes know how the texts are split.
      const { snippets } = (old && put.split && (await this.#get(id, { consistency: "linearizable", timeout }))) || put;
      for (const body of timePatches({ ...put, snippets }, old)) {
        patched = await this.#store({ method: "PATCH", path, body, revision, timeout });
        revision = patched.revision;
      }
    } catch (error) {
      // With these codes, the cluster is too old for saved_at, or the document has changed since.
      const isExpected = hasCode(error, "invalid_json", "invalid_field", "revision_mismatch", "not_found");
      if (!isExpected) this.#transport.warnOnce(timeWarning(id));
    }
    return patched;
  }

  /**
   * Sends a put or an append, and also returns the version that it has changed.
   *
   * @param {Omit<Request, "body" | "wait"> & PutOptions & { body: Texts, shared: Write }} request
   * @param {string} id
   * @param {object[]} texts the snippets of all parts
   */
  async #storeFirstPart(request, id, texts) {
    const { method, shared, signal, timeout = this.#transport.timeout } = request;
    const ownCondition = Boolean(request.revision || request.absent);
    for (let attempt = 1; ; attempt++) {
      const call = { signal, timeout: maxTimeoutFactor * timeout };
      const old = await this.#storedVersion(id, method === "PUT" ? texts : undefined, call).catch((error) => {
        const outcome = shared.mayBeApplied ? "unknown" : "not_applied";
        throw error instanceof SnipdbError ? amended(error, { outcome }) : error;
      });
      if (!old && method === "POST") throw missing(id);
      // Without a condition, an undo could lose what another writer stores in between.
      const condition = old ? { revision: old.revision } : { absent: true };
      try {
        return { old, stored: await this.#store(ownCondition ? request : { ...request, ...condition }) };
      } catch (error) {
        if (ownCondition || !hasCode(error, "revision_mismatch", "already_exists")) throw error;
        if (attempt === maxPartAttempts) {
          if (old || !this.#owner) throw error;
          // The id is taken, but this owner can't read the document.
          throw amended(/** @type {SnipdbError} */ (error), { code: "owner_conflict", status: 409 });
        }
      }
      shared.key = newID(); // the nodes have stored their refusal under the old key
    }
  }

  /**
   * Reads what an undo needs of a document. Only an export has all that a put needs, but it has no revision. It is read
   * second, so a write on condition of that revision proves that both belong together.
   *
   * @param {string} id
   * @param {object[] | undefined} texts the snippets that are to replace its own; none for an append
   * @param {CallOptions} options
   * @returns {Promise<Version | null>}
   */
  async #storedVersion(id, texts, options) {
    for (let attempt = 0; attempt < maxPartAttempts; attempt++) {
      const found = await this.#get(id, { ...options, consistency: "linearizable" });
      if (!found) return null;
      const version = { revision: found.revision, snippetCount: found.snippets.length, updatedAt: found.updatedAt };
      const exported = this.#exportedLine(found, options);
      // The undo of an append needs the line only for its time.
      if (!texts) return { ...version, line: await exported.catch(() => undefined) };
      const line = await exported;
      if (!line) continue;
      const growth = quotaBytes(texts) - quotaBytes(JSON.parse(line).snippets);
      if (found.owner) await this.forOwner(found.owner).#checkQuota(growth, options);
      return { ...version, line };
    }
    throw new SnipdbError("others keep changing the document; try again", { code: "write_conflict", status: 409 });
  }

  /**
   * Returns a document's line of an export, unless it has changed since it was read.
   *
   * @param {Pick<Document, "id" | "owner" | "updatedAt">} found
   * @param {CallOptions} options
   * @returns {Promise<string | undefined>}
   */
  async #exportedLine({ id, owner, updatedAt }, options) {
    // An export can't select by id, so it selects by the millisecond of the last change.
    const query = queryOf({ updatedSince: updatedAt, updatedBefore: new Date(updatedAt.getTime() + 1) }, owner);
    const withTimes = new URLSearchParams([...query, ["with_saved_at", "true"]]);
    const read = { path: "/export", consistency: "linearizable", asText: true, ...options };
    const { body } = await this.#call({ method: "GET", ...read, query: withTimes }).catch((error) => {
      if (!hasCode(error, "invalid_parameter")) throw error; // which an older cluster responds with
      return this.#call({ method: "GET", ...read, query });
    });
    return body.split("\n").slice(0, -1).find((/** @type {string} */ line) => {
      const exported = JSON.parse(line);
      return exported.id === id && (owner || !exported.owner);
    });
  }

  /**
   * Refuses to replace a document of an owner that is above its quota and would stay so. The first part would pass if
   * it is smaller. But the last wouldn't, and neither would the stored version.
   *
   * @param {number} growth bytes
   * @param {CallOptions} options
   */
  async #checkQuota(growth, options) {
    const { body } = await this.#call({ method: "GET", path: "", ...options }).catch((error) => {
      if (!hasCode(error, "forbidden")) throw error;
      // A token for one owner gets the settings only as the response to a put that changes nothing.
      return this.#call({ method: "PUT", path: "", body: {}, write: true, ...options });
    });
    const limit = body.quota?.bytes;
    if (!limit) return;
    const used = (await this.usage({ ...options, consistency: "linearizable" })).bytes;
    if (Math.min(used, used + growth) <= limit) return;
    const detail = `the owner has ${used} bytes, which is above its quota of ${limit}; delete documents first`;
    const quota = { resource: "bytes", limit, used, requested: Math.max(growth, 0) };
    throw errorOf({ code: "quota_exceeded", quota }, detail, { status: 403 });
  }

  /**
   * Replaces a revision by a line of an export, in as few writes as pass. Without a line, it deletes the document.
   *
   * @param {{ id: string, revision: number }} stored
   * @param {string | undefined} line
   * @param {number} timeout
   */
  async #putBack({ id, revision }, line, timeout) {
    const path = `/docs/${inPath(id)}`;
    if (!line) {
      await this.#byID({ method: "DELETE", path, revision, timeout, write: true });
      return;
    }
    const head = line.slice(0, line.lastIndexOf(snippetsField));
    const original = JSON.parse(line);
    const { snippets } = original;
    for (let done = 0, count = snippets.length; ; ) {
      const part = snippets.slice(done, done + count);
      /** @type {Relative} */
      const request = done > 0
        ? { method: "POST", path: `${path}/snippets`, body: { snippets: part } }
        : { method: "PUT", path, body: `${head}${snippetsField}${JSON.stringify(part)}}` };
      try {
        revision = (await this.#byID({ ...request, revision, timeout, write: true })).body.revision;
      } catch (error) {
        if (!(error instanceof SnipdbError) || error.status !== 413 || part.length <= 1) throw error;
        count = Math.floor(part.length / 2);
        continue;
      }
      done += part.length;
      if (done === snippets.length) break;
    }
    await this.#keepTimes({ id, revision }, original, undefined, timeout);
  }

  /**
   * Deletes the snippets of a revision that were appended to an earlier version.
   *
   * @param {{ id: string, revision: number, snippetCount: number }} stored
   * @param {Version} old
   * @param {number} timeout
   */
  async #truncate({ id, revision, snippetCount }, { snippetCount: length, line }, timeout) {
    for (let end = snippetCount; end > length; end -= maxBatch) {
      const operations = Array.from({ length: Math.min(end - length, maxBatch) }, (_, i) => ({
        op: "delete_snippet", id, owner: this.#owner, index: end - 1 - i, if_revision: i === 0 ? revision : undefined,
      }));
      const { body } = await this.#call({ method: "POST", path: "/batch", body: { operations }, timeout, write: true });
      revision = body.results.at(-1).revision;
    }
    if (line) await this.#keepTimes({ id, revision }, JSON.parse(line), undefined, timeout);
  }

  /**
   * @param {ID} id
   * @param {string | readonly string[]} content
   * @param {AppendOptions} [options]
   */
  async append(id, content, options) {
    const { vector, vectors, model, split, ...call } = this.#accepted("append", options);
    id = idOf(id);
    const { fields, bytes } = inputOf({ id, content, vector, vectors, model, split }, undefined);
    const body = { snippets: fields.snippets, split };
    const path = `/docs/${inPath(id)}/snippets`;
    return await this.#storeTexts({ method: "POST", path, body, ...call }, id, bytes);
  }

  /**
   * Writes a document.
   *
   * @param {Omit<Request, "body" | "wait"> & PutOptions & { body: object }} request
   * @param {string} [check] see #byID
   * @returns {Promise<Stored<Meta>>}
   */
  async #store({ wait, ...given }, check) {
    const request = { ...given, write: true, wait: wait === "embedded" };
    // A PUT has the owner in its body.
    const reply = await (request.method === "PUT" ? this.#sendPuts(request, [given.body]) : this.#byID(request, check));
    const { status, headers, body } = reply;
    warnOfVectors(Number(headers.get("X-Snipdb-Reembedded")), Number(headers.get("X-Snipdb-Other-Model")));
    const stored = fromJSON(body);
    if (wait) stored.embedded = status !== 202;
    return stored;
  }

  /**
   * @param {Iterable<DocumentInput<Meta>> | AsyncIterable<DocumentInput<Meta>>} docs
   * @param {PutOptions} [options]
   */
  async putMany(docs, options) {
    const { wait, ...call } = this.#accepted("putMany", options);
    /** @type {string[]} */
    const ids = [];
    /** @type {SnipdbError[]} */
    const errors = [];
    /** @type {(Line & { id: string, owner: Owner | undefined })[]} */
    let waiting = [];
    const hadVectors = [];
    let size = 0;
    const proxy = { maxChars: Infinity };
    await this.#settings.prepare().catch(failBeforeWrite);
    const embedder = wait && (await this.#settings.embedder(call));
    const flush = async () => {
      const sent = waiting.map(({ id }) => id);
      // Without an owner, ids find the documents of all owners.
      const scope = waiting.every((doc) => this.#owns(doc)) ? this : this.forOwner(undefined);
      while (waiting.length > 0) {
        const results = await this.#importWithin(proxy, waiting, call);
        for (const [i, result] of results.entries()) {
          const { code, detail, status } = result;
          if (result instanceof SnipdbError) errors.push(result);
          else if (code) errors.push(errorOf(result, detail, { status, id: waiting[i]?.id, outcome: "not_applied" }));
        }
        waiting = waiting.slice(results.length);
      }
      size = 0;
      if (embedder) await scope.#untilEmbedded(sent, call);
    };
    for await (const doc of docs) {
      const input = inputOf(doc, this.#owner, this.#transport);
      const { id, fields, bytes } = input;
      ids.push(id);
      if (omitsVectors(doc)) hadVectors.push({ id, owner: fields.owner });
      if (bytes > maxWriteBytes) {
        // A put of its own has more time than an import, and can fall back to parts.
        if (waiting.length > 0) await flush();
        try {
          await this.#putInput(input, { wait, ...call });
        } catch (error) {
          if (!refusesDocument(error)) throw error;
          errors.push(amended(error, { id }));
        }
        continue;
      }
      if (wait && !embedder && fields.snippets.some((text) => !("vector_base64" in text))) this.#warnOfNoEmbedder();
      const line = JSON.stringify({ id, ...fields });
      if (waiting.length === maxImportLines || size + line.length > maxImportChars) await flush();
      waiting.push({ id, owner: fields.owner, line, input });
      size += line.length + 1;
    }
    await flush();
    await this.#warnOfLostVectors(hadVectors, call);
    if (errors.length > 0) throw new PutManyError(errors);
    return ids;
  }

  /**
   * @param {Blob | Uint8Array | ArrayBuffer} file
   * @param {FileOptions} [options]
   * @returns {Promise<FileResult>}
   */
  async putFile(file, options) {
    const {
    name: given, owner, idPrefix, idField, titleField, textFields, vectorField, ownerField, dates, decimals, sync,
    wait, ...call
  } = this.#accepted("putFile", options);
    if (typeof file !== "object") throw new TypeError("snipdb: a file is a Blob or bytes, such as readFile() returns");
    const name = given ?? /** @type {Partial<File>} */ (file).name;
    if (!name) throw new TypeError('snipdb: give the name of the file, such as { name: "notes.md" }');
    const query = queryOf({ owner }, this.#owner);
    const fields = textFields?.join(",");
    const parameters = toJSON({
      name, idPrefix, idField, titleField, textFields: fields, vectorField, ownerField, dates, decimals, sync,
    });
    for (const [key, value] of Object.entries(parameters)) if (value) query.set(key, value);
    const { result, refused, replaced } = await this.#upload(file, query, { ...call, wait: Boolean(wait) });
    // A name with a folder in it is unlikely to be that of two files.
    const doubt = replaced && !sync && !name.includes("/");
    const scope = [this.#name, query.get("owner_type"), query.get("owner_id")];
    const clash = nameClash(this.#transport.uploaded, { scope, name: (idPrefix ?? "") + name, doubt });
    if (clash) {
      console.warn(
        `snipdb: ${clash}. To keep files with the same name apart, use putFolder, or pass their paths as the name; ` +
          "for records with the same ids, pass an idPrefix; for a new version, pass sync: true",
      );
    }
    if (refused) throw refused;
    return result;
  }

  /**
   * @param {string} folder
   * @param {FolderOptions} [options]
   * @returns {Promise<FolderResult>}
   */
  async putFolder(folder, options) {
    const { skip, noIgnore, owner, idPrefix, wait, ...call } = this.#accepted("putFolder", options);
    const query = queryOf({ owner }, this.#owner);
    query.set("in_folder", "true");
    query.set("all_ids", "true");
    if (idPrefix) query.set("id_prefix", idPrefix);
    /** @type {FolderResult} */
    const stored = { documents: 0, files: new Map(), skipped: new Map() };
    /** @type {SnipdbError[]} */
    const errors = [];
    /** @type {Map<string, string>} */
    const fileOf = new Map(); // by a document's owner and id
    /** @type {OwnerIDs[]} */
    const written = [];
    const scope = [this.#name, query.get("owner_type"), query.get("owner_id")];
    const clashes = [];
    const idClashes = [];
    for await (const { name, path, data } of filesOf(folder, { skip, noIgnore }, stored.skipped)) {
      query.set("name", name);
      let upload;
      try {
        upload = await this.#upload(data, query, call);
      } catch (error) {
        if (!refusesFile(error)) throw error;
        errors.push(amended(error, { id: name }));
        continue;
      }
      const { result, refused, replaced, byOwner } = upload;
      errors.push(...(refused?.errors ?? []));
      if (result.documents === 0) {
        stored.skipped.set(name, result.notes.join("; ") || "it has no text");
        continue;
      }
      stored.files.set(name, result);
      stored.documents += result.documents;
      const keys = byOwner.flatMap((group) => group.ids.map((id) => JSON.stringify([id, group.owner])));
      const shared = keys.find((key) => fileOf.has(key));
      if (shared !== undefined) {
        const [id] = JSON.parse(shared);
        const [one, other, example] = [name, fileOf.get(shared), id].map((text) => JSON.stringify(text));
        idClashes.push(`${one} has replaced documents of ${other} with the same ids, such as ${example}`);
      }
      const doubt = replaced && !shared && !idPrefix; // a prefix is unlikely to be that of two folders
      const clash = nameClash(this.#transport.uploaded, { scope, name: (idPrefix ?? "") + name, path, doubt });
      if (clash) clashes.push(clash);
      for (const key of keys) fileOf.set(key, name);
      for (const group of byOwner) written.push({ owner: owner ?? this.#owner, ...group });
    }
    if (stored.files.size === 0 && errors.length === 0 && [...stored.skipped.values()].includes(ignored)) {
      const advice = "To store what .gitignore names, pass noIgnore: true";
      console.warn(`snipdb: nothing of ${JSON.stringify(folder)} is stored. ${advice}`);
    }
    warnOfFolderClashes(clashes, "Unless that was an earlier version, give each folder its own idPrefix");
    warnOfFolderClashes(idClashes, "To keep both, use putFile with an idPrefix for each, or snipctl import");
    if (wait && stored.documents > 0) await this.#untilFilesEmbedded(written, call);
    if (errors.length > 0) throw new PutManyError(errors);
    return stored;
  }

  /**
   * Sends a file. Returns what is stored, what is refused, and whether it has replaced another text.
   *
   * @param {Blob | Uint8Array | ArrayBuffer} file
   * @param {URLSearchParams} query
   * @param {CallOptions & { wait?: boolean }} options
   */
  async #upload(file, query, options) {
    const { body } = await this.#settings.write({
      method: "POST", path: `${this.#path}/files`, query, body: new Blob([/** @type {BlobPart} */ (file)]),
      type: "application/octet-stream", slow: true, ...options,
    });
    const { documents, snippets, ids, notes = [], stale = 0, deleted = 0, failed, failures = [], replaced } = body;
    /** @type {FileResult} */
    const result = { documents, snippets, ids, notes, stale, deleted };
    /** @param {{ detail: string, code: string, id?: string }} failure */
    const refusal = (failure) => errorOf(failure, failure.detail, { id: failure.id, outcome: "not_applied" });
    const refused = failed ? new PutManyError(failures.map(refusal), failed) : undefined;
    /** @type {OwnerIDs[]} */
    const byOwner = body.by_owner ?? [{ ids }];
    return { result, refused, replaced, byOwner };
  }

  /**
   * @param {Iterable<Operation<Meta>>} operations
   * @param {PutOptions} [options]
   * @returns {Promise<{ id: string, revision: number }[]>}
   */
  async batch(operations, options) {
    const { wait, ...call } = this.#accepted("batch", options);
    const { converted, hadVectors } = operationsOf(operations, this.#owner, this.#transport);
    const body = { operations: converted };
    if (body.operations.length === 0) return [];
    try {
      const puts = converted.flatMap(({ doc }) => doc ?? []);
      const request = { path: "/batch", body, wait: wait === "embedded", ...call };
      const reply = await this.#sendPuts({ method: "POST", ...request }, puts);
      const { headers } = reply;
      warnOfVectors(Number(headers.get("X-Snipdb-Reembedded")), Number(headers.get("X-Snipdb-Other-Model")));
      await this.#warnOfLostVectors(hadVectors, call);
      return reply.body.results.map((/** @type {Stored} */ { id, revision = 0 }) => ({ id, revision }));
    } catch (error) {
      if (!(error instanceof SnipdbError) || error.operation === undefined) throw error;
      throw amended(error, { id: body.operations[error.operation]?.id });
    }
  }

  /**
   * @param {OwnerIDs[]} written
   * @param {CallOptions} options
   */
  async #untilFilesEmbedded(written, options) {
    if (!(await this.#settings.embedder(options))) return this.#warnOfNoEmbedder();
    for (const { owner, ids } of written) {
      for (let start = 0; start < ids.length; start += idsPerWait) {
        // If the embedder is stuck, each further wait would take another timeout.
        if (!(await this.forOwner(owner).#untilEmbedded(ids.slice(start, start + idsPerWait), options))) return;
      }
    }
  }

  /** Gives the nodes' warning for a write with `wait`, in a call in which the client does the waiting. */
  #warnOfNoEmbedder() {
    this.#transport.warnOnce(
      `the collection "${this.#name}" has no embedder, so its texts get no vectors and are found by their words ` +
        "only. To search by meaning, start the nodes with --model unless they have one, and run: " +
        `snipctl collection update ${this.#name} --embedder local`,
    );
  }

  /**
   * Waits until the texts of documents have their vectors, or the time of a call is over. Then it returns false.
   *
   * @param {string[]} ids
   * @param {CallOptions} options
   */
  async #untilEmbedded(ids, options) {
    const end = performance.now() + (options.timeout ?? this.#transport.timeout);
    while (performance.now() < end) {
      const docs = await this.#getMany(ids, options);
      ids = docs.filter(({ snippets }) => snippets.some(({ embedded }) => !embedded)).map(({ id }) => id);
      if (ids.length === 0) {
        // Other nodes may not have the vectors yet. Later reads must.
        const query = new URLSearchParams({ limit: "1" });
        const read = { path: "/docs", query, consistency: "linearizable", advancesSession: true, ...options };
        await this.#call({ method: "GET", ...read });
        return true;
      }
      await sleep(vectorPollInterval, options.signal);
    }
    return false;
  }

  /**
   * Imports as many documents as a proxy accepts in one request. If it refuses several as too large, there are no
   * results, and the next request is half as large. If it refuses a single one, that gets a put of its own.
   *
   * @param {{ maxChars: number }} proxy
   * @param {Line[]} docs
   * @param {CallOptions} options
   * @returns {Promise<any[]>}
   */
  async #importWithin(proxy, docs, options) {
    const some = [];
    let size = 0;
    for (const doc of docs) {
      if (some.length > 0 && size + doc.line.length > proxy.maxChars) break;
      some.push(doc);
      size += doc.line.length;
    }
    try {
      return await this.#import(some, options);
    } catch (error) {
      if (!(error instanceof SnipdbError) || error.status !== 413 || error.code) throw error;
      if (some[0] && some.length === 1) return [await this.#putLine(some[0], error, options)];
      proxy.maxChars = size / 2;
      return [];
    }
  }

  /**
   * Puts a line that a proxy has refused, because a put can fall back to parts. Returns the line's result or refusal.
   *
   * @param {Line} line
   * @param {SnipdbError} tooLarge
   * @param {CallOptions} options
   */
  async #putLine({ input }, tooLarge, options) {
    // A part has at least one snippet.
    if (input.fields.snippets.length < 2) return { status: 413, code: "body_too_large", detail: tooLarge.detail };
    try {
      await this.#putInput(input, options);
      return {};
    } catch (error) {
      if (!refusesDocument(error)) throw error;
      return amended(error, { id: input.id, code: error.code || "body_too_large" });
    }
  }

  /**
   * Sends documents, and returns the results of the first ones.
   *
   * @param {Line[]} docs
   * @param {CallOptions} options
   * @returns {Promise<any[]>}
   */
  async #import(docs, options) {
    const lines = docs.map(({ line }) => line).join("\n");
    const type = "application/x-ndjson";
    /** @type {any[]} */
    const results = (await this.#create({ method: "POST", path: "/import", type, body: lines, ...options })).body;
    const puts = docs.map(({ input }) => input.fields);
    for (const [i, { detail }] of results.entries()) {
      if (!dropRefusedTime(puts, detail)) continue;
      this.#transport.warnOnce(oldClusterWarning);
      for (const doc of docs) doc.line = JSON.stringify({ id: doc.input.id, ...doc.input.fields });
      results.length = i; // the later lines are sent again too, because one may have the same id
      break;
    }
    const sum = (/** @type {string} */ name) => results.reduce((count, result) => count + (result[name] ?? 0), 0);
    warnOfVectors(sum("reembedded"), sum("other_model"));
    return results;
  }

  /**
   * @overload
   * @param {ID} ids
   * @param {GetOptions} [options]
   * @returns {Promise<Document<Meta> | null>}
   */
  /**
   * @overload
   * @param {readonly ID[]} ids
   * @param {GetOptions} [options]
   * @returns {Promise<Document<Meta>[]>}
   */
  /**
   * @param {ID | readonly ID[]} ids
   * @param {GetOptions} [options]
   */
  async get(ids, options) {
    options = this.#accepted("get", options);
    return await (isList(ids) ? this.#getMany(idsOf(ids), options) : this.#get(idOf(ids), options));
  }

  /**
   * @param {string} id
   * @param {GetOptions} [options]
   * @returns {Promise<Document<Meta> | null>}
   */
  async #get(id, { vectors, ...call } = {}) {
    const query = new URLSearchParams(vectors ? { with_embeddings: "base64" } : {});
    try {
      const { body } = await this.#byID({ method: "GET", path: `/docs/${inPath(id)}`, query, ...call });
      return this.#owns(body) ? documentOf(body) : null;
    } catch (error) {
      if (hasCode(error, "not_found")) return null;
      throw error;
    }
  }

  /**
   * @param {readonly string[]} ids
   * @param {GetOptions & { texts?: boolean }} [options]
   */
  async #getMany(ids, options) {
    const docs = [];
    for (const query of inURLs(ids)) {
      for await (const doc of this.#pages(query, options)) {
        if (this.#owns(doc)) docs.push(doc);
      }
    }
    return docs;
  }

  /** @param {{ owner?: Owner }} doc */
  #owns({ owner }) {
    return !this.#owner || (owner?.type === this.#owner.type && owner.id === this.#owner.id);
  }

  /**
   * @param {ListOptions<Meta>} [options]
   * @param {unknown} [misplaced]
   */
  async *list(options, misplaced) {
    this.#check.refuseMisplaced("list", misplaced);
    const { limit = Infinity, ...others } = this.#accepted("list", options);
    const { query, rest } = this.#listing(others);
    query.set("limit", String(Math.min(limit, mostOfPage)));
    let left = limit;
    for await (const doc of this.#pages(query, rest)) {
      yield doc;
      if (--left === 0) return;
    }
  }

  /**
   * @param {ListOptions<Meta>} [options]
   * @param {unknown} [misplaced]
   */
  async page(options, misplaced) {
    this.#check.refuseMisplaced("page", misplaced);
    const { limit = defaultPage, ...others } = this.#accepted("page", options);
    const { query, rest } = this.#listing(others);
    /** @type {Document<Meta>[]} */
    const documents = [];
    for (;;) {
      query.set("limit", String(Math.min(limit - documents.length, mostOfPage)));
      const { documents: some, nextCursor } = await this.#page(query, rest);
      documents.push(...some);
      if (!nextCursor || documents.length >= limit) return { documents, nextCursor };
      query.set("cursor", nextCursor); // a node may end a page early
    }
  }

  /**
   * Returns the query of a listing, and the other options.
   *
   * @param {Omit<ListOptions<Meta>, "limit">} options
   */
  #listing({ order, orderBy, cursor, partial, owners, ...options }) {
    const { conditions, rest } = conditionsOf(options);
    const query = queryOf({ ...conditions, owners }, this.#owner);
    if (order) query.set("order", order);
    if (orderBy) query.set("order_by", orderBy);
    if (cursor) query.set("cursor", cursor);
    if (partial) query.set("partial", "true");
    return { query, rest };
  }

  /**
   * Reads a listing to its end.
   *
   * @param {URLSearchParams} query
   * @param {PageOptions} [options]
   * @returns {AsyncGenerator<Document<Meta>, void, undefined>}
   */
  async *#pages(query, options) {
    for (;;) {
      const { documents, nextCursor } = await this.#page(query, options);
      yield* documents;
      if (!nextCursor) return;
      query.set("cursor", nextCursor);
    }
  }

  /**
   * @param {URLSearchParams} query
   * @param {PageOptions} [options]
   * @returns {Promise<Page<Meta>>}
   */
  async #page(query, { vectors = false, texts = true, onMissingShards, ...call } = {}) {
    if (texts || vectors) query.set("with_snippets", "true");
    if (vectors) query.set("with_embeddings", "base64");
    const request = { ...selectingRead("/docs", query), ...call };
    const { body } = await (query.has("id") ? this.#byID(request) : this.#call(request));
    if (body.missing_shards) onMissingShards?.(body.missing_shards);
    return { documents: body.items.map(documentOf), nextCursor: body.next_cursor };
  }

  /**
   * @param {CountOptions<Meta>} [options]
   * @param {unknown} [misplaced]
   */
  async count(options, misplaced) {
    this.#check.refuseMisplaced("count", misplaced);
    return /** @type {number} */ ((await this.#count(undefined, this.#accepted("count", options))).documents);
  }

  /**
   * @param {string} field
   * @param {CountOptions<Meta> & { limit?: number }} [options]
   * @returns {Promise<{ value: unknown, documents: number }[]>}
   */
  async countBy(field, options) {
    return (await this.#count(field, this.#accepted("countBy", options))).groups ?? [];
  }

  /**
   * @param {string | undefined} field
   * @param {CountOptions<Meta> & { limit?: number }} [options]
   */
  async #count(field, { limit, owners, ...options } = {}) {
    const { conditions, rest: call } = conditionsOf(options);
    const query = queryOf({ ...conditions, owners }, this.#owner);
    if (field !== undefined) query.set("group_by", field);
    if (field !== undefined && limit !== undefined) query.set("limit", String(limit));
    const { body } = await this.#call({ ...selectingRead("/count", query), ...call });
    if (body.exact) return body;
    const detail = `only ${body.documents} documents could be counted in time; give the call a longer timeout`;
    throw new SnipdbError(detail, { code: "timeout" });
  }

  /** @param {ReadOptions} [options] */
  async usage(options) {
    const total = { documents: 0, bytes: 0 };
    for await (const { documents, bytes } of this.usageByOwner(this.#accepted("usage", options))) {
      total.documents += documents;
      total.bytes += bytes;
    }
    return total;
  }

  /**
   * @param {ReadOptions} [options]
   * @returns {AsyncGenerator<OwnerUsage, void, undefined>}
   */
  async *usageByOwner(options) {
    options = this.#accepted("usageByOwner", options);
    const query = queryOf({}, this.#owner);
    query.set("limit", String(mostOfPage));
    for (;;) {
      const { body } = await this.#call({ ...options, method: "GET", path: "/usage", query });
      yield* body.items;
      if (!body.next_cursor) return;
      query.set("cursor", body.next_cursor);
    }
  }

  /**
   * @param {ChangesOptions} [options]
   * @returns {AsyncGenerator<FeedEvent<Meta>, void, undefined>}
   */
  async *changes(options) {
    yield* changesOf(this.#transport, this.#path, queryOf({}, this.#owner), this.#accepted("changes", options));
  }

  /**
   * @param {DeleteOptions<Meta>} options
   * @param {unknown} [misplaced]
   */
  async delete(options, misplaced) {
    this.#check.refuseMisplaced("delete", misplaced);
    const { ids, ...others } = this.#accepted(options?.ids ? "delete by ids" : "delete", options);
    const { conditions, rest: call } = conditionsOf(others);
    const hasIDs = (ids ?? false) !== false; // an id such as "" is an error, and no reason to delete by filter
    if (hasIDs === selects(conditions)) {
      throw new TypeError("snipdb: say which documents to delete: by ids, or by where, an owner or a time");
    }
    if (!hasIDs) return await this.#delete(queryOf(conditions, this.#owner), call);
    let deleted = 0;
    for (const query of inURLs(idsOf(ids))) {
      try {
        deleted += await this.#delete(this.#withOwner(query), call);
      } catch (error) {
        if (!refusesOwner(error)) throw error;
        // Don't delete other owners' documents.
        const own = await this.#getMany(query.getAll("id"), { consistency: "linearizable", texts: false, ...call });
        for (const rest of inURLs(own.map(({ id }) => id))) deleted += await this.#delete(rest, call);
      }
    }
    return deleted;
  }

  /**
   * @param {URLSearchParams} query
   * @param {CallOptions} options
   */
  #delete(query, options) {
    return this.#repeat({ method: "DELETE", query, ...options }, "deleted");
  }

  /**
   * @param {UpdateManyOptions<Meta>} options
   * @param {unknown} [misplaced]
   */
  async updateMany(options, misplaced) {
    this.#check.refuseMisplaced("updateMany", misplaced);
    const { metadata, ...others } = this.#accepted("updateMany", options);
    const { conditions, rest: call } = conditionsOf(others);
    if (!selects(conditions)) {
      throw new TypeError("snipdb: say which documents to change: by where, an owner or a time; where: {} means all");
    }
    const query = queryOf(conditions, this.#owner);
    return await this.#repeat({ method: "PATCH", query, body: toJSON({ metadata }), ...call }, "updated");
  }

  /**
   * Repeats a write by filter while there are more documents, and adds up a counter of the responses.
   *
   * @param {Omit<Relative, "path">} request
   * @param {"deleted" | "updated"} counter
   */
  async #repeat(request, counter) {
    let total = 0;
    try {
      for (let more = true; more; ) {
        const { body } = await this.#call({ ...request, path: "/docs", write: true });
        total += body[counter];
        more = body.more;
      }
    } catch (error) {
      if (total === 0 || !(error instanceof SnipdbError)) throw error;
      const detail = `${error.detail}; ${total} documents were ${counter} before that`;
      throw amended(error, { detail, outcome: "unknown" }); // "not_applied" would promise that nothing has changed
    }
    return total;
  }

  /**
   * @param {ID} id
   * @param {Change<Meta> | ((doc: Document<Meta>) =>
   *   Change<Meta> | null | undefined | Promise<Change<Meta> | null | undefined>)} change
   * @param {CallOptions} [options]
   * @returns {Promise<Stored<Meta>>}
   */
  async update(id, change, options) {
    options = this.#accepted("update", options);
    id = idOf(id);
    if (typeof change !== "function") {
      if (!change || typeof change !== "object") {
        throw new TypeError("snipdb: a change is a function, or such as { metadata: {…} }");
      }
      if (change.content === undefined) {
        const path = `/docs/${inPath(id)}`;
        return await this.#store({ method: "PATCH", path, body: toJSON(change), ...options }, id);
      }
    }
    const end = performance.now() + (options.timeout ?? this.#transport.timeout);
    const ticket = new UpdateTicket(JSON.stringify([this.#path, this.#owner, id]), end);
    try {
      for (let pause = 1; ; pause = Math.min(2 * pause, maxPause)) {
        await ticket.wait(options.signal);
        const doc = await this.#get(id, options).catch(failBeforeWrite);
        if (!doc) throw missing(id);
        const changes = typeof change === "function" ? await change(doc) : change;
        if (!changes) return doc;
        try {
          return await this.#change(doc, changes, options);
        } catch (error) {
          // After a write in parts has failed, the function would get the beginning of its own result.
          const notApplied = error instanceof SnipdbError && error.outcome === "not_applied";
          if (!hasCode(error, "revision_mismatch") || !notApplied || performance.now() > end) throw error;
        }
        ticket.enqueue();
        await sleep(Math.random() * pause, options.signal); // jitter, so that competing updates don't collide again
      }
    } finally {
      ticket.leave();
    }
  }

  /**
   * @param {Document<Meta>} doc
   * @param {Change<Meta>} changes
   * @param {CallOptions} [options]
   */
  #change(doc, changes, options) {
    const { id, revision, title, expiresAt } = doc;
    if (changes.content === undefined) {
      const path = `/docs/${inPath(id)}`;
      return this.#store({ method: "PATCH", path, body: toJSON(changes), revision, ...options });
    }
    const metadata = merge(doc.metadata, jsonOf(changes.metadata ?? {}, "metadata"));
    const input = /** @type {DocumentInput} */ ({ title, expiresAt, ...changes, id, metadata });
    return this.#put(input, { revision, ...options });
  }

  /**
   * @param {string | Vector} query
   * @param {SearchOptions<Meta>} [options]
   * @returns {Promise<Hits<Meta>>}
   */
  async search(query, options) {
    const { owners, vector, vectors, timeout, signal, consistency, ...others } = this.#accepted("search", options);
    const call = { timeout, signal };
    await this.#settings.prepare();
    const numbers = typeof query === "string" ? vector : query;
    const body = {
      text: typeof query === "string" ? query : undefined,
      vector_base64: numbers && encodeVector(numbers),
      owners: ownersOf(owners, this.#owner) ?? (this.#owner && [this.#owner]),
      with_embeddings: vectors,
      embeddings_base64: vectors,
      ...rankingBody(others),
    };
    const reply = await this.#call({ method: "POST", path: "/search", body, consistency, ...call });
    const { hits, exact = true, warning, unembedded = 0 } = reply.body;
    const { corrections = [], missing_shards: missingShards = [] } = reply.body;
    const { speakers = [], around } = reply.body.understood ?? {};
    const understood = { speakers, around: around && { from: new Date(around.from), to: new Date(around.to) } };
    // Not enumerable, because the result is compared and copied as a list.
    const about = Object.entries({ exact, warning, unembedded, corrections, understood, missingShards });
    return Object.defineProperties(hits.map(fromJSON), Object.fromEntries(about.map(([n, value]) => [n, { value }])));
  }

  /**
   * @param {string} text
   * @param {RememberOptions<Meta>} [options]
   * @returns {Promise<Remembered<Meta>>}
   */
  async remember(text, options) {
    const { wait = "embedded", timeout, signal, ...others } = this.#accepted("remember", options);
    const body = { text, owner: this.#owner, ...rememberBody(others) };
    const reply = await this.#create({ method: "POST", path: "/remember", body, wait: Boolean(wait), timeout, signal });
    return rememberedOf(reply.body);
  }

  /**
   * @param {string} [text]
   * @param {RecallOptions<Meta>} [options]
   * @returns {Promise<Facts<Meta>>}
   */
  async recall(text, options) {
    const { timeout, signal, consistency, ...others } = this.#accepted("recall", options);
    const body = { text, ...recallBody(others, this.#owner) };
    const reply = await this.#call({ method: "POST", path: "/recall", body, consistency, timeout, signal });
    return factsOf(reply.body);
  }

  /**
   * @param {ID | Iterable<ID>} ids
   * @param {CallOptions} [options]
   * @returns {Promise<Forgotten>}
   */
  async forget(ids, options) {
    const { timeout, signal, ...unknown } = this.#accepted("forget", options);
    const nothing = { forgotten: [], formerVersions: 0, kept: [], notFound: [], notes: [] };
    // The node refuses an unknown option, such as dryRun, which must not be ignored.
    const body = { owner: this.#owner, ...toJSON(unknown), ids: idsOf(ids) };
    if (body.ids.length === 0) return nothing;
    const reply = await this.#call({ method: "POST", path: "/forget", body, write: true, timeout, signal });
    return { ...nothing, ...fromJSON(reply.body) };
  }

  /**
   * Sends a request that names documents by id, and names the owner in it.
   *
   * The owner is always named, because the collection may have ids per owner whatever it was opened with. A node of an
   * older release refuses that. Its cluster has only global ids, so the request is repeated without the owner, and the
   * client must compare the owner itself.
   *
   * @param {Relative} request
   * @param {string} [check] the id of a document whose owner is compared here in that case
   * @returns {Promise<Reply>}
   */
  async #byID(request, check) {
    const shared = request.shared ?? (request.write ? { key: newID(), mayBeApplied: false } : undefined);
    try {
      return await this.#call({ ...request, shared, query: this.#withOwner(request.query) });
    } catch (error) {
      if (!refusesOwner(error)) throw error;
    }
    if (check && !(await this.#get(check, { timeout: request.timeout, signal: request.signal }))) throw missing(check);
    return await this.#call({ ...request, shared });
  }

  /** @param {URLSearchParams} [query] */
  #withOwner(query) {
    return new URLSearchParams([...(query ?? []), ...queryOf({}, this.#owner)]);
  }

  /**
   * Sends a write with puts, and repeats it without each time that the cluster is too old for.
   *
   * @param {Relative} request
   * @param {object[]} puts those of its body, from which the times are removed
   */
  async #sendPuts({ shared = { key: newID(), mayBeApplied: false }, ...request }, puts) {
    for (;;) {
      try {
        return await this.#create({ ...request, shared });
      } catch (error) {
        if (!(error instanceof SnipdbError) || !dropRefusedTime(puts, error.detail)) throw error;
      }
      this.#transport.warnOnce(oldClusterWarning);
      if (!shared.mayBeApplied) shared.key = newID(); // otherwise only the same key keeps it from being applied twice
    }
  }

  /**
   * Sends a write that can create the collection.
   *
   * @param {Relative} request
   */
  #create(request) {
    return this.#settings.write(this.#absolute(request));
  }

  /** @param {Relative} request */
  #call(request) {
    return this.#transport.call(this.#absolute(request));
  }

  /** @param {Relative} request */
  #absolute({ path, body, ...request }) {
    return { ...request, path: this.#path + path, body: typeof body === "object" ? JSON.stringify(body) : body };
  }
}

/**
 * A request with a path below that of the collection, and with a body that need not be encoded yet.
 *
 * @typedef {Omit<Request, "body"> & { body?: object | string }} Relative
 */

/**
 * Reports whether a node takes no owner in a request by id, as those of older releases don't.
 *
 * @param {unknown} error
 */
const refusesOwner = (error) =>
  error instanceof SnipdbError && error.code === "invalid_parameter" && /^owner_(type|id)$/.test(error.field ?? "");

/**
 * Reports whether the error of a put is about its document, so that other documents may still succeed.
 *
 * @param {unknown} error
 * @returns {error is SnipdbError}
 */
const refusesDocument = (error) =>
  error instanceof SnipdbError &&
  (error.status === 413 || !["", "not_found", "unauthorized"].includes(error.code)) &&
  retryOf(error.code, error.status) === "never";

/** @param {string} id */
const missing = (id) =>
  new SnipdbError("there is no such document", { code: "not_found", status: 404, outcome: "not_applied", id });

/**
 * Returns a name as a part of a path.
 *
 * @param {string} name
 */
function inPath(name) {
  idOf(name, "a name");
  if (/^\.{1,2}$/.test(name)) throw new TypeError(`snipdb: "${name}" can't be a part of a URL; choose another name`);
  return encodeURIComponent(name);
}

/**
 * Splits ids into query strings that each fit into a URL.
 *
 * @param {readonly string[]} ids
 */
function inURLs(ids) {
  /** @type {URLSearchParams[]} */
  const queries = [];
  let size = Infinity;
  for (const id of ids) {
    const length = encodeURIComponent(id).length + "&id=".length;
    size += length;
    if (size > maxIDChars) {
      queries.push(new URLSearchParams());
      size = length;
    }
    queries.at(-1)?.append("id", id);
  }
  return queries;
}
