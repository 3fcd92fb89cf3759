"""LangChain's own suites."""

import pytest
import snipdb
from langchain_core.vectorstores import VectorStore
from langchain_tests.integration_tests import (
    BaseStoreAsyncTests,
    BaseStoreSyncTests,
    VectorStoreIntegrationTests,
)

from langchain_snipdb import SnipdbByteStore, SnipdbVectorStore


class TestVectorStore(VectorStoreIntegrationTests):
    @pytest.fixture
    def vectorstore(self, db: snipdb.Client, name: str) -> VectorStore:
        return SnipdbVectorStore(db.collection(name), self.get_embeddings())


class TestByteStore(BaseStoreSyncTests[bytes]):
    @pytest.fixture
    def kv_store(self, db: snipdb.Client, name: str) -> SnipdbByteStore:
        return SnipdbByteStore(db.collection(name, analyzer="none", embedder=""))

    @pytest.fixture
    def three_values(self) -> tuple[bytes, bytes, bytes]:
        return b"", bytes(range(256)), bytes(3_000_000)


class TestByteStoreAsync(BaseStoreAsyncTests[bytes]):
    @pytest.fixture
    def kv_store(self, db: snipdb.Client, name: str) -> SnipdbByteStore:
        return SnipdbByteStore(db.collection(name, analyzer="none", embedder=""))

    @pytest.fixture
    def three_values(self) -> tuple[bytes, bytes, bytes]:
        return b"", bytes(range(256)), bytes(3_000_000)
