// A small model behind OpenAI's embeddings protocol: POST /v1/embeddings {"model": "...", "input": [...]}.
// It runs on the CPU, and listens on loopback only.
//
//   npm ci --ignore-scripts && node server.js [PORT [MODEL]]
//
// MODEL is a sentence embedding model in ONNX format: its name on Hugging Face, or a folder with its files. By name, it is
// downloaded once into the folder models, and works offline afterwards.
import { existsSync, statSync } from "node:fs";
import http from "node:http";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { env, pipeline } from "@huggingface/transformers";

const port = Number(process.argv[2] || 8090);
const modelName = process.argv[3] || "Xenova/all-MiniLM-L6-v2";
const maxBody = 8 << 20; // bytes
const maxTexts = 256;

const model = await load().catch((error) => {
  console.error(error.message);
  process.exit(1);
});
const dimensions = (await embedText("the first call is slow")).length;

// load opens the model, with weights of 8 bits if it has them: they are as good, and four times smaller.
async function load() {
  const folder = path.resolve(modelName);
  const local = existsSync(folder) && statSync(folder).isDirectory();
  env.cacheDir = fileURLToPath(new URL("models", import.meta.url));
  env.localModelPath = path.dirname(folder);
  env.allowLocalModels = local;
  env.allowRemoteModels = !local;
  if (process.env.HF_ENDPOINT) env.remoteHost = process.env.HF_ENDPOINT;
  const errors = [];
  for (const dtype of ["q8", "fp32"]) {
    try {
      return await pipeline("feature-extraction", local ? path.basename(folder) : modelName, { dtype });
    } catch (error) {
      errors.push(error.cause?.message ?? error.message);
    }
  }
  const reason = [...new Set(errors)].join("; ");
  if (local) throw new Error(`The folder ${folder} has no model in ONNX format (onnx/model.onnx, tokenizer.json, config.json): ${reason}`);
  throw new Error(
    `The model ${modelName} is neither in ${env.cacheDir} nor could it be downloaded from ${env.remoteHost}: ${reason}. ` +
      "Connect this machine once, or copy the model's files into a folder and give that.",
  );
}

async function embedText(text) {
  const vector = await model(text, { pooling: "mean", normalize: true });
  return Array.from(vector.data);
}

// The texts are embedded one by one, and the request with the fewest left comes
// first, so that a search does not wait for a batch.
const jobs = [];
let working = false;

function embed(texts) {
  return new Promise((resolve, reject) => {
    jobs.push({ texts, vectors: [], resolve, reject });
    if (!working) work();
  });
}

async function work() {
  working = true;
  while (jobs.length > 0) {
    jobs.sort((a, b) => a.texts.length - a.vectors.length - (b.texts.length - b.vectors.length));
    const job = jobs[0];
    try {
      job.vectors.push(await embedText(job.texts[job.vectors.length]));
    } catch (error) {
      jobs.splice(jobs.indexOf(job), 1);
      job.reject(error);
      continue;
    }
    if (job.vectors.length === job.texts.length) {
      jobs.splice(jobs.indexOf(job), 1);
      job.resolve(job.vectors);
    }
    await new Promise(setImmediate); // let new requests in
  }
  working = false;
}

function respond(response, status, body) {
  response.writeHead(status, { "Content-Type": "application/json" });
  response.end(JSON.stringify(body));
}

function refuse(response, status, message) {
  respond(response, status, { error: { message, type: "invalid_request_error" } });
}

async function read(request) {
  const parts = [];
  let size = 0;
  for await (const part of request) {
    size += part.length;
    if (size > maxBody) return null;
    parts.push(part);
  }
  return Buffer.concat(parts).toString("utf8");
}

async function handle(request, response) {
  if (request.method !== "POST" || request.url !== "/v1/embeddings") {
    return refuse(response, 404, "there is only POST /v1/embeddings");
  }
  const body = await read(request);
  if (body === null) return refuse(response, 413, `the body may have ${maxBody} bytes`);
  let input;
  try {
    input = JSON.parse(body).input;
  } catch {
    return refuse(response, 400, "the body is no JSON object");
  }
  const texts = typeof input === "string" ? [input] : input;
  if (!Array.isArray(texts) || texts.length === 0 || texts.length > maxTexts || !texts.every((t) => typeof t === "string" && t.trim() !== "")) {
    return refuse(response, 400, `input must be a text or 1 to ${maxTexts} texts, none of them empty`);
  }
  try {
    const vectors = await embed(texts);
    respond(response, 200, {
      object: "list",
      model: modelName,
      data: vectors.map((embedding, index) => ({ object: "embedding", index, embedding })),
      usage: { prompt_tokens: 0, total_tokens: 0 },
    });
  } catch {
    refuse(response, 422, "the model can't read one of the texts");
  }
}

const server = http.createServer((request, response) => {
  handle(request, response).catch(() => response.destroy());
});
server.listen(port, "127.0.0.1", () => {
  console.log(`embeddings at http://127.0.0.1:${server.address().port}/v1/embeddings from ${modelName}, dimensions ${dimensions}`);
});
