"""Writes a document in several requests ("parts") after it was refused as too large (413).

If a part fails, the previous version of the document is restored.

Each part is conditional on the revision that the previous part produced (optimistic concurrency), so two writers' texts
can't be mixed. If somebody else changes the document but not its texts, for example by patching the metadata, the part
is retried with the new revision.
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

# The size limit for the snippets in one part of an oversized document, in bytes of JSON. It is half of nginx's default
# limit of 1 MiB, to leave room for the title and the metadata in the first part.
PART_BYTES = 512 << 10
# The warning doesn't name the document. Its text is thus always the same, and Python shows it only once.
PARTS_WARNING = (
    "snipdb: a document is too large for one write, so it is written in parts. Readers can see it incomplete, and it "
    "stays so if this program is killed. Upgrade the cluster, raise a proxy's limit, or write smaller documents"
)
TIMES_WARNING = "check the saved_at and expires_at of document %r, which couldn't be set after its parts: %s"
# The maximum number of attempts to read the stored version and write the first part, if other writers keep changing the
# document in between.
MAX_PART_ATTEMPTS = 5
# To restore a document, the client cuts its exported JSON at this field, and sends everything before the cut verbatim.
# Parsing and encoding it again could round numbers in the metadata.
SNIPPETS_FIELD = b',"snippets":'
# The maximum number of attempts for each write after the first part, if other writers keep changing the document
# without touching its texts.
MAX_CONFLICTS = 20
# An undo gets at least this many seconds, so that a short client timeout can't cause the old text to be lost.
MIN_UNDO_TIMEOUT = 30.0


def put_in_parts(scope: Scope, id: str, whole: Request, body: dict[str, Any]) -> Steps[Reply]:
    """Resend the refused write with only its first part, then append the other parts.

    After any exception, the parts written so far are undone.
    """
    warnings.warn(PARTS_WARNING, RuntimeWarning, stacklevel=1)
    first, *others = parts_of(body["snippets"])
    # The first part reuses the idempotency key of the whole write. An earlier attempt through another node may have
    # stored everything, and the first part must not be applied on top of that.
    whole.body = to_json(body | {"snippets": first})
    whole.timeout_factor = 1
    whole.query.pop("wait", None)  # waiting for vectors here would leave the document incomplete for longer
    writer = _Writer(scope, id, split=bool(body.get("split")))
    try:
        reply = yield from writer.begin(whole, first, body["snippets"])
        for part in others:
            reply = yield from writer.append(part)
    except GeneratorExit:  # the generator is being closed, so it can't yield the steps of an undo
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
    except Exception as failure:  # noqa: BLE001  # the caller must get the original error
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
    """Writes the parts of one document with conditional requests, and tracks what has been stored so far."""

    def __init__(self, scope: Scope, id: str, *, split: bool) -> None:
        self.scope = scope
        self.id = id
        self.split = split
        self.old: Version | None = None
        self.revision = 0
        self.texts: list[str] = []
        self.snippet_count = 0
        """The number of stored snippets. It differs from len(self.texts) if the nodes split the texts."""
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
            # Make the first part conditional on the version just read. Otherwise another writer could store a version
            # in between, which an undo would replace with the older one.
            if not own_condition:
                request.headers = headers | ({"If-Match": f'"{old.revision}"'} if old else {"If-None-Match": "*"})
            try:
                return (yield from self._attempt(self.scope._settings.write, request, _contents(part)))
            except Error as error:
                if own_condition or error.code not in ("revision_mismatch", "already_exists"):
                    raise
                if attempts == MAX_PART_ATTEMPTS:
                    if not old and self.scope.owner:  # the id is taken, but this owner can't read the document
                        error.code, error.status = "owner_conflict", 409
                    raise
            # The retry needs a new idempotency key, because the nodes have stored their refusal under the old key.
            headers = headers | {"Idempotency-Key": new_id()}

    def append(self, part: Sequence[Any]) -> Steps[Reply]:
        body = given({"snippets": part, "split": self.split or None})
        return self._write("POST", to_json(body), self.texts + _contents(part), "/snippets")

    def keep_times(self, new: dict[str, Any], old: Version | None, written: Reply) -> Steps[Reply]:
        """Patch the document's timestamps to those that a single put would have set.

        Return `written`, the reply to the last part, updated to the new revision. The texts are already stored, so a
        failure is only logged.
        """
        if not new.get("created_at") and not new.get("expires_at"):
            return written
        try:
            if old and self.split and (stored := (yield from self.scope.get(self.id, consistency="linearizable"))):
                # If the nodes have split the texts, compare the stored snippets: the client can't predict the split.
                new = new | {"snippets": snippets(stored.texts, None, None)}
            for patch in time_patches(new, old):
                written.body = (yield from self._write("PATCH", to_json(patch), self.texts)).body
        except Error as error:
            # These codes need no warning. They mean that the cluster is too old for saved_at, or that somebody else has
            # since changed the texts or deleted the document.
            if error.code not in ("invalid_json", "invalid_field", "revision_mismatch", "not_found"):
                log.warning(TIMES_WARNING, self.id, error)
        except ValueError as error:  # the nodes have accepted a timestamp that datetime can't represent
            log.warning(TIMES_WARNING, self.id, error)
        return written

    def undo(self) -> Steps[None]:
        """Restore the previous version, or delete the document if it is new.

        The undo fails if somebody else has changed the texts meanwhile.
        """
        timeout = max(self.scope._cluster.timeout, MIN_UNDO_TIMEOUT)
        line = self.old.line if self.old else None
        self.scope = self.scope.until(monotonic() + timeout * (1 + size_factor(line)))
        # Reading the document usually shows whether a write with an unknown outcome was applied. That doesn't work for
        # the first part, which may still be in flight, or for texts that the nodes split, which no longer equal what
        # was sent. In those cases, repeat the write with the same idempotency key to learn its result.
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
        """Restore a document from its exported line.

        The first request has all snippets, and each 413 halves the number of snippets per request.
        """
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
        """Send a write, on condition that nobody else has changed the texts. `texts` are the texts after the write."""
        conflicts = 0
        while True:
            path = doc_path(self.id) + subpath
            request = self.scope._request(method, path, {} if body else None, revision=self.revision)
            request.body = body
            if self.scope._deadline < math.inf:  # only an undo has a deadline, and may use all the time that is left
                request.timeout_factor = math.inf
            try:
                return (yield from self._attempt(self.scope._by_id, request, texts))
            except Error as error:
                conflicts += 1
                may_retry = error.code == "revision_mismatch" and conflicts < MAX_CONFLICTS
                if not may_retry or not (yield from self._adopt_revision()):
                    raise

    def _attempt(self, send: Callable[[Request], Steps[Reply]], request: Request, texts: list[str]) -> Steps[Reply]:
        """Send a write, and record its result.

        After an exception, the write is recorded as possibly applied ("in doubt"), unless the error proves that it was
        refused.
        """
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
        """Read the document, and report whether its texts are still those that this writer has stored.

        If so, the next write expects the document's current revision.
        """
        found = yield from self.scope._read_by_id(doc_path(self.id), consistency_query("linearizable"))
        stored = found.get("snippets", [])
        if self.in_doubt and _contents(stored) == self.in_doubt[1]:
            self._record(found, self.in_doubt[1])
            return True
        # The texts are unchanged if no snippet is newer than this writer's last write, or if their contents are equal.
        # Both checks are needed. Contents differ if the nodes have split the texts, and a snippet's revision also rises
        # when a client only sets its vector.
        is_untouched = len(stored) == self.snippet_count and all(one["revision"] <= self.revision for one in stored)
        if not self.revision or not (is_untouched or _contents(stored) == self.texts):
            return False
        self._record(found, self.texts)
        return True

    def _record(self, doc: Mapping[str, Any], texts: list[str]) -> None:
        self.texts = texts
        self.snippet_count = doc["snippet_count"]
        self.revision = doc["revision"]
        # A write that was in doubt can no longer be applied, because it expects an older revision.
        self.in_doubt = None


def _contents(part: Sequence[Any]) -> list[str]:
    return [snippet["content"] for snippet in part]


def _stored_version(scope: Scope, id: str) -> Steps[Version | None]:
    """Read the stored version of a document, so that an undo can restore it. Return None if there is none.

    This takes two reads: a get for the revision, and then an export, which has all the data to restore but no revision.
    If a write that is conditional on the revision succeeds later, the document can't have changed between the two
    reads.
    """
    for _ in range(MAX_PART_ATTEMPTS):
        found = yield from scope.get(id, consistency="linearizable")
        if found is None:
            return None
        # An export can't select by id, so it selects by the millisecond of the last change.
        times = time_conditions(None, None, found.updated_at, found.updated_at + timedelta(milliseconds=1))
        query = times | owner_query(found.owner) | consistency_query("linearizable")
        lines = yield from _export(scope, query | {"with_saved_at": "true"})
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
    """Refuse to replace a document if its owner is over quota, both now and after the replacement.

    The nodes would accept the first part if it shrinks the document. They would then refuse a later part, and also the
    undo, which would leave the document truncated.
    """
    owner = owner_of(old)
    if owner is None:
        return
    try:
        settings = yield from scope._read("", {})
    except Error as error:
        if error.status != 403:
            raise
        # A token that is limited to one owner may not GET the settings. It may send an empty PUT, which changes nothing
        # and returns them.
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
    """Group the texts of a document into parts of up to PART_BYTES. A larger text gets a part of its own."""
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
    """Estimate how many bytes of a quota the snippets use. Vectors that an embedder has made don't count."""
    vectors = (text.get("vector_base64", "") for text in texts if text.get("embedded_by") != "embedder")
    return sum(len(text["content"].encode()) for text in texts) + sum(map(len, vectors)) * 3 // 4
