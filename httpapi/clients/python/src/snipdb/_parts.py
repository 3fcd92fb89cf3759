"""Writes a document in parts after a 413, and puts the stored version back if that fails.

Each write is conditional on the revision of the previous one (optimistic concurrency), so two writers' texts can't be
mixed. A conflict that has left the texts alone, such as a patch of the metadata, only changes the expected revision.
"""

from __future__ import annotations

import json
import math
import warnings
from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import timedelta
from time import monotonic
from typing import Any

from ._calls import Reply, Request, Shielded, Steps, new_id, to_json
from ._cluster import log, warn
from ._conditions import owner_query, time_conditions
from ._copies import Version, time_patches
from ._data import owner_of, snippets
from ._errors import Error, error_of
from ._scope import MAX_TIMEOUT_FACTOR, Scope, consistency_query, doc_path, size_factor
from ._settings import given

# A document that is refused as too large is written in parts with this much JSON. nginx takes 1 MiB by default, and the
# first part also has the title and the metadata.
PART_BYTES = 512 << 10
# It names no document, so that Python shows it once.
PARTS_WARNING = (
    "snipdb: a document is too large for one write, so it is written in parts. Readers can see it incomplete, and it "
    "stays so if this program is killed. Upgrade the cluster, raise a proxy's limit, or write smaller documents"
)
TIMES_WARNING = "check the saved_at and expires_at of document %r, which couldn't be set after its parts: %s"
# How often the stored version is read, if others keep changing it before the first part.
MAX_PART_ATTEMPTS = 5
# What a line of an export has before its snippets is put back unparsed, so numbers keep their digits.
SNIPPETS_FIELD = b',"snippets":'
MAX_CONFLICTS = 20  # attempts of one later write, while others change the document but not its texts
MIN_UNDO_TIMEOUT = 30.0  # seconds; a short timeout of the client must not cost the stored text


def put_in_parts(scope: Scope, id: str, whole: Request, body: dict[str, Any]) -> Steps[Reply]:
    """Repeat a put with its first part only, and append the others. After any exception, undo that."""
    warnings.warn(PARTS_WARNING, RuntimeWarning, stacklevel=1)
    first, *others = parts_of(body["snippets"])
    # The idempotency key stays the same: an earlier attempt may have stored the whole document at another node.
    whole.body = to_json(body | {"snippets": first})
    whole.timeout_factor = 1
    whole.query.pop("wait", None)  # the document would be incomplete for longer
    writer = _Writer(scope, id, split=bool(body.get("split")))
    try:
        reply = yield from writer.begin(whole, first, body["snippets"])
        for part in others:
            reply = yield from writer.append(part)
    except GeneratorExit:  # nobody carries out further steps
        raise
    except BaseException as error:
        if writer.revision or writer.in_doubt:
            yield Shielded(_undo_after(error, writer, len(body["snippets"])))
        raise
    return (yield from writer.keep_times(body, writer.old, reply))


def _undo_after(error: BaseException, writer: _Writer, total: int) -> Steps[None]:
    """Undo the parts, and say in the error or in a warning what has become of the document."""
    stored = len(writer.texts)
    try:
        yield from writer.undo()
    except Exception as failure:  # noqa: BLE001  # the caller is to get the first error
        state = f"only the beginning was stored, at least {stored} of {total} texts"
        if not stored:
            state = "the beginning alone may be stored"
        state += f", and undoing that has failed: {getattr(failure, 'detail', failure)}"
        if isinstance(error, Error):
            error.detail += f"; {state}"
            error.outcome = "unknown"  # "not_applied" would promise that the old version is still there
        else:
            warn(f"document {writer.id!r}: {state}")
        return
    if isinstance(error, Error):
        error.detail += "; the earlier parts were undone"
        error.outcome = "not_applied"


