import { Document } from "@langchain/core/documents";
import { maximalMarginalRelevance } from "@langchain/core/utils/math";
import { VectorStore } from "@langchain/core/vectorstores";
import { accepted } from "./options.js";

/**
 * @import { DocumentInterface } from "@langchain/core/documents"
 * @import { EmbeddingsInterface } from "@langchain/core/embeddings"
 * @import { Collection, Hit, SearchOptions, Vector, Where } from "./index.js"
 * @import { DeleteParams, SnipdbVectorStoreConfig } from "./langchain.js"
 */

/** Keeps the documents of LangChain in a collection. */
export class SnipdbVectorStore extends VectorStore {
  /** @type {Where} */
  FilterType = {};
  #collection;

  /**
   * @param {EmbeddingsInterface} embeddings
   * @param {SnipdbVectorStoreConfig} config
   */
  constructor(embeddings, config) {
    super(embeddings, config);
    this.#collection = accepted("SnipdbVectorStore", config).collection;
  }

  _vectorstoreType() {
    return "snipdb";
  }

  /**
   * @param {DocumentInterface[]} documents
   * @param {{ ids?: string[] }} [options]
   */
  async addDocuments(documents, options) {
    const texts = documents.map(({ pageContent }) => pageContent).filter((text) => text !== ""); // models refuse ""
    const made = texts.length > 0 ? await this.embeddings.embedDocuments(texts) : [];
    if (made.length !== texts.length) throw new Error(`snipdb: ${made.length} vectors for ${texts.length} texts`);
    let next = 0;
    const vectors = documents.map(({ pageContent }) => (pageContent === "" ? [] : (made[next++] ?? [])));
    return this.addVectors(vectors, documents, options);
  }

  /**
   * @param {number[][]} vectors
   * @param {DocumentInterface[]} documents
   * @param {{ ids?: string[] }} [options]
   */
  async addVectors(vectors, documents, options) {
    const { ids } = accepted("SnipdbVectorStore.addDocuments", options);
    return await this.#collection.putMany(
      documents.map(({ id, pageContent, metadata }, i) => {
        // A blank page is stored with its metadata, but no search finds it.
        const text = pageContent === "" ? { content: [] } : { content: pageContent, vector: vectors[i] };
        return { id: ids?.[i] ?? id, metadata, ...text };
      }),
    );
  }

  /** @param {DeleteParams} params */
  async delete(params) {
    const { filter, ...others } = accepted("SnipdbVectorStore.delete", params);
    // Collection.delete refuses ids together with a filter, so leave the filter out if there are no ids to delete.
    const onlyIDs = !filter || others.ids?.length === 0;
    await this.#collection.delete(onlyIDs ? others : { ...others, where: filter });
  }

  /**
   * @param {number[]} query
   * @param {number} k
   * @param {Where} [filter]
   */
  async similaritySearchVectorWithScore(query, k, filter) {
    const hits = await this.#search(query, { limit: k, where: filter });
    return hits.map((hit) => /** @type {[Document, number]} */ ([documentOf(hit), hit.similarity ?? 0]));
  }

  /**
   * @param {string} query
   * @param {{ k: number, fetchK?: number, lambda?: number, filter?: Where }} options
   */
  async maxMarginalRelevanceSearch(query, options) {
    const { k, fetchK = 20, lambda = 0.5, filter } = accepted("SnipdbVectorStore.maxMarginalRelevanceSearch", options);
    const vector = await this.embeddings.embedQuery(query);
    const hits = await this.#search(vector, { limit: Math.max(k, fetchK), where: filter, vectors: true });
    const vectors = hits.map((hit) => Array.from(hit.vector ?? []));
    const chosen = maximalMarginalRelevance(vector, vectors, lambda, k);
    return chosen.map((i) => documentOf(/** @type {Hit} */ (hits[i])));
  }

  /**
   * @param {Vector} vector
   * @param {SearchOptions} options
   * @returns {Promise<Hit[]>}
   */
  async #search(vector, options) {
    try {
      return await this.#collection.search(vector, options);
    } catch (error) {
      // The first documents create the collection. The client may be the package's other build, so no instanceof.
      if (/** @type {{ code?: string }} */ (error).code === "not_found") return [];
      throw error;
    }
  }

  /**
   * @param {string[]} texts
   * @param {object[] | object} metadatas one for each text, or one for all
   * @param {EmbeddingsInterface} embeddings
   * @param {SnipdbVectorStoreConfig} config
   */
  static fromTexts(texts, metadatas, embeddings, config) {
    const documents = texts.map((pageContent, i) => {
      return new Document({ pageContent, metadata: Array.isArray(metadatas) ? metadatas[i] : metadatas });
    });
    return this.fromDocuments(documents, embeddings, config);
  }

  /**
   * @param {DocumentInterface[]} documents
   * @param {EmbeddingsInterface} embeddings
   * @param {SnipdbVectorStoreConfig} config
   */
  static async fromDocuments(documents, embeddings, config) {
    const store = new this(embeddings, config);
    await store.addDocuments(documents);
    return store;
  }
}

/** @param {Hit} hit */
const documentOf = ({ id, content, metadata }) => new Document({ id, pageContent: content, metadata });
