"""Client for snipdb, a replicated database for the memory of AI agents."""

import logging

from ._calls import new_id
from ._client import AsyncClient, AsyncCollection, Client, Collection
from ._cluster import __version__
from ._data import (
    Boost,
    Change,
    CollectionInfo,
    Correction,
    Document,
    Evidence,
    Explanation,
    FileResult,
    FolderResult,
    Hit,
    Hits,
    Neighbor,
    OperationResult,
    Owner,
    Page,
    Quota,
    Usage,
)
from ._errors import Error, PutManyError, QuotaError
from ._facts import Fact, Facts, Forgotten, Remembered, ReturningFact
from ._local import local
from ._values import json_value

logging.getLogger(__name__).addHandler(logging.NullHandler())

__all__ = [
    "AsyncClient",
    "AsyncCollection",
    "Boost",
    "Change",
    "Client",
    "Collection",
    "CollectionInfo",
    "Correction",
    "Document",
    "Error",
    "Evidence",
    "Explanation",
    "Fact",
    "Facts",
    "FileResult",
    "FolderResult",
    "Forgotten",
    "Hit",
    "Hits",
    "Neighbor",
    "OperationResult",
    "Owner",
    "Page",
    "PutManyError",
    "Quota",
    "QuotaError",
    "Remembered",
    "ReturningFact",
    "Usage",
    "__version__",
    "json_value",
    "local",
    "new_id",
]