class _Writer:
    """The conditional writes to one document, and what they have stored so far."""

    def __init__(self, scope: Scope, id: str, *, split: bool) -> None:
        self.scope = scope
        self.id = id
        self.split = split
        self.old: Version | None = None
        self.revision = 0
        self.texts: list[str] = []
        self.snippet_count = 0
        """It differs from the number of texts if the nodes split them."""
        self.in_doubt: tuple[Request, list[str]] | None = None
        """A write with an unknown outcome, and the document's texts if it is applied."""

    def begin(self, request: Request, part: Sequence[Any], whole: Sequence[Any]) -> Steps[Reply]:
        """Read the stored version, and replace it by the first part."""
        own_condition = "If-Match" in request.headers or "If-None-Match" in request.headers
        headers = request.headers
        attempts = 0
        while True:
            attempts += 1
            try:
                old = yield from _stored_version(self.scope, self.id)
                if old:
                    yield from _check_quota(self.scope, json.loads(old.line), whole)
            except Error as error:
                error.outcome = "unknown" if request.in_doubt else "not_applied"
                raise
            self.old = old
            if not own_condition:  # otherwise an undo could lose what another writer stores in between
                request.headers = headers | ({"If-Match": f'"{old.revision}"'} if old else {"If-None-Match": "*"})
            try:
                return (yield from self._attempt(self.scope._send_put, request, _contents(part)))
            except Error as error:
                if own_condition or error.code not in ("revision_mismatch", "already_exists"):
                    raise
                if attempts == MAX_PART_ATTEMPTS:
                    if not old and self.scope.owner:  # the id is taken, but this owner can't read the document
                        error.code, error.status = "owner_conflict", 409
                    raise
            headers = headers | {"Idempotency-Key": new_id()}  # the nodes have stored their refusal under the old one

    def append(self, part: Sequence[Any]) -> Steps[Reply]:
        body = given({"snippets": part, "split": self.split or None})
        return self._write("POST", to_json(body), self.texts + _contents(part), "/snippets")

    def keep_times(self, new: dict[str, Any], old: Version | None, written: Reply) -> Steps[Reply]:
        """Give parts the times of one put, and return the reply to the last part, with the new revision.

        The texts are stored already, so a failure is only logged.
        """
        if not new.get("created_at") and not new.get("expires_at"):
            return written
        try:
            if old and self.split and (stored := (yield from self.scope.get(self.id, consistency="linearizable"))):
                new = new | {"snippets": snippets(stored.texts, None, None)}  # only the nodes know how they are split
            for patch in time_patches(new, old):
                written.body = (yield from self._write("PATCH", to_json(patch), self.texts)).body
        except Error as error:
            # With these codes, the cluster is too old for saved_at, or the texts have changed since.
            if error.code not in ("invalid_json", "invalid_field", "revision_mismatch", "not_found"):
                log.warning(TIMES_WARNING, self.id, error)
        except ValueError as error:  # the nodes have taken a time that datetime can't hold
            log.warning(TIMES_WARNING, self.id, error)
        return written

    def undo(self) -> Steps[None]:
        """Put the stored version back, or delete a new document, unless somebody else has changed the texts."""
        timeout = max(self.scope._cluster.timeout, MIN_UNDO_TIMEOUT)
        line = self.old.line if self.old else None
        self.scope = self.scope.until(monotonic() + timeout * (1 + size_factor(line)))
        # A first part may still be on its way, and texts that the nodes have split can't be recognized. Repeating the
        # write with its idempotency key tells its result.
        if self.in_doubt and (self.split or not self.revision):
            try:
                yield from self._attempt(self.scope._call, *self.in_doubt)
            except Error:
                if not self.revision and not (yield from self._adopt_revision()):
                    raise
        if line:
            yield from self._put_back(line)
        else:
            yield from self._write("DELETE", None, [])

    def _put_back(self, line: bytes) -> Steps[None]:
        """Store a line of an export in as few writes as pass."""
        head = line.rpartition(SNIPPETS_FIELD)[0]
        original = json.loads(line)
        texts = original["snippets"]
        self.split = False
        done = 0
        count = len(texts)
        while True:
            part = texts[done : done + count]
            try:
                if done:
                    reply = yield from self.append(part)
                else:
                    reply = yield from self._write("PUT", head + SNIPPETS_FIELD + to_json(part) + b"}", _contents(part))
            except Error as error:
                if error.status != 413 or len(part) <= 1:
                    raise
                count = len(part) // 2
                continue
            done += len(part)
            if done == len(texts):
                yield from self.keep_times(original, None, reply)
                return

    def _write(self, method: str, body: bytes | None, texts: list[str], subpath: str = "") -> Steps[Reply]:
        """Send a write after which the document has these texts, on condition that it still has this writer's."""
        conflicts = 0
        while True:
            path = doc_path(self.id) + subpath
            request = self.scope._request(method, path, {} if body else None, revision=self.revision)
            request.body = body
            if self.scope._deadline < math.inf:  # a write of the undo may take all the time that is left
                request.timeout_factor = math.inf
            try:
                return (yield from self._attempt(self.scope._by_id, request, texts))
            except Error as error:
                conflicts += 1
                may_retry = error.code == "revision_mismatch" and conflicts < MAX_CONFLICTS
                if not may_retry or not (yield from self._adopt_revision()):
                    raise

    def _attempt(self, send: Callable[[Request], Steps[Reply]], request: Request, texts: list[str]) -> Steps[Reply]:
        """Send a write, and record its result. An exception other than a certain refusal leaves the write in doubt."""
        earlier = self.in_doubt
        self.in_doubt = (request, texts)
        try:
            reply = yield from send(request)
        except Error as error:
            if error.outcome == "not_applied" or error.code == "idempotency_key_reused":
                self.in_doubt = earlier
            raise
        if request.method != "DELETE":
            self._record(json.loads(reply.body), texts)
        return reply

    def _adopt_revision(self) -> Steps[bool]:
        """Read the document, and take its revision if its texts are still this writer's."""
        found = yield from self.scope._read_by_id(doc_path(self.id), consistency_query("linearizable"))
        stored = found.get("snippets", [])
        if self.in_doubt and _contents(stored) == self.in_doubt[1]:
            self._record(found, self.in_doubt[1])
            return True
        # The revisions of the snippets also cover texts that the nodes have split. But a client's vector raises one.
        is_untouched = len(stored) == self.snippet_count and all(one["revision"] <= self.revision for one in stored)
        if not self.revision or not (is_untouched or _contents(stored) == self.texts):
            return False
        self._record(found, self.texts)
        return True

    def _record(self, doc: Mapping[str, Any], texts: list[str]) -> None:
        self.texts = texts
        self.snippet_count = doc["snippet_count"]
        self.revision = doc["revision"]
        self.in_doubt = None  # its condition can't hold any more


