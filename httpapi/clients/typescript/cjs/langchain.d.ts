import type { Document, DocumentInterface } from "@langchain/core/documents";
import type { EmbeddingsInterface } from "@langchain/core/embeddings";
import { VectorStore, type MaxMarginalRelevanceSearchOptions } from "@langchain/core/vectorstores";
import type { Collection, Where } from "./index.js";

export interface SnipdbVectorStoreConfig {
  /** Where the documents are. It needs no embedder: LangChain's embeddings make the vectors. */
  collection: Collection;
}

export interface DeleteParams {
  ids?: string[];
  /** Deletes all documents whose metadata matches. */
  filter?: Where;
}

/** Keeps the documents of LangChain in a collection. */
export class SnipdbVectorStore extends VectorStore {
  FilterType: Where;
  constructor(embeddings: EmbeddingsInterface, config: SnipdbVectorStoreConfig);
  _vectorstoreType(): string;
  /** Returns the ids: those given, those of the documents, or new ones. */
  addDocuments(documents: DocumentInterface[], options?: { ids?: string[] }): Promise<string[]>;
  addVectors(vectors: number[][], documents: DocumentInterface[], options?: { ids?: string[] }): Promise<string[]>;
  delete(params: DeleteParams): Promise<void>;
  similaritySearchVectorWithScore(query: number[], k: number, filter?: Where): Promise<[Document, number][]>;
  maxMarginalRelevanceSearch(query: string, options: MaxMarginalRelevanceSearchOptions<Where>): Promise<Document[]>;
  static fromTexts(
    texts: string[],
    metadatas: object[] | object,
    embeddings: EmbeddingsInterface,
    config: SnipdbVectorStoreConfig,
  ): Promise<SnipdbVectorStore>;
  static fromDocuments(
    documents: DocumentInterface[],
    embeddings: EmbeddingsInterface,
    config: SnipdbVectorStoreConfig,
  ): Promise<SnipdbVectorStore>;
}
