"""The checkpointer.

A checkpoint is a document: its first text has the state, and each call of put_writes adds one. So the latest state of a
thread, with its pending writes, is the thread's last document. A value that is too long for one text continues in
extra documents, which are written first. So after any failure, a checkpoint exists completely or not at all.

LangGraph saves in the background, so writes can arrive before their checkpoint. They then create its document.
"""

from __future__ import annotations

import zlib
from base64 import b64decode, b64encode
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from hashlib import blake2b
from itertools import islice
from operator import itemgetter
from typing import Any

import snipdb
from langchain_core.runnables import RunnableConfig, run_in_executor
from langgraph.checkpoint.base import (
    WRITES_IDX_MAP,
    BaseCheckpointSaver,
    ChannelVersions,
    Checkpoint,
    CheckpointMetadata,
    CheckpointTuple,
    get_checkpoint_id,
    get_serializable_checkpoint_metadata,
    writes_sort_key,
)
from langgraph.checkpoint.serde.base import SerializerProtocol

PART = 1_000_000  # characters of a text, which has at most 1 MiB
MAX_FILTERED = 1000  # characters of metadata that the nodes filter by


class SnipdbSaver(BaseCheckpointSaver[int]):
    """Keeps the state of graphs in a collection of its own.

    Reads have the latest state, whichever process saved it, through whichever node. The asynchronous methods work in
    threads.
    """

    def __init__(
        self, client: snipdb.Client, collection: str = "checkpoints", *, serde: SerializerProtocol | None = None
    ) -> None:
        super().__init__(serde=serde)
        self._docs = client.collection(collection, analyzer="none", embedder="")  # nobody searches for bytes
        self._docs.create()

    def get_tuple(self, config: RunnableConfig) -> CheckpointTuple | None:
        """Return the checkpoint that the config names, or the latest."""
        thread, namespace = _place(config)
        if name := get_checkpoint_id(config):
            doc = self._docs.get(_id(name, thread, namespace), consistency="linearizable")
            return self._tuple(doc) if doc and _saved(doc) else None
        if not namespace:
            last = next(self._list(thread, limit=1), None)
            if last is None:
                return None
            if _saved(last):
                return self._tuple(last)
        return next(self.list(_config(thread, namespace), limit=1), None)

    def list(
        self,
        config: RunnableConfig | None,
        *,
        filter: dict[str, Any] | None = None,
        before: RunnableConfig | None = None,
        limit: int | None = None,
    ) -> Iterator[CheckpointTuple]:
        """Go through checkpoints, newest first; those of subgraphs come after the others."""
        place = config["configurable"] if config else {}
        names = {
            operator: get_checkpoint_id(given)
            for operator, given in (("$eq", config), ("$lt", before))
            if given and get_checkpoint_id(given)
        }
        metadata = filter or {}
        filtered = _filtered(metadata)
        where = {"saved": True, **{f"metadata.{name}": value for name, value in filtered.items()}}
        if names:
            where["name"] = names
        if "checkpoint_ns" in place:
            where["namespace"] = place["checkpoint_ns"]
        docs = self._list(place.get("thread_id"), where, limit=limit if filtered == metadata else None)
        found = (saved for saved in map(self._tuple, docs) if metadata.items() <= saved.metadata.items())
        return islice(found, limit)

    def put(
        self,
        config: RunnableConfig,
        checkpoint: Checkpoint,
        metadata: CheckpointMetadata,
        new_versions: ChannelVersions,
    ) -> RunnableConfig:
        """Save a checkpoint. The config names its parent."""
        del new_versions  # each checkpoint has all values, so it can be deleted without harm to others
        thread, namespace = _place(config)
        name = checkpoint["id"]
        metadata = get_serializable_checkpoint_metadata(config, metadata)
        state = self._to_text(thread, (checkpoint, metadata, get_checkpoint_id(config)))
        about = {"saved": True, "name": name, "namespace": namespace, "metadata": _filtered(metadata)}
        id = _id(name, thread, namespace)
        if not self._create(id, thread, state, about):
            self._docs.update(id, lambda doc: {"text": [state, *_writes(doc)], "metadata": about})
        return _config(thread, namespace, name)

    def put_writes(
        self, config: RunnableConfig, writes: Sequence[tuple[str, Any]], task_id: str, task_path: str = ""
    ) -> None:
        """Add what a task wrote to a checkpoint."""
        thread, namespace = _place(config)
        id = _id(config["configurable"]["checkpoint_id"], thread, namespace)
        numbered = [(WRITES_IDX_MAP.get(channel, i), channel, value) for i, (channel, value) in enumerate(writes)]
        text = self._to_text(thread, (task_id, task_path, numbered))
        try:
            self._docs.append(id, text)
        except snipdb.Error as error:
            if error.code != "not_found":
                raise
            if not self._create(id, thread, text, {"namespace": namespace}):
                self._docs.append(id, text)

    def delete_thread(self, thread_id: str) -> None:
        self._docs.delete(owner=_owner(thread_id))

    def delete_for_runs(self, run_ids: Sequence[str]) -> None:
        self._delete(self._list(None, {"metadata.run_id": {"$in": [*run_ids]}}))

    def copy_thread(self, source_thread_id: str, target_thread_id: str) -> None:
        self._docs.put_many(
            {
                "id": _moved(doc, target_thread_id),
                "text": doc.texts,
                "metadata": doc.metadata,
                "owner": _owner(target_thread_id),
            }
            for doc in self._docs.list(owner=_owner(source_thread_id), consistency="linearizable")
        )

    def prune(self, thread_ids: Sequence[str], *, strategy: str = "keep_latest") -> None:
        """Delete all checkpoints, or with "keep_latest" those that the latest of each namespace doesn't need."""
        if strategy not in ("keep_latest", "delete"):
            raise ValueError(f'the strategy is "keep_latest" or "delete", not {strategy!r}')
        for thread in thread_ids:
            if strategy == "delete":
                self.delete_thread(thread)
                continue
            saved = [(doc.id, doc.metadata["namespace"]) for doc in self._list(thread, {"saved": True}, texts=False)]
            kept = {id for namespace in {namespace for _, namespace in saved} for id in self._needed(thread, namespace)}
            old = {id for id, _ in saved} - kept
            self._delete(doc for doc in self._list(thread, {"saved": True}) if doc.id in old)

    def _needed(self, thread: str, namespace: str) -> Iterator[str]:
        """Return the latest checkpoint, and those from which LangGraph rebuilds its DeltaChannels."""
        config: RunnableConfig | None = _config(thread, namespace)
        missing = None
        while config and missing != set() and (found := self.get_tuple(config)):
            yield _id(found.checkpoint["id"], thread, namespace)
            if missing is None:
                missing = set(found.metadata.get("counters_since_delta_snapshot") or ())
            missing -= found.checkpoint["channel_values"].keys()
            config = found.parent_config

    # Documents.

    def _list(self, thread: str | None, where: dict[str, Any] | None = None, **more: Any) -> Iterator[snipdb.Document]:
        owner = None if thread is None else _owner(thread)
        return self._docs.list(where, owner=owner, order="-id", consistency="linearizable", **more)

    def _create(self, id: str, thread: str, text: str, metadata: dict[str, Any]) -> bool:
        """Create a document, or return False if there is one."""
        try:
            self._docs.put(id, text, owner=_owner(thread), metadata=metadata, new=True)
        except snipdb.Error as error:
            if error.code == "already_exists":
                return False
            raise
        return True

    def _delete(self, docs: Iterable[snipdb.Document]) -> None:
        ids: list[str] = []
        parts: list[str] = []
        for doc in docs:
            ids.append(doc.id)
            parts += (_part(name, doc.owner.id) for text in doc.texts for name in text.split(" ")[2:] if doc.owner)
        self._docs.delete(ids + parts)

    def _tuple(self, doc: snipdb.Document) -> CheckpointTuple:
        thread, namespace = doc.owner.id if doc.owner else "", doc.metadata["namespace"]
        checkpoint, metadata, parent = self._from_text(thread, doc.texts[0])
        writes: dict[tuple[str, int], tuple[Any, tuple[str, str, Any]]] = {}
        for text in _writes(doc):
            task, path, numbered = self._from_text(thread, text)
            for number, channel, value in numbered:
                if number < 0 or (task, number) not in writes:  # a task that is repeated keeps what it wrote first
                    writes[task, number] = writes_sort_key(path, task, number), (task, channel, value)
        return CheckpointTuple(
            config=_config(thread, namespace, checkpoint["id"]),
            checkpoint=checkpoint,
            metadata=metadata,
            parent_config=_config(thread, namespace, parent) if parent else None,
            pending_writes=[write for _, write in sorted(writes.values(), key=itemgetter(0))],
        )

    # Encoding of values. A text holds the name of the encoding, the value, and the ids of its continuation documents.

    def _to_text(self, thread: str, value: object) -> str:
        kind, data = self.serde.dumps_typed(value)
        text = b64encode(zlib.compress(data, 1)).decode()
        parts = {snipdb.new_id(): text[i : i + PART] for i in range(PART, len(text), PART)}
        if parts:
            self._docs.put_many(
                {"id": _part(name, thread), "text": part, "owner": _owner(thread)} for name, part in parts.items()
            )
        return " ".join([kind, text[:PART], *parts])

    def _from_text(self, thread: str, text: str) -> Any:
        kind, first, *names = text.split(" ")
        parts = self._docs.get([_part(name, thread) for name in names], consistency="linearizable") if names else []
        if len(parts) < len(names):
            raise snipdb.Error(f"a part of a checkpoint of thread {thread!r} is gone", code="not_found")
        return self.serde.loads_typed((kind, zlib.decompress(b64decode(first + "".join(part.text for part in parts)))))

    # The same for asyncio.

    async def aget_tuple(self, config: RunnableConfig) -> CheckpointTuple | None:
        return await run_in_executor(None, self.get_tuple, config)

    async def alist(
        self,
        config: RunnableConfig | None,
        *,
        filter: dict[str, Any] | None = None,
        before: RunnableConfig | None = None,
        limit: int | None = None,
    ) -> AsyncIterator[CheckpointTuple]:
        found = self.list(config, filter=filter, before=before, limit=limit)
        while saved := await run_in_executor(None, next, found, None):
            yield saved

    async def aput(
        self,
        config: RunnableConfig,
        checkpoint: Checkpoint,
        metadata: CheckpointMetadata,
        new_versions: ChannelVersions,
    ) -> RunnableConfig:
        return await run_in_executor(None, self.put, config, checkpoint, metadata, new_versions)

    async def aput_writes(
        self, config: RunnableConfig, writes: Sequence[tuple[str, Any]], task_id: str, task_path: str = ""
    ) -> None:
        await run_in_executor(None, self.put_writes, config, writes, task_id, task_path)

    async def adelete_thread(self, thread_id: str) -> None:
        await run_in_executor(None, self.delete_thread, thread_id)

    async def adelete_for_runs(self, run_ids: Sequence[str]) -> None:
        await run_in_executor(None, self.delete_for_runs, run_ids)

    async def acopy_thread(self, source_thread_id: str, target_thread_id: str) -> None:
        await run_in_executor(None, self.copy_thread, source_thread_id, target_thread_id)

    async def aprune(self, thread_ids: Sequence[str], *, strategy: str = "keep_latest") -> None:
        await run_in_executor(None, self.prune, thread_ids, strategy=strategy)