def _contents(part: Sequence[Any]) -> list[str]:
    return [snippet["content"] for snippet in part]


def _stored_version(scope: Scope, id: str) -> Steps[Version | None]:
    """Return what an undo needs of a document, if it exists.

    Only an export has all that a put needs, but it has no revision. It is read second, so a write on condition of
    that revision proves that both belong together.
    """
    for _ in range(MAX_PART_ATTEMPTS):
        found = yield from scope.get(id, consistency="linearizable")
        if found is None:
            return None
        # An export can't select by id, so it selects by the millisecond of the last change.
        times = time_conditions(None, None, found.updated_at, found.updated_at + timedelta(milliseconds=1))
        query = times | owner_query(found.owner) | consistency_query("linearizable")
        try:
            lines = yield from _export(scope, query | {"with_saved_at": "true"})
        except Error as error:
            if error.code != "invalid_parameter":  # which an older cluster responds with
                raise
            lines = yield from _export(scope, query)
        for line in lines.splitlines():
            exported = json.loads(line)
            if (exported["id"], owner_of(exported)) == (id, found.owner):
                return Version(found.revision, found.updated_at, line)
    raise Error("others keep changing the document; try again", code="write_conflict", status=409)


def _export(scope: Scope, query: dict[str, Any]) -> Steps[bytes]:
    request = Request("GET", scope._path + "/export", query=query)
    request.timeout_factor = MAX_TIMEOUT_FACTOR
    return (yield from scope._call(request)).body


def _check_quota(scope: Scope, old: dict[str, Any], texts: Sequence[Any]) -> Steps[None]:
    """Refuse to replace a document of an owner that is above its quota and would stay so.

    The first part would pass if it is smaller. But the last wouldn't, and neither would the stored version.
    """
    owner = owner_of(old)
    if owner is None:
        return
    try:
        settings = yield from scope._read("", {})
    except Error as error:
        if error.status != 403:
            raise
        # A token for one owner gets the settings only as the response to a put that changes nothing.
        settings = json.loads((yield from scope._call(scope._request("PUT", "", {}))).body)
    limit = settings.get("quota", {}).get("bytes")
    if not limit:
        return
    usage = yield from scope._read("/usage", owner_query(owner) | consistency_query("linearizable"))
    used = sum(item["bytes"] for item in usage["items"])
    requested = _quota_bytes(texts) - _quota_bytes(old["snippets"])
    if min(used, used + requested) > limit:
        quota = {"resource": "bytes", "limit": limit, "used": used, "requested": max(requested, 0)}
        detail = f"the owner has {used} bytes, which is above its quota of {limit}; delete documents first"
        raise error_of({"code": "quota_exceeded", "quota": quota}, detail, status=403)


def parts_of(texts: list[dict[str, Any]]) -> Iterator[list[dict[str, Any]]]:
    """Split the texts of a document."""
    part: list[dict[str, Any]] = []
    size = 0
    for text in texts:
        length = len(to_json(text))
        if part and size + length > PART_BYTES:
            yield part
            part, size = [], 0
        part.append(text)
        size += length
    yield part


def _quota_bytes(texts: Sequence[Any]) -> int:
    """Return about how much snippets count toward a quota. An embedder's vectors are free."""
    vectors = (text.get("vector_base64", "") for text in texts if text.get("embedded_by") != "embedder")
    return sum(len(text["content"].encode()) for text in texts) + sum(map(len, vectors)) * 3 // 4
