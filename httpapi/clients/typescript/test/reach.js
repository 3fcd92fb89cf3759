// Makes the calls of the client, or of LangChain's vector store, for the table in cmd/internal/test/reach.
import { readFileSync } from "node:fs";
import { basename, dirname } from "node:path";
import { createInterface } from "node:readline";
import { Collection, Snipdb, SnipdbError } from "snipdb";

const [endpoints, mode] = process.argv.slice(2);
const { SnipdbVectorStore } = mode === "langchain" ? await import("snipdb/langchain") : {};

const camelCase = (name) => name.replace(/_(.)/g, (_, letter) => letter.toUpperCase());
const snakeCase = (name) => name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);

function clientArguments({ call, id, file }, options) {
  const { ids, ...withoutIDs } = options;
  return {
    search: ["secret", options],
    recall: [undefined, options],
    count_by: ["marker", options],
    get: [id, options],
    "get (ids)": [ids, withoutIDs],
    update_many: [{ metadata: { new: 1 }, ...options }],
    forget: [ids, withoutIDs],
    remember: ["new", { id, wait: false, ...options }],
    put: [{ id, content: "new", ...options }],
    put_many: [[{ id, content: "new", ...options }]],
    batch: [[{ op: "delete", id, ...options }]],
    update: [id, { title: "new" }, options],
    "update (function)": [id, () => ({ content: "new" }), options],
    append: [id, "new", options],
    put_file: [file && readFileSync(file), { name: basename(file), ...options }],
    put_folder: [dirname(file), options],
  }[call] ?? [options];
}

/** Returns the arguments for a call of the vector store, or undefined if that call can't take these options. */
function storeArguments({ call, id }, options) {
  const { where: filter, ...others } = options;
  const documents = [{ id, pageContent: "new", metadata: {} }];
  return {
    similarity_search_vector_with_score: Object.keys(others).length === 0 ? [[1, 0], 10, filter] : undefined,
    max_marginal_relevance_search: ["secret", { k: 10, filter, ...others }],
    delete: ["where" in options ? { filter, ...others } : others],
    add_documents: [documents, others],
    add_vectors: [[[0, 1]], documents, others],
  }[call];
}

/** Opens a new client for each call, because a client gives each warning once. */
function open(name, options) {
  const collection = new Snipdb({ endpoints }).collection(name, options);
  const embeddings = { embedQuery: () => [1, 0], embedDocuments: () => [[0, 1]] };
  return SnipdbVectorStore ? new SnipdbVectorStore(embeddings, { collection }) : collection;
}

async function completed(result) {
  if (!result[Symbol.asyncIterator]) return await result;
  const items = [];
  for await (const item of result) items.push(item);
  return items;
}

async function outcomeOf(request) {
  const entries = Object.entries(request.options).map(([name, value]) => [camelCase(name), value ?? undefined]);
  const { as: owner, forced, ...options } = Object.fromEntries(entries);
  const ofCollection = {
    ...("as" in request.options && { owner }),
    ...("forced" in request.options && { owner: forced, forceOwner: true }),
  };
  const args = (SnipdbVectorStore ? storeArguments : clientArguments)(request, options);
  if (!args) return { inexpressible: true };
  const warnings = [];
  console.warn = (text) => warnings.push(text);
  const method = camelCase(request.call.split(" ")[0]);
  let result;
  try {
    result = await completed(open(request.collection, ofCollection)[method](...args));
  } catch (error) {
    if (!(error instanceof SnipdbError) && !error.message.startsWith("snipdb: ")) throw error;
    return { refusal: String(error) };
  }
  if (request.file) for (const file of result.files?.values() ?? [result]) warnings.push(...file.notes);
  return { output: JSON.stringify(result), warnings: warnings.join("\n") };
}

const methods = (SnipdbVectorStore ? [SnipdbVectorStore] : [Snipdb, Collection])
  .flatMap(({ prototype }) => Object.entries(Object.getOwnPropertyDescriptors(prototype)))
  .filter(([name, { value }]) => typeof value === "function" && name !== "constructor" && !name.startsWith("_"));
console.log(JSON.stringify(methods.map(([name]) => snakeCase(name))));
for await (const line of createInterface({ input: process.stdin })) {
  console.log(JSON.stringify(await outcomeOf(JSON.parse(line))));
}
