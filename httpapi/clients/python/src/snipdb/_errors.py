from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Literal

Outcome = Literal["not_applied", "unknown"]


class Error(Exception):
    """A call that failed. Programs branch on `code`; openapi.json lists the codes."""

    code: str
    """The node's code, such as "not_found", or "" if no node responded."""
    detail: str
    """What is wrong, and what to do."""
    outcome: Outcome | None
    """For a write, "not_applied" (it never will be) or "unknown" (all or a part may be stored). None for a read."""
    request_id: str
    """Finds the request in the nodes' logs."""
    status: int
    """The HTTP status, 0 if no node responded."""
    field: str
    """The wrong field or parameter, if it is about one."""
    id: str
    """The document, if the call sent several."""
    operation: int | None = None
    """Which operation of a batch was refused, from 0."""
    attempts: int
    """How many requests were sent."""

    def __init__(
        self, detail: str, *, code: str = "", outcome: Outcome | None = None, status: int = 0, **more: Any
    ) -> None:
        self.code = code
        self.detail = detail
        self.outcome = outcome
        self.status = status
        self.request_id = more.get("request_id", "")
        self.field = more.get("field", "")
        self.id = more.get("id", "")
        self.operation = more.get("operation")
        self.attempts = more.get("attempts", 1)
        super().__init__(detail)

    def __str__(self) -> str:
        text = f"{self.code}: {self.detail}" if self.code else self.detail
        if self.id:
            text += f" (document {self.id!r})"
        if self.outcome == "unknown":
            text += "; the write may have been applied"
        return f"{text}; request {self.request_id}" if self.request_id else text

    def __repr__(self) -> str:
        return f"{type(self).__name__}({str(self)!r})"

    def __reduce__(self) -> tuple[Any, ...]:
        return Exception.__new__, (type(self), *self.args), vars(self)  # subclasses have other parameters


class QuotaError(Error):
    """A write that would take its owner beyond the collection's quota. The code is "quota_exceeded"."""

    resource: str
    """Which limit it is: "documents" or "bytes"."""
    limit: int
    used: int
    """How much the owner had before the write."""
    requested: int
    """How much the write would have added."""

    def __init__(self, detail: str, quota: Mapping[str, Any], **more: Any) -> None:
        super().__init__(detail, code="quota_exceeded", **more)
        self.resource = quota.get("resource", "")
        self.limit = quota.get("limit", 0)
        self.used = quota.get("used", 0)
        self.requested = quota.get("requested", 0)


def error_of(problem: Mapping[str, Any], detail: str, **more: Any) -> Error:
    """Return the error for a node's problem details, or for the result of an import's line."""
    code = problem.get("code", "")
    if code == "quota_exceeded":
        return QuotaError(detail, problem.get("quota", {}), **more)
    return Error(detail, code=code, **more)


class PutManyError(Error):
    """put_many, put_file or put_folder stored all documents but these. It has the code and the id of the first."""

    errors: list[Error]
    """One error for each document that was refused; of a file, for the first 100."""

    def __init__(self, errors: list[Error], refused: int = 0, *, changed: bool = False) -> None:
        first = errors[0]
        outcome: Outcome = "unknown" if any(error.outcome == "unknown" for error in errors) else "not_applied"
        super().__init__(
            f"{refused or len(errors)} documents were refused, the others are stored. The first: {first.detail}",
            code=first.code, outcome=outcome, status=first.status, id=first.id,
        )  # fmt: skip
        self.errors = errors
        after_changes(self, changed=changed)


def after_changes(error: Error, *, changed: bool) -> None:
    """Set the error's outcome to "unknown" if the call has already changed documents.

    "not_applied" would wrongly promise that nothing has changed.
    """
    if changed:
        error.outcome = "unknown"


@contextmanager
def before_write() -> Iterator[None]:
    """Wrap a read that prepares a write, and give the read's error the outcome "not_applied".

    To the caller, it is the write that has failed, and a failed write must have an outcome.
    """
    try:
        yield
    except Error as error:
        error.outcome = error.outcome or "not_applied"
        raise
