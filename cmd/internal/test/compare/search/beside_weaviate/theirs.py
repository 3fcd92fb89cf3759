"""Weaviate, called with its Python client over gRPC. A snippet is an object, and an owner may be a tenant."""

import sys
import uuid
from pathlib import Path
from typing import Any

import weaviate
from weaviate.classes.config import Configure, DataType, Property, Tokenization
from weaviate.classes.data import DataObject
from weaviate.classes.init import AdditionalConfig, Timeout
from weaviate.classes.query import Filter, MetadataQuery

from beside_weaviate.namespace import HOST, Namespace
from beside_weaviate.snippets import Document, Snippets
from beside_weaviate.system import System
from corpus import Query
from metrics import LIMIT
from server import CALL_TIMEOUT, JSON

COLLECTION = "Memory"
INDEXES = {"HNSW": Configure.VectorIndex.hnsw, "flat": Configure.VectorIndex.flat}


class Weaviate(System):
    def __init__(self, namespace: Namespace, parent: Path, nodes: int, snippets: Snippets, index: str) -> None:
        super().__init__(f"Weaviate, {index}", parent, nodes, snippets)
        self._namespace = namespace
        self._index = index
        self._tenants = snippets.owner_names if snippets.has_tenants else []

    def start(self) -> None:
        self.servers = self._running.enter_context(self._namespace.serve_weaviate(self.folder, self.ports))
        config = AdditionalConfig(timeout=Timeout(query=CALL_TIMEOUT, insert=CALL_TIMEOUT))
        port = self.ports[0]
        # One of the checks would ask PyPI for the client's newest version.
        self._client = weaviate.connect_to_local(HOST, port, port + 1, additional_config=config, skip_init_checks=True)
        self._running.callback(self._client.close)
        self._all = self._client.collections.use(COLLECTION)
        self._by_tenant = {tenant: self._all.with_tenant(tenant) for tenant in self._tenants}

    def create(self) -> None:
        """Create a word index only for the text, and filter indexes only for the metadata."""
        labels = ["source", "tag", "first", *([] if self._tenants else ["owner"])]
        label = {"data_type": DataType.TEXT, "tokenization": Tokenization.FIELD, "index_searchable": False}
        self._client.collections.create(
            COLLECTION,
            vector_config=Configure.Vectors.self_provided(vector_index_config=INDEXES[self._index]()),
            multi_tenancy_config=Configure.multi_tenancy(enabled=bool(self._tenants)),
            replication_config=Configure.replication(factor=len(self.ports)),
            properties=[
                Property(name="content", data_type=DataType.TEXT, index_filterable=False),
                Property(name="index", data_type=DataType.INT, index_filterable=False),
                *(Property(name=name, **label) for name in labels),
            ],
        )
        if self._tenants:
            self._all.tenants.create(self._tenants)

    def _of(self, owner: str) -> Any:
        return self._by_tenant[owner] if self._tenants else self._all

    def _objects(self, document: Document) -> list[JSON]:
        labels = document.metadata() | ({} if self._tenants else {"owner": document.owner})
        return [
            {
                "uuid": uuid.uuid5(uuid.NAMESPACE_OID, f"{document.id}/{index}"),
                "vector": self.snippets.vectors[number].tolist(),
                "properties": {"content": self.snippets.texts[number], "index": index, **labels},
            }
            for index, number in enumerate(document.numbers)
        ]

    def load(self, documents: list[Document]) -> None:
        with self._client.batch.fixed_size(batch_size=500, concurrent_requests=2) as batch:
            for document in documents:
                for fields in self._objects(document):
                    batch.add_object(COLLECTION, tenant=document.owner if self._tenants else None, **fields)
        if failed := self._client.batch.failed_objects:
            sys.exit(f"{self.name} refuses an object: {failed[0].message}")

    def put(self, document: Document) -> None:
        answer = self._of(document.owner).data.insert_many([DataObject(**fields) for fields in self._objects(document)])
        if answer.has_errors:
            sys.exit(f"{self.name} refuses {document.id}: {str(answer.errors)[:500]}")

    def search(self, query: Query) -> list[int]:
        searches = self._of(query.owner).query
        options = {
            "limit": LIMIT,
            "filters": Filter.by_property("tag").equal(query.tag) if query.tag else None,
            "return_metadata": MetadataQuery(score=bool(query.text), distance=not query.text),
        }
        if query.vector is None:
            answer = searches.bm25(query.text, **options)
        elif query.text:
            answer = searches.hybrid(query.text, vector=query.vector.tolist(), **options)
        else:
            answer = searches.near_vector(query.vector.tolist(), **options)
        hits = [hit.properties for hit in answer.objects]
        pairs = [(str(int(hit["first"]) + hit["index"]), hit["content"]) for hit in hits]
        return self.snippets.numbers(self.name, pairs)

    def count(self) -> int:
        parts = list(self._by_tenant.values()) or [self._all]
        return sum(part.aggregate.over_all(total_count=True).total_count for part in parts)
