from collections.abc import Iterator, Sequence
from typing import Any

import snipdb
from langchain_core.stores import ByteStore

from ._bytes import from_texts, to_texts
from ._collections import blocking, owned_id


class SnipdbByteStore(ByteStore):
    """Values of any size by their keys, for example for LangChain's CacheBackedEmbeddings.

    Use a collection of its own. Each of its owners has keys of its own.
    """

    def __init__(self, collection: snipdb.Collection) -> None:
        self.collection = blocking(collection)
        info = collection.open(analyzer="none", embedder="")  # nobody searches for bytes
        self._ambiguous = info is not None and info.ids == "per_owner" and not collection.owner

    def mget(self, keys: Sequence[str]) -> list[bytes | None]:
        docs = self.collection.get(self._ids(keys))
        if self._ambiguous:  # a list of ids finds the documents of all owners, but one id only what mset writes
            again = map(self.collection.get, {doc.id for doc in docs if doc.owner})
            docs = [doc for doc in docs if not doc.owner] + [doc for doc in again if doc]
        found = {_key(doc): from_texts(doc.texts) for doc in docs}
        return [found.get(key) for key in keys]

    def mset(self, key_value_pairs: Sequence[tuple[str, bytes]]) -> None:
        self.collection.put_many({**self._name(key), "text": to_texts(value)} for key, value in key_value_pairs)

    def mdelete(self, keys: Sequence[str]) -> None:
        self.collection.delete(self._ids(keys))

    def yield_keys(self, *, prefix: str | None = None) -> Iterator[str]:
        keys = dict.fromkeys(map(_key, self.collection.list(texts=False)))
        yield from (key for key in keys if key.startswith(prefix or ""))

    def _name(self, key: str) -> dict[str, Any]:
        owner = self.collection.owner
        return {"id": owned_id(owner, key), "metadata": {"key": key}} if owner else {"id": key}

    def _ids(self, keys: Sequence[str]) -> list[str]:
        """Return the ids that keys may have, in rising priority. Older stores used an owner's key as its id."""
        owner = self.collection.owner
        return [*keys, *(owned_id(owner, key) for key in keys if owner)]


def _key(doc: snipdb.Document) -> str:
    return str(doc.metadata.get("key", doc.id))
