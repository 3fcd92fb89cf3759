"""The checkpointer.

A checkpoint is a document: its first text has the state, and each call of put_writes adds one. So the latest state of a
thread, with its pending writes, is the thread's last document. A value that is too long for one text continues in
extra documents, which are written first. So after any failure, a checkpoint exists completely or not at all.

A large channel value is in extra documents of its own. The checkpoint's metadata refers to them under "blobs", and its
descendants share them for as long as the value doesn't change. They are deleted with the last checkpoint that does.

LangGraph saves in the background, so writes can arrive before their checkpoint. They then create its document.
"""

import zlib
from base64 import b64decode, b64encode
from collections.abc import AsyncIterator, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from hashlib import blake2b
from itertools import islice
from operator import itemgetter
from threading import Lock
from typing import Any, NamedTuple

import snipdb
from langchain_core.runnables import RunnableConfig, run_in_executor
from langgraph.checkpoint.base import (
    WRITES_IDX_MAP,
    BaseCheckpointSaver,
    ChannelVersions,
    Checkpoint,
    CheckpointMetadata,
    CheckpointTuple,
    DeltaChannelHistory,
    PendingWrite,
    get_checkpoint_id,
    get_serializable_checkpoint_metadata,
    writes_sort_key,
)
from langgraph.checkpoint.serde.base import SerializerProtocol

from ._collections import of_owner, refuse_asynchronous

PART = 1_000_000  # characters of a text, which has at most 1 MiB
MAX_FILTERED = 1000  # characters of metadata that the nodes filter by
BLOB_BYTES = 4096  # a channel value of this size is worth documents of its own
MAX_BLOBS = 200  # of a checkpoint, so that they fit into its metadata
MIN_HISTORY_PAGE = 16  # checkpoints
MAX_SEEN = 256  # checkpoints


class _Blob(NamedTuple):
    """A reference to a channel's value."""

    channel: str
    version: str
    digest: str
    text: str
    """The encoded value, which has all its data in continuation documents."""


class _State(NamedTuple):
    """A checkpoint without the values that are in blobs."""

    checkpoint: Checkpoint
    metadata: CheckpointMetadata
    parent: str | None


@dataclass
class _Seen:
    """What this process knows of a checkpoint's document. It only saves requests: the nodes check each assumption."""

    lock: Lock = field(default_factory=Lock)
    """Held while the document is created, so that a checkpoint and its first writes don't race for that."""
    exists: bool = False
    writes: Sequence[str] = ()
    """The texts with which put_writes has created the document, at `revision`, while the checkpoint is missing."""
    revision: int = 0
    blobs: Sequence[_Blob] | None = None


@lru_cache(MAX_SEEN)
def _seen(_collection: str, _id: str) -> _Seen:
    return _Seen()


