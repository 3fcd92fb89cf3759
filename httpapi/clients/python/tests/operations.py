"""Makes each call on documents. TestPythonCoversTheAPI compares the requests with openapi.json."""

import sys
from datetime import UTC, datetime
from typing import Any

import snipdb

notes = snipdb.Client(sys.argv[1]).collection("python", owner=("user", "ana"))
notes.put("a", "text", vectors=[1.0], wait="embedded")
notes.put_many([("b", "text")])
notes.put_file(b"text", name="c.txt")
notes.put_folder(".", sync=True, skip=lambda _: True)
notes.batch([{"op": "put", "id": "d", "text": "text"}])
notes.append("a", "more")
notes.update("a", {"title": "Title"})
notes.get("a", vectors=True)
notes.get(["a"])
notes.search("text")
notes.forget(notes.remember("fact", wait=None).id)
notes.recall("fact")
notes.page(order="id", cursor=notes.page(limit=1).next_cursor, vectors=True, partial=True)
cursor = [*notes.changes(vectors=True)][-1].cursor
next(notes.changes(cursor, follow=True, on_caught_up=lambda _: notes.delete(["a"])))

now = datetime.now(UTC)
times: dict[str, Any] = {"created_since": now, "created_before": now, "updated_since": now, "updated_before": now}
for where in ({"n": "short"}, {"n": "too long for a URL" * 500}):
    notes.page(where, order_by="n", **times)
    notes.count_by("n", where, limit=1, **times)
    notes.count_by_owner(where, limit=1, **times)
    notes.update_many(where, metadata={"n": 1}, **times)
    notes.delete(where=where, **times)
