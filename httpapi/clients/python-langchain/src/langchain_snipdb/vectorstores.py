from collections.abc import Iterable, Sequence
from itertools import zip_longest
from types import EllipsisType
from typing import Any

import snipdb
from langchain_core.documents import Document
from langchain_core.embeddings import Embeddings
from langchain_core.runnables import run_in_executor
from langchain_core.vectorstores import VectorStore

from . import _mmr
from ._collections import blocking


class SnipdbVectorStore(VectorStore):
    """The documents of a collection, found by meaning.

    With `embedding`, this program makes the vectors. Without, the collection's embedder does, and searches compare
    words, too.

    A search takes snipdb's `filter`, a `score_threshold` for the relevance, and any other parameter of
    `snipdb.Collection.search`. The relevance is snipdb's, or with `embedding` the cosine, as in LangChain's own stores.
    """

    def __init__(self, collection: snipdb.Collection, embedding: Embeddings | None = None) -> None:
        self.collection = blocking(collection)
        self._embedding = embedding
        info = collection.open(embedder="" if embedding else None)
        self._cosine = info is not None and info.metric == "cosine"

    @property
    def embeddings(self) -> Embeddings | None:
        return self._embedding

    def add_texts(
        self,
        texts: Iterable[str],
        metadatas: list[dict[Any, Any]] | None = None,
        *,
        ids: Sequence[str | None] | None = None,
        **other: Any,
    ) -> list[str]:
        """Add texts, or replace those with the same ids. Searches find them when this returns, unless it warns.

        An empty text, such as a blank page, is stored with its metadata, but no search finds it.
        """
        if "owner" in other and self.collection.for_owner(other["owner"]).owner != self.collection.owner:
            raise TypeError("a store writes for the owner of its collection. Open it with collection.for_owner(owner)")
        texts = list(texts)
        if not texts:
            return []
        for name, values in (("ids", ids), ("metadatas", metadatas)):
            if values is not None and len(values) not in (0, len(texts)):
                raise ValueError(f"there are {len(texts)} texts and {len(values)} {name}")
        filled = [text for text in texts if text != ""]
        vectors = self._embedding.embed_documents(filled) if self._embedding and filled else [None] * len(filled)
        if len(vectors) != len(filled):
            raise ValueError(f"the embedding made {len(vectors)} vectors for {len(filled)} texts")
        left = iter(vectors)
        return self.collection.put_many(
            (
                {"id": id, "metadata": metadata} | ({"text": text, "vectors": [next(left)]} if text != "" else {})
                for text, id, metadata in zip_longest(texts, () if ids is None else ids, metadatas or ())
            ),
            wait=None if self._embedding else "embedded",
        )

    def delete(self, ids: list[str] | EllipsisType | None = ..., **other: Any) -> bool:
        """Delete documents by their ids, or all if the call has no argument."""
        if ids is None:
            raise TypeError("ids can't be None. To delete all documents, call delete() without an argument")
        if other:  # an unknown argument may be a filter, so don't delete everything
            raise TypeError(f"delete takes ids, not {', '.join(other)}. For a filter: collection.delete(where=...)")
        if not isinstance(ids, EllipsisType):
            self.collection.delete(ids)
            return True
        by_owner: dict[snipdb.Owner | None, list[str]] = {}  # several owners may have the same id
        for doc in self.collection.list(texts=False):
            by_owner.setdefault(doc.owner, []).append(doc.id)
        for owner, owned in by_owner.items():
            (self.collection.for_owner(owner) if owner else self.collection).delete(owned)
        return True

    async def adelete(self, ids: list[str] | EllipsisType | None = ..., **other: Any) -> bool:
        return await run_in_executor(None, self.delete, ids, **other)

    def get_by_ids(self, ids: Sequence[str], /) -> list[Document]:
        return [
            Document(id=doc.id, page_content=doc.text, metadata=doc.metadata) for doc in self.collection.get(list(ids))
        ]

    def similarity_search(self, query: str, k: int = 4, **kwargs: Any) -> list[Document]:
        return [doc for doc, _ in self.similarity_search_with_score(query, k, **kwargs)]

    def similarity_search_with_score(self, query: str, k: int = 4, **kwargs: Any) -> list[tuple[Document, float]]:
        """Return documents with their similarity by the collection's metric, or without `embedding` their relevance."""
        hits = self._search(k, **self._query(query), **kwargs)
        return [(_document(hit), hit.score if self._embedding else self._relevance(hit, {})) for hit in hits]

    def _similarity_search_with_relevance_scores(
        self, query: str, k: int = 4, **kwargs: Any
    ) -> list[tuple[Document, float]]:
        search = self._query(query) | kwargs
        return [(_document(hit), self._relevance(hit, search)) for hit in self._search(k, **search)]

    async def _asimilarity_search_with_relevance_scores(
        self, query: str, k: int = 4, **kwargs: Any
    ) -> list[tuple[Document, float]]:
        return await run_in_executor(None, self._similarity_search_with_relevance_scores, query, k, **kwargs)

    def similarity_search_by_vector(self, embedding: list[float], k: int = 4, **kwargs: Any) -> list[Document]:
        return [_document(hit) for hit in self._search(k, vector=embedding, **kwargs)]

    def max_marginal_relevance_search(
        self, query: str, k: int = 4, fetch_k: int = 20, lambda_mult: float = 0.5, **kwargs: Any
    ) -> list[Document]:
        """Of the best `fetch_k` documents, choose k that are similar to the query, and not to each other."""
        return self._diverse(k, fetch_k, lambda_mult, **self._query(query), **kwargs)

    def max_marginal_relevance_search_by_vector(
        self, embedding: list[float], k: int = 4, fetch_k: int = 20, lambda_mult: float = 0.5, **kwargs: Any
    ) -> list[Document]:
        return self._diverse(k, fetch_k, lambda_mult, vector=embedding, **kwargs)

    def _diverse(self, k: int, fetch_k: int, lambda_mult: float, **kwargs: Any) -> list[Document]:
        if not 0 <= lambda_mult <= 1:
            raise ValueError(f"lambda_mult must be from 0 to 1, not {lambda_mult}")

        kwargs["vectors"] = True
        hits = self._search(max(k, fetch_k), **kwargs)
        similarities = [self._similarity(hit, kwargs) for hit in hits]
        return [_document(hit) for hit in _mmr.choose(hits, similarities, k, lambda_mult)]

    def _similarity(self, hit: snipdb.Hit, search: dict[str, Any]) -> float:
        """Return the cosine of a hit and the query if that is known, and otherwise the relevance."""
        if self._cosine and hit.similarity is not None:
            return hit.similarity
        return _mmr.cosine(search["vector"], hit.vector) if "vector" in search else self._relevance(hit, search)

    def _relevance(self, hit: snipdb.Hit, search: dict[str, Any]) -> float:
        if "vector" in search:
            return min(max(self._similarity(hit, search), 0.0), 1.0)
        return hit.relevance

    def _query(self, query: str) -> dict[str, Any]:
        return {"vector": self._embedding.embed_query(query)} if self._embedding else {"text": query}

    def _search(
        self, k: int, filter: dict[str, Any] | None = None, score_threshold: float | None = None, **kwargs: Any
    ) -> list[snipdb.Hit]:
        if "vector" in kwargs and not self._cosine:
            kwargs["vectors"] = True  # to compute the cosines
        if "vector" not in kwargs and score_threshold:
            kwargs["min_relevance"] = score_threshold
        hits = self.collection.search(where=filter, limit=k, **kwargs) if k else []
        return [hit for hit in hits if self._relevance(hit, kwargs) >= (score_threshold or 0)]

    @classmethod
    def from_texts(  # type: ignore[override]  # a vector store is in a collection
        cls,
        texts: list[str],
        embedding: Embeddings | None,
        metadatas: list[dict[Any, Any]] | None = None,
        *,
        ids: list[str] | None = None,
        collection: snipdb.Collection,
        **other: Any,
    ) -> SnipdbVectorStore:
        store = cls(collection, embedding)
        store.add_texts(texts, metadatas, ids=ids, **other)
        return store


def _document(hit: snipdb.Hit) -> Document:
    return Document(id=hit.id, page_content=hit.text, metadata=hit.metadata)