class SnipdbSaver(BaseCheckpointSaver[int]):
    """Keeps the state of graphs in a collection of its own.

    Reads have the latest state, whichever process saved it, through whichever node. The asynchronous methods work in
    threads. Instead of a client and a name, it takes a collection, and then keeps to that collection's owner.
    """

    def __init__(
        self,
        client: snipdb.Client | snipdb.Collection,
        collection: str = "checkpoints",
        *,
        serde: SerializerProtocol | None = None,
    ) -> None:
        refuse_asynchronous(client)
        super().__init__(serde=serde)
        if not isinstance(client, snipdb.Collection):
            client = client.collection(collection, analyzer="none", embedder="")
        self._docs = client
        self._docs.open(analyzer="none", embedder="")  # nobody searches for bytes

    def get_tuple(self, config: RunnableConfig) -> CheckpointTuple | None:
        """Return the checkpoint that the config names, or the latest."""
        doc = self._find(config)
        if not doc:
            return None
        _seen(self._docs.name, doc.id).exists = True
        return self._tuple(doc, {})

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
        if place.get("thread_id", "") is None:
            raise TypeError("thread_id can't be None. To list the checkpoints of all threads, leave it out")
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
        loaded: dict[str, tuple[str, bytes]] = {}
        found = (saved for doc in docs if metadata.items() <= (saved := self._tuple(doc, loaded)).metadata.items())
        return islice(found, limit)

    def put(
        self,
        config: RunnableConfig,
        checkpoint: Checkpoint,
        metadata: CheckpointMetadata,
        new_versions: ChannelVersions,
    ) -> RunnableConfig:
        """Save a checkpoint. The config names its parent."""
        thread, namespace = _place(config)
        name = checkpoint["id"]
        metadata = get_serializable_checkpoint_metadata(config, metadata)
        parent = get_checkpoint_id(config)
        about = {"saved": True, "name": name, "namespace": namespace, "metadata": _filtered(metadata)}
        blobs, parts = self._split_blobs(config, checkpoint, new_versions)
        if blobs:
            about["blobs"] = blobs
            outside = [blob.channel for blob in blobs]
            small = {
                channel: value for channel, value in checkpoint["channel_values"].items() if channel not in outside
            }
            # The fourth element makes a release that knows no blobs fail, instead of loading a part of the state.
            state = self._to_text(thread, ({**checkpoint, "channel_values": small}, metadata, parent, outside))
        else:
            state = self._to_text(thread, (checkpoint, metadata, parent))
        id = self._id(name, thread, namespace)
        seen = _seen(self._docs.name, id)
        with seen.lock:
            early, seen.writes = seen.writes, ()
            doc = {"id": id, "text": [state], "metadata": about}
            with_writes = doc | {"text": [state, *early], "revision": seen.revision}
            is_stored = (early and self._put(thread, with_writes, parts)) or self._put(thread, doc, parts)
            seen.exists, seen.blobs = True, blobs
        if not is_stored:
            self._put_parts(thread, parts)
            self._of(thread).update(
                id, lambda doc: {"text": [state, *_writes(doc)], "metadata": {"blobs": None} | about}
            )
        return _config(thread, namespace, name)

    def put_writes(
        self, config: RunnableConfig, writes: Sequence[tuple[str, Any]], task_id: str, task_path: str = ""
    ) -> None:
        """Add what a task wrote to a checkpoint."""
        thread, namespace = _place(config)
        id = self._id(config["configurable"]["checkpoint_id"], thread, namespace)
        numbered = [(WRITES_IDX_MAP.get(channel, i), channel, value) for i, (channel, value) in enumerate(writes)]
        text = self._to_text(thread, (task_id, task_path, numbered))
        doc = {"id": id, "text": [text], "metadata": {"namespace": namespace}}
        seen = _seen(self._docs.name, id)
        with seen.lock:
            is_first, seen.exists, seen.writes = not seen.exists, True, ()
            if is_first and (revision := self._put(thread, doc, {})):
                seen.writes, seen.revision = [text], revision
                return
        try:
            self._of(thread).append(id, text)
        except snipdb.Error as error:
            if error.code != "not_found":
                raise
            if not self._put(thread, doc, {}):
                self._of(thread).append(id, text)

    def delete_thread(self, thread_id: str) -> None:
        if self._docs.owner:
            self._docs.delete(where=self._tag(thread_id))
        else:
            self._docs.delete(owner=self._owner(thread_id))

    def delete_for_runs(self, run_ids: Sequence[str]) -> None:
        if None in run_ids:  # it would select every checkpoint that has no run id
            raise TypeError("run_ids can't contain None")
        self._delete(self._list(None, {"metadata.run_id": {"$in": [*run_ids]}}))

    def copy_thread(self, source_thread_id: str, target_thread_id: str) -> None:
        source, target = str(source_thread_id), str(target_thread_id)
        self._docs.put_many(
            {
                "id": f"{doc.id.rpartition('/')[0]}/{self._hash(target, doc.metadata.get('namespace', ''))}",
                "text": doc.texts,
                "metadata": doc.metadata | self._tag(target),
                "owner": self._owner(target),
            }
            # In the order of the ids, so that the data is there before the checkpoints that refer to it.
            for doc in self._docs.list(self._tag(source), owner=self._owner(source), consistency="linearizable")
        )

    def get_delta_channel_history(
        self, *, config: RunnableConfig, channels: Sequence[str]
    ) -> Mapping[str, DeltaChannelHistory]:
        """Return the last stored value of each channel before a checkpoint, and the writes since then."""
        history: dict[str, DeltaChannelHistory] = {channel: {"writes": []} for channel in channels}
        missing = set(channels)
        for doc, state in islice(self._lineage(config), 1, None) if missing else ():
            for write in reversed(self._pending_writes(doc)):
                if write[1] in missing:
                    history[write[1]]["writes"].append(write)
            values = state.checkpoint["channel_values"] | self._get_blobs(doc, {}, only=missing)
            for channel in missing & values.keys():
                history[channel]["seed"] = values[channel]
            missing -= values.keys()
            if not missing:
                break
        for entry in history.values():
            entry["writes"].reverse()
        return history

    def prune(self, thread_ids: Sequence[str], *, strategy: str = "keep_latest") -> None:
        """Delete all checkpoints, or with "keep_latest" those that the latest of each namespace doesn't need."""
        if strategy not in ("keep_latest", "delete"):
            raise ValueError(f'the strategy is "keep_latest" or "delete", not {strategy!r}')
        for thread in map(str, thread_ids):
            if strategy == "delete":
                self.delete_thread(thread)
                continue
            saved = [(doc.id, doc.metadata["namespace"]) for doc in self._list(thread, {"saved": True}, texts=False)]
            kept = {id for namespace in {namespace for _, namespace in saved} for id in self._needed(thread, namespace)}
            old = {id for id, _ in saved} - kept
            self._delete(doc for doc in self._list(thread, {"saved": True}) if doc.id in old)

    def _needed(self, thread: str, namespace: str) -> Iterator[str]:
        """Return the latest checkpoint, and those from which LangGraph rebuilds its DeltaChannels."""
        missing = None
        for doc, state in self._lineage(_config(thread, namespace)):
            yield doc.id
            if missing is None:
                missing = set(state.metadata.get("counters_since_delta_snapshot") or ())
            missing -= {*state.checkpoint["channel_values"], *(blob.channel for blob in _blobs(doc))}
            if not missing:
                return

    def _lineage(self, config: RunnableConfig) -> Iterator[tuple[snipdb.Document, _State]]:
        """Go through a checkpoint and its ancestors. These are read in pages, which may also have other branches."""
        thread, namespace = _place(config)
        doc = self._find(config)
        page: dict[str, snipdb.Document] = {}
        size = 0
        while doc:
            state = self._state(doc)
            yield doc, state
            if not state.parent:
                return
            if state.parent not in page:
                # The first page reaches back to the oldest snapshot that a DeltaChannel needs.
                counters = state.metadata.get("counters_since_delta_snapshot") or {}
                size = max(2 * size, MIN_HISTORY_PAGE, *(steps + 1 for _, steps in counters.values()))
                where = {"saved": True, "namespace": namespace, "name": {"$lte": state.parent}}
                page = {found.metadata["name"]: found for found in self._list(thread, where, limit=size)}
            doc = page.get(state.parent) or self._find(_config(thread, namespace, state.parent))

    # Documents. Their owner is the thread, unless the collection has an owner: then the thread is in their metadata.

    def _owner(self, thread: str) -> tuple[str, str]:
        return self._docs.owner or ("thread", str(thread))

    def _of(self, thread: str) -> snipdb.Collection:
        """Return the collection for calls by id, which must name the owner if ids are per owner."""
        return self._docs.for_owner(self._owner(thread))

    def _tag(self, thread: str) -> dict[str, Any]:
        return {"thread": str(thread)} if self._docs.owner else {}

    # The ids sort by time, and those of a thread without a namespace after all its others.

    def _id(self, name: str, thread: str, namespace: str) -> str:
        return f"{'nested' if namespace else 'root'}/{name}/{self._hash(thread, namespace)}"

    def _part(self, name: str, thread: str) -> str:
        return f"data/{name}/{self._hash(thread, '')}"

    def _hash(self, thread: str, namespace: str) -> str:
        return blake2b("\0".join((thread, namespace, *(self._docs.owner or ()))).encode(), digest_size=16).hexdigest()

    def _find(self, config: RunnableConfig) -> snipdb.Document | None:
        thread, namespace = _place(config)
        if name := get_checkpoint_id(config):
            doc = self._of(thread).get(self._id(name, thread, namespace), consistency="linearizable")
            return doc if doc and _saved(doc) else None
        if not namespace:  # without a filter it is quicker
            last = next(self._list(thread, limit=1), None)
            if last is None or (_saved(last) and not last.metadata["namespace"]):
                return last
        return next(self._list(thread, {"saved": True, "namespace": namespace}, limit=1), None)

    def _list(self, thread: str | None, where: dict[str, Any] | None = None, **more: Any) -> Iterator[snipdb.Document]:
        scope = {"thread": {"$exists": bool(self._docs.owner)}} if thread is None else self._tag(thread)
        docs = self._docs if thread is None else self._of(thread)
        return docs.list((where or {}) | scope, order="-id", consistency="linearizable", **more)

    def _put(self, thread: str, doc: dict[str, Any], parts: dict[str, str]) -> int:
        """Create a document with its continuation documents, or replace the one that has its "revision".

        Return its new revision, or 0 if the stored document isn't as expected.
        """
        if sum(map(len, [*doc["text"], *parts.values()])) > PART:  # too much for one batch
            self._put_parts(thread, parts)
            parts.clear()
        doc = doc | {"owner": self._owner(thread), "metadata": doc["metadata"] | self._tag(thread)}
        doc["new"] = "revision" not in doc
        try:
            stored = self._docs.batch({"op": "put"} | one for one in [*self._part_documents(thread, parts), doc])
        except snipdb.Error as error:
            if error.code in ("already_exists", "revision_mismatch", "not_found"):
                return 0
            raise
        return stored[-1].revision

    def _delete(self, docs: Iterable[snipdb.Document]) -> None:
        """Delete checkpoints, and then the continuation documents that no other checkpoint refers to."""
        ids: dict[snipdb.Owner | None, list[str]] = {}
        parts: dict[str, set[str]] = {}  # by thread
        for doc in docs:
            ids.setdefault(doc.owner, []).append(doc.id)
            if names := _names([*doc.texts, *(blob.text for blob in _blobs(doc))]):
                parts.setdefault(_thread(doc), set()).update(names)
        for owner, owned in ids.items():
            of_owner(self._docs, owner).delete(owned)
        for thread, unused in parts.items():
            for doc in self._list(thread, {"blobs": {"$exists": True}}, texts=False):
                unused.difference_update(_names(blob.text for blob in _blobs(doc)))
            self._of(thread).delete([self._part(name, thread) for name in unused])

    def _state(self, doc: snipdb.Document) -> _State:
        return _State(*self._from_text(_thread(doc), doc.texts[0])[:3])

    def _tuple(self, doc: snipdb.Document, loaded: dict[str, tuple[str, bytes]]) -> CheckpointTuple:
        thread, namespace = _thread(doc), doc.metadata["namespace"]
        checkpoint, metadata, parent = self._state(doc)
        checkpoint["channel_values"] |= self._get_blobs(doc, loaded)
        return CheckpointTuple(
            config=_config(thread, namespace, checkpoint["id"]),
            checkpoint=checkpoint,
            metadata=metadata,
            parent_config=_config(thread, namespace, parent) if parent else None,
            pending_writes=[*self._pending_writes(doc)],
        )

    def _pending_writes(self, doc: snipdb.Document) -> Sequence[PendingWrite]:
        writes: dict[tuple[str, int], tuple[Any, PendingWrite]] = {}
        for text in _writes(doc):
            task, path, numbered = self._from_text(_thread(doc), text)
            for number, channel, value in numbered:
                if number < 0 or (task, number) not in writes:  # a task that is repeated keeps what it wrote first
                    writes[task, number] = writes_sort_key(path, task, number), (task, channel, value)
        return [write for _, write in sorted(writes.values(), key=itemgetter(0))]

    # Blobs.

    def _split_blobs(
        self, config: RunnableConfig, checkpoint: Checkpoint, changed: ChannelVersions
    ) -> tuple[Sequence[_Blob], dict[str, str]]:
        """Return references to all large values, and the continuation documents of those that the parent lacks."""
        encoded = ((channel, self.serde.dumps_typed(value)) for channel, value in checkpoint["channel_values"].items())
        large = sorted((one for one in encoded if len(one[1][1]) >= BLOB_BYTES), key=lambda one: -len(one[1][1]))
        values = {}
        for channel, (kind, data) in large[:MAX_BLOBS]:
            version = str(checkpoint["channel_versions"].get(channel, ""))
            digest = blake2b(kind.encode() + b" " + data, digest_size=16).hexdigest()
            values[channel] = _Blob(channel, version, digest, ""), kind, data

        def is_unchanged(old: _Blob) -> bool:
            new = values[old.channel][0] if old.channel in values else None
            # The digest alone won't do: an encrypting serializer returns other bytes each time.
            has_version = new and new.version and old.version == new.version and old.channel not in changed
            return bool(new and (old.digest == new.digest or has_version))

        inherited: dict[str, str] = {}
        if values and (parent := get_checkpoint_id(config)):
            thread, namespace = _place(config)
            id = self._id(parent, thread, namespace)
            # Even a known parent is read before it passes a value on, because somebody may have deleted it since.
            known = _seen(self._docs.name, id).blobs
            if known is None or any(map(is_unchanged, known)):
                docs = self._of(thread).get([id], texts=False, consistency="linearizable")
                inherited = {old.channel: old.text for doc in docs for old in _blobs(doc) if is_unchanged(old)}
        blobs = []
        parts: dict[str, str] = {}
        for blob, kind, data in values.values():
            text, more = (inherited[blob.channel], {}) if blob.channel in inherited else _encode(kind, data, inline=0)
            blobs.append(blob._replace(text=text))
            parts |= more
        return blobs, parts

    def _get_blobs(
        self, doc: snipdb.Document, loaded: dict[str, tuple[str, bytes]], only: set[str] | None = None
    ) -> dict[str, Any]:
        """Return values by channel. `loaded` keeps their bytes for the next checkpoint of a listing."""
        blobs = [blob for blob in _blobs(doc) if only is None or blob.channel in only]
        texts = {blob.text for blob in blobs}
        for text in loaded.keys() - texts:
            del loaded[text]
        loaded |= self._decode(_thread(doc), texts - loaded.keys())
        return {blob.channel: self.serde.loads_typed(loaded[blob.text]) for blob in blobs}

    # Encoding of values. A text holds the name of the encoding, the value, and the ids of its continuation documents.

    def _to_text(self, thread: str, value: object) -> str:
        text, parts = _encode(*self.serde.dumps_typed(value), inline=PART)
        self._put_parts(thread, parts)
        return text

    def _put_parts(self, thread: str, parts: Mapping[str, str]) -> None:
        if parts:
            self._docs.put_many(self._part_documents(thread, parts))

    def _part_documents(self, thread: str, parts: Mapping[str, str]) -> Iterator[dict[str, Any]]:
        common = {"owner": self._owner(thread), "metadata": self._tag(thread)}
        return ({"id": self._part(name, thread), "text": part, **common} for name, part in parts.items())

    def _from_text(self, thread: str, text: str) -> Any:
        return self.serde.loads_typed(self._decode(thread, {text})[text])

    def _decode(self, thread: str, texts: set[str]) -> dict[str, tuple[str, bytes]]:
        ids = {self._part(name, thread) for name in _names(texts)}
        parts = {doc.id: doc.text for doc in self._of(thread).get(ids, consistency="linearizable")}
        if len(parts) < len(ids):
            raise snipdb.Error(f"a part of a checkpoint of thread {thread!r} is gone", code="not_found")
        decoded = {}
        for text in texts:
            kind, first, *names = text.split(" ")
            data = first + "".join(parts[self._part(name, thread)] for name in names)
            decoded[text] = kind, zlib.decompress(b64decode(data))
        return decoded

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

    async def aget_delta_channel_history(
        self, *, config: RunnableConfig, channels: Sequence[str]
    ) -> Mapping[str, DeltaChannelHistory]:
        return await run_in_executor(None, self.get_delta_channel_history, config=config, channels=channels)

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


def _thread(doc: snipdb.Document) -> str:
    return str(doc.metadata.get("thread", doc.owner.id if doc.owner else ""))


def _blobs(doc: snipdb.Document) -> Sequence[_Blob]:
    return [_Blob(*blob) for blob in doc.metadata.get("blobs", ())]


def _encode(kind: str, data: bytes, *, inline: int) -> tuple[str, dict[str, str]]:
    """Return a text with the first `inline` characters of the data, and the continuation documents by name."""
    text = b64encode(zlib.compress(data, 1)).decode()
    parts = {snipdb.new_id(): text[i : i + PART] for i in range(inline, len(text), PART)}
    return " ".join([kind, text[:inline], *parts]), parts


def _names(texts: Iterable[str]) -> set[str]:
    """Return the names of the continuation documents."""
    return {name for text in texts for name in text.split(" ")[2:]}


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
