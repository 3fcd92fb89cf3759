"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.SnipdbVectorStore = void 0;
const documents_1 = require("@langchain/core/documents");
const math_1 = require("@langchain/core/utils/math");
const vectorstores_1 = require("@langchain/core/vectorstores");
const options_js_1 = require("./options.js");
class SnipdbVectorStore extends vectorstores_1.VectorStore {
    FilterType = {};
    #collection;
    constructor(embeddings, config) {
        super(embeddings, config);
        this.#collection = (0, options_js_1.accepted)("SnipdbVectorStore", config).collection;
    }
    _vectorstoreType() {
        return "snipdb";
    }
    async addDocuments(documents, options) {
        const texts = documents.map(({ pageContent }) => pageContent).filter((text) => text !== "");
        const made = texts.length > 0 ? await this.embeddings.embedDocuments(texts) : [];
        if (made.length !== texts.length)
            throw new Error(`snipdb: ${made.length} vectors for ${texts.length} texts`);
        let next = 0;
        const vectors = documents.map(({ pageContent }) => (pageContent === "" ? [] : (made[next++] ?? [])));
        return this.addVectors(vectors, documents, options);
    }
    async addVectors(vectors, documents, options) {
        const { ids } = (0, options_js_1.accepted)("SnipdbVectorStore.addDocuments", options);
        return await this.#collection.putMany(documents.map(({ id, pageContent, metadata }, i) => {
            const text = pageContent === "" ? { content: [] } : { content: pageContent, vector: vectors[i] };
            return { id: ids?.[i] ?? id, metadata, ...text };
        }));
    }
    async delete(params) {
        const { filter, ...others } = (0, options_js_1.accepted)("SnipdbVectorStore.delete", params);
        const onlyIDs = !filter || others.ids?.length === 0;
        await this.#collection.delete(onlyIDs ? others : { ...others, where: filter });
    }
    async similaritySearchVectorWithScore(query, k, filter) {
        const hits = await this.#search(query, { limit: k, where: filter });
        return hits.map((hit) => ([documentOf(hit), hit.similarity ?? 0]));
    }
    async maxMarginalRelevanceSearch(query, options) {
        const { k, fetchK = 20, lambda = 0.5, filter } = (0, options_js_1.accepted)("SnipdbVectorStore.maxMarginalRelevanceSearch", options);
        const vector = await this.embeddings.embedQuery(query);
        const hits = await this.#search(vector, { limit: Math.max(k, fetchK), where: filter, vectors: true });
        const vectors = hits.map((hit) => Array.from(hit.vector ?? []));
        const chosen = (0, math_1.maximalMarginalRelevance)(vector, vectors, lambda, k);
        return chosen.map((i) => documentOf((hits[i])));
    }
    async #search(vector, options) {
        try {
            return await this.#collection.search(vector, options);
        }
        catch (error) {
            if ((error).code === "not_found")
                return [];
            throw error;
        }
    }
    static fromTexts(texts, metadatas, embeddings, config) {
        const documents = texts.map((pageContent, i) => {
            return new documents_1.Document({ pageContent, metadata: Array.isArray(metadatas) ? metadatas[i] : metadatas });
        });
        return this.fromDocuments(documents, embeddings, config);
    }
    static async fromDocuments(documents, embeddings, config) {
        const store = new this(embeddings, config);
        await store.addDocuments(documents);
        return store;
    }
}
exports.SnipdbVectorStore = SnipdbVectorStore;
const documentOf = ({ id, content, metadata }) => new documents_1.Document({ id, pageContent: content, metadata });