def _place(config: RunnableConfig) -> tuple[str, str]:
    place = config["configurable"]
    return str(place["thread_id"]), place.get("checkpoint_ns", "")


def _config(thread: str, namespace: str, name: str | None = None) -> RunnableConfig:
    place = {"thread_id": thread, "checkpoint_ns": namespace}
    return {"configurable": place | ({"checkpoint_id": name} if name else {})}


def _owner(thread: str) -> tuple[str, str]:
    return "thread", str(thread)


# The ids sort by time, and those of a thread without a namespace after all its others.


def _id(name: str, thread: str, namespace: str) -> str:
    return f"{'nested' if namespace else 'root'}/{name}/{_hash(thread, namespace)}"


def _part(name: str, thread: str) -> str:
    return f"data/{name}/{_hash(thread, '')}"


def _moved(doc: snipdb.Document, thread: str) -> str:
    return f"{doc.id.rpartition('/')[0]}/{_hash(thread, doc.metadata.get('namespace', ''))}"


def _hash(thread: str, namespace: str) -> str:
    return blake2b(f"{thread}\0{namespace}".encode(), digest_size=16).hexdigest()


def _saved(doc: snipdb.Document) -> bool:
    """Tell whether the document has a checkpoint, and not only writes."""
    return "saved" in doc.metadata


def _writes(doc: snipdb.Document) -> Sequence[str]:
    return doc.texts[1:] if _saved(doc) else doc.texts


def _filtered(metadata: Any) -> dict[str, Any]:
    """Return the metadata that the nodes filter by. They can't compare lists, and "a.b" is the field b of a."""
    return {
        name: value
        for name, value in metadata.items()
        if isinstance(value, str | int | float) and len(str(value)) <= MAX_FILTERED and "." not in name
    }
