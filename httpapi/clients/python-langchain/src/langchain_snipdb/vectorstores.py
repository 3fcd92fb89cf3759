from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any

import snipdb
from langchain_core.documents import Document
from langchain_core.embeddings import Embeddings
from langchain_core.vectorstores import VectorStore


class SnipdbVectorStore(VectorStore):
    """The documents of a collection, found by meaning.

    With `embedding`, this program makes the vectors. Without, the collection's embedder does, and searches compare
    words, too.

    A search takes snipdb's `filter`, and any other parameter of `snipdb.Collection.search`. Scores are similarities:
    the higher, the better.
    """

    def __init__(self, collection: snipdb.Collection, embedding: Embeddings | None = None) -> None:
        self.collection = collection
        self._embedding = embedding
        try:
            collection.create()
        except snipdb.Error as error:
            if error.code != "forbidden":  # a token that may only read can search what others have added
                raise

    @property
    def embeddings(self) -> Embeddings | None:
        return self._embedding

    def add_texts(
        self,
        texts: Iterable[str],
        metadatas: list[dict[Any, Any]] | None = None,
        *,
        ids: Sequence[str | None] | None = None,
        **_: Any,
    ) -> list[str]:
        """Add texts, or replace those with the same ids. Searches find them when this returns."""
        texts = list(texts)
        if not texts:
            return []
        vectors = self._embedding.embed_documents(texts) if self._embedding else [None] * len(texts)
        rows = zip(ids or [None] * len(texts), texts, metadatas or [{}] * len(texts), vectors, strict=True)
        return self.collection.put_many(
            (
                {"id": id, "text": text, "metadata": metadata, "vectors": [vector]}
                for id, text, metadata, vector in rows
            ),
            wait=None if self._embedding else "embedded",
        )

    def delete(self, ids: list[str] | None = None, **other: Any) -> bool:
        """Delete documents by their ids, or all."""
        if other:  # an unknown argument may be a filter, so don't delete everything
            raise TypeError(f"delete takes ids, not {', '.join(other)}. For a filter: collection.delete(where=...)")
        if ids is None:
            ids = [doc.id for doc in self.collection.list(texts=False)]
        self.collection.delete(ids)
        return True

    def get_by_ids(self, ids: Sequence[str], /) -> list[Document]:
        return [
            Document(id=doc.id, page_content=doc.text, metadata=doc.metadata) for doc in self.collection.get(list(ids))
        ]

    def similarity_search(self, query: str, k: int = 4, **kwargs: Any) -> list[Document]:
        return [doc for doc, _ in self.similarity_search_with_score(query, k, **kwargs)]

    def similarity_search_with_score(self, query: str, k: int = 4, **kwargs: Any) -> list[tuple[Document, float]]:
        if self._embedding:
            return self._search(k, vector=self._embedding.embed_query(query), **kwargs)
        return self._search(k, text=query, **kwargs)

    def similarity_search_by_vector(self, embedding: list[float], k: int = 4, **kwargs: Any) -> list[Document]:
        return [doc for doc, _ in self._search(k, vector=embedding, **kwargs)]

    def max_marginal_relevance_search(
        self, query: str, k: int = 4, fetch_k: int = 20, lambda_mult: float = 0.5, **kwargs: Any
    ) -> list[Document]:
        """Find documents that are similar to the query, and not to each other. snipdb itself decides on `fetch_k`."""
        del fetch_k
        return self.similarity_search(query, k, diversity=1 - lambda_mult, **kwargs)

    def max_marginal_relevance_search_by_vector(
        self, embedding: list[float], k: int = 4, fetch_k: int = 20, lambda_mult: float = 0.5, **kwargs: Any
    ) -> list[Document]:
        del fetch_k
        return self.similarity_search_by_vector(embedding, k, diversity=1 - lambda_mult, **kwargs)

    def _search(self, k: int, filter: dict[str, Any] | None = None, **kwargs: Any) -> list[tuple[Document, float]]:
        hits = self.collection.search(where=filter, limit=k, **kwargs)
        return [(Document(id=hit.id, page_content=hit.text, metadata=hit.metadata), hit.score) for hit in hits]

    def _select_relevance_score_fn(self) -> Callable[[float], float]:
        return lambda score: min(max(score, 0.0), 1.0)

    @classmethod
    def from_texts(  # type: ignore[override]  # a vector store is in a collection
        cls,
        texts: list[str],
        embedding: Embeddings | None,
        metadatas: list[dict[Any, Any]] | None = None,
        *,
        ids: list[str] | None = None,
        collection: snipdb.Collection,
        **_: Any,
    ) -> SnipdbVectorStore:
        store = cls(collection, embedding)
        store.add_texts(texts, metadatas, ids=ids)
        return store
