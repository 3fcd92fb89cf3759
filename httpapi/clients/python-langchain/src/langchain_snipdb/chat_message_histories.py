import json
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from typing import Any
from uuid import UUID

import snipdb
from langchain_core.chat_history import BaseChatMessageHistory
from langchain_core.messages import BaseMessage, message_to_dict, messages_from_dict

from ._collections import blocking

PART = 250_000  # characters of a text, which has at most 1 MiB
# Every cluster takes metadata of 64 KiB and 16 levels. These leave room for what surrounds a message's fields.
MAX_FIELDS_BYTES = 50_000
MAX_FIELDS_DEPTH = 12


class SnipdbChatMessageHistory(BaseChatMessageHistory):
    """The messages of a session. Each is a document of its own, so searches find what was said in any session.

    In a collection with an owner, the messages belong to that owner and name the session in their metadata. Otherwise
    their owner is the session.
    """

    def __init__(self, session_id: str | int | UUID, collection: snipdb.Collection) -> None:
        self.collection = blocking(collection)
        if not isinstance(session_id, str | int | UUID):
            raise TypeError(f"session_id is a text, a number or a UUID, not {session_id!r}")
        self._owner = collection.owner or ("session", str(session_id))
        self._session = {"session": str(session_id)} if collection.owner else {}
        collection.open()

    @property
    def messages(self) -> list[BaseMessage]:  # type: ignore[override]  # as in LangChain's own example
        """The messages, oldest first."""
        docs = list(self.collection.list(self._session, owner=self._owner))
        stored = Counter(_turn(doc) for doc in docs if len(doc.texts) >= doc.metadata.get("texts", 0))
        whole = (doc for doc in docs if stored[_turn(doc)] >= doc.metadata.get("turn_size", 0))
        return messages_from_dict([_from_document(doc) for doc in whole])

    def add_messages(self, messages: Sequence[BaseMessage]) -> None:
        """Add all messages or none, because models refuse a history in which a tool call lacks its answer.

        A turn may be too large for one write. So each document says how many there are in its turn, and readers skip
        a turn that is incomplete.
        """
        turn = snipdb.new_id()  # these sort by time
        docs = [_to_document(message) for message in messages]
        for i, doc in enumerate(docs):
            doc.update(id=f"{turn}-{i:06}", owner=self._owner)
            doc["metadata"] |= self._session
            if len(docs) > 1 or len(doc["text"]) > 1:
                doc["metadata"] |= {"turn_size": len(docs), "texts": len(doc["text"])}
        try:
            self.collection.put_many(docs)
        except snipdb.PutManyError:
            with suppress(snipdb.Error):
                self.collection.for_owner(self._owner).delete([doc["id"] for doc in docs])
            raise

    def clear(self) -> None:
        if self._session:
            self.collection.delete(where=self._session)
        else:
            self.collection.delete(owner=self._owner)


def _turn(doc: snipdb.Document) -> str:
    return doc.id.rpartition("-")[0]


def _to_document(message: BaseMessage) -> dict[str, Any]:
    """Keep the content as a text of its own. The other fields follow it if they don't fit into the metadata."""
    raw = snipdb.json_value(message_to_dict(message), "message")
    content = raw["data"].pop("content")
    plain = isinstance(content, str)
    texts = _parts(content if plain else json.dumps(content, ensure_ascii=False))
    fields = json.dumps(raw, ensure_ascii=False)
    if len(fields.encode()) <= MAX_FIELDS_BYTES and _depth(raw) <= MAX_FIELDS_DEPTH:
        return {"text": texts, "metadata": {"message": raw, "plain": plain}}
    metadata = {"message": {"type": raw["type"]}, "plain": plain, "content_texts": len(texts)}
    return {"text": texts + _parts(fields), "metadata": metadata}


def _from_document(doc: snipdb.Document) -> dict[str, Any]:
    end = doc.metadata.get("content_texts")
    raw: dict[str, Any] = doc.metadata["message"] if end is None else json.loads("".join(doc.texts[end:]))
    text = "".join(doc.texts[:end])
    raw["data"]["content"] = text if doc.metadata["plain"] else json.loads(text)
    return raw


def _parts(text: str) -> list[str]:
    return [text[i : i + PART] for i in range(0, len(text), PART)]


def _depth(value: object) -> int:
    if isinstance(value, dict):
        value = list(value.values())
    return 1 + max(map(_depth, value), default=0) if isinstance(value, list) else 0
