import time
from collections.abc import Sequence
from typing import Any

import snipdb
from langchain_core.indexing import RecordManager
from langchain_core.runnables import run_in_executor

from ._collections import blocking, owned_id


class SnipdbRecordManager(RecordManager):
    """Remembers for LangChain's indexing API what is in a vector store, and since when.

    Several namespaces and owners can share a collection, but not with other documents.
    """

    def __init__(self, namespace: str, collection: snipdb.Collection) -> None:
        super().__init__(namespace)
        self.collection = blocking(collection)
        owner = collection.owner
        self._owner = owner or ("namespace", namespace)
        self._where = {"namespace": namespace} if owner else {}
        self._clock = owned_id(owner, "clock", namespace) if owner else f"clock/{namespace}"

    def create_schema(self) -> None:
        """Create the namespace. Call this once before anything else."""
        self.collection.open()
        if self.collection.get(self._clock) is None:
            self.collection.put(self._clock, [], metadata={"time": 0})

    def get_time(self) -> float:
        """Return a time later than any returned before, to any process, whatever the local clock says."""

        def tick(clock: snipdb.Document) -> dict[str, Any]:
            return {"metadata": {"time": max(time.time(), clock.metadata["time"] + 1e-6)}}

        return float(self.collection.update(self._clock, tick).metadata["time"])

    def update(
        self, keys: Sequence[str], *, group_ids: Sequence[str | None] | None = None, time_at_least: float | None = None
    ) -> None:
        groups = group_ids or [None] * len(keys)
        if len(groups) != len(keys):
            raise ValueError(f"there are {len(keys)} keys and {len(groups)} groups")
        now = self.get_time()
        if time_at_least and now < time_at_least:
            raise ValueError(f"the time is {now}, and not yet {time_at_least}")
        self.collection.put_many(
            {
                "id": self._id(key),
                "text": [],
                "owner": self._owner,
                "metadata": {"key": key, "time": now, **self._where} | ({"group": group} if group is not None else {}),
            }
            for key, group in zip(keys, groups, strict=True)
        )

    def exists(self, keys: Sequence[str]) -> list[bool]:
        found = {doc.id for doc in self.collection.for_owner(self._owner).get([self._id(key) for key in keys])}
        return [self._id(key) in found for key in keys]

    def list_keys(
        self,
        *,
        before: float | None = None,
        after: float | None = None,
        group_ids: Sequence[str] | None = None,
        limit: int | None = None,
    ) -> list[str]:
        times = {name: value for name, value in (("$lt", before), ("$gt", after)) if value is not None}
        where: dict[str, Any] = self._where | ({"time": times} if times else {})
        if group_ids is not None:
            where["group"] = {"$in": list(group_ids)}
        found = self.collection.list(where, owner=self._owner, limit=limit, texts=False)
        return [doc.metadata["key"] for doc in found]

    def delete_keys(self, keys: Sequence[str]) -> None:
        self.collection.for_owner(self._owner).delete([self._id(key) for key in keys])

    def _id(self, key: str) -> str:
        owner = self.collection.owner
        return owned_id(owner, "record", self.namespace, key) if owner else f"record/{self.namespace}/{key}"

    async def acreate_schema(self) -> None:
        await run_in_executor(None, self.create_schema)

    async def aget_time(self) -> float:
        return await run_in_executor(None, self.get_time)

    async def aupdate(
        self, keys: Sequence[str], *, group_ids: Sequence[str | None] | None = None, time_at_least: float | None = None
    ) -> None:
        await run_in_executor(None, self.update, keys, group_ids=group_ids, time_at_least=time_at_least)

    async def aexists(self, keys: Sequence[str]) -> list[bool]:
        return await run_in_executor(None, self.exists, keys)

    async def alist_keys(
        self,
        *,
        before: float | None = None,
        after: float | None = None,
        group_ids: Sequence[str] | None = None,
        limit: int | None = None,
    ) -> list[str]:
        return await run_in_executor(None, self.list_keys, before=before, after=after, group_ids=group_ids, limit=limit)

    async def adelete_keys(self, keys: Sequence[str]) -> None:
        await run_in_executor(None, self.delete_keys, keys)
