"""The search libraries that make bench-search compares with. Each runs in this process, on one thread."""

import shutil
from pathlib import Path
from typing import NamedTuple

import faiss
import numpy as np
import qdrant_edge as qdrant
import tantivy

from cache import kept_index
from corpus import Corpus, Query, Search
from metrics import LIMIT
from workload import distinct_words

CANDIDATES = 100  # how many hits a hybrid search takes from its text side and from its vector side, as in snipdb


class Setting(NamedTuple):
    effort: int  # ef of an HNSW index, or nprobe of an IVF index
    oversampling: int  # how many candidates per requested hit are rescored with the full vectors


def qdrant_bm25() -> qdrant.Bm25:
    return qdrant.Bm25(qdrant.Bm25Config(avg_len=10))


def build_qdrant(corpus: Corpus, folder: Path) -> None:
    config = qdrant.EdgeConfig(
        vectors={"dense": qdrant.EdgeVectorParams(corpus.vectors.shape[1], qdrant.Distance.Cosine)},
        sparse_vectors={"words": qdrant.EdgeSparseVectorParams(modifier=qdrant.Modifier.Idf)},
        hnsw_config=qdrant.HnswIndexConfig(16, 100, 10_000, max_indexing_threads=1),
        quantization_config=qdrant.ScalarQuantizationConfig(qdrant.ScalarType.Int8, always_ram=True),
        optimizers=qdrant.EdgeOptimizersConfig(default_segment_number=1, max_segment_size=10_000_000),
        on_disk_payload=False,
        max_search_threads=1,
    )
    shard = qdrant.EdgeShard.create(str(folder), config)
    if len(set(corpus.owners)) > 1:
        shard.update(qdrant.UpdateOperation.create_field_index("owner", qdrant.KeywordIndexParams(is_tenant=True)))
    for field in corpus.masks:
        shard.update(qdrant.UpdateOperation.create_field_index(field, qdrant.PayloadSchemaType.Keyword))
    bm25 = qdrant_bm25()

    def point(number: int) -> qdrant.Point:
        text = corpus.texts[number]
        vectors = {"dense": corpus.vectors[number].tolist(), "words": bm25.embed_document(text)}
        payload = {"text": text, "owner": str(corpus.owners[number])}
        return qdrant.Point(number, vectors, payload | corpus.metadata(number))

    for batch in np.array_split(np.arange(len(corpus.texts)), 100):
        shard.update(qdrant.UpdateOperation.upsert_points([point(number) for number in batch.tolist()]))
    shard.optimize()
    shard.flush()
    shard.close()


class Qdrant:
    """Qdrant's engine: HNSW with its defaults, int8 with rescoring, payload indexes, and BM25 as sparse vectors."""

    name = "Qdrant"
    oversamplings = (1, 2)

    def __init__(self, corpus: Corpus, folder: Path) -> None:
        shutil.copytree(kept_index("qdrant-edge-py", build_qdrant, corpus), folder)
        self._shard = qdrant.EdgeShard.load(str(folder))
        self._bm25 = qdrant_bm25()

    def prepare(self, query: Query, setting: Setting) -> Search:
        where = None
        if query.tag or query.owner:
            field, value = (query.tag, "y") if query.tag else ("owner", query.owner)
            where = qdrant.Filter(must=[qdrant.FieldCondition(field, match=qdrant.MatchValue(value))])
        rescoring = qdrant.QuantizationSearchParams(rescore=True, oversampling=setting.oversampling)
        params = qdrant.SearchParams(hnsw_ef=setting.effort, quantization=rescoring)
        dense = qdrant.Query.Nearest(np.asarray(query.vector).tolist(), using="dense")
        if not query.text:
            request = qdrant.SearchRequest(dense, LIMIT, filter=where, params=params, with_payload=True)
            return lambda: [point.id for point in self._shard.search(request)]

        def hybrid() -> list[int]:
            words = qdrant.Query.Nearest(self._bm25.embed_query(query.text), using="words")
            sides = [
                qdrant.Prefetch(CANDIDATES, dense, filter=where, params=params),
                qdrant.Prefetch(CANDIDATES, words, filter=where),
            ]
            fused = qdrant.QueryRequest(LIMIT, query=qdrant.Fusion.Rrf(60), prefetches=sides, with_payload=True)
            return [point.id for point in self._shard.query(fused)]

        return hybrid

    def close(self) -> None:
        self._shard.close()


def build_faiss(corpus: Corpus, folder: Path) -> None:
    index = faiss.index_factory(corpus.vectors.shape[1], "IVF512,PQ192x4fs,RFlat", faiss.METRIC_INNER_PRODUCT)
    index.train(corpus.vectors[:40_000])
    index.add(corpus.vectors)
    faiss.write_index(index, str(folder / "index"))


class Faiss:
    """IVF with 4-bit product quantization and fast scan. Its filters are ready-made bitmaps, which cost nothing."""

    name = "faiss"
    oversamplings = (3, 6, 15)

    def __init__(self, corpus: Corpus) -> None:
        self._index = faiss.read_index(str(kept_index("faiss-cpu", build_faiss, corpus) / "index"))
        self._bitmaps = {tag: np.packbits(mask, bitorder="little") for tag, mask in corpus.masks.items()}

    def prepare(self, query: Query, setting: Setting) -> Search:
        selector = faiss.IDSelectorBitmap(self._bitmaps[query.tag]) if query.tag else None
        probe = faiss.SearchParametersIVF(nprobe=setting.effort, sel=selector)
        params = faiss.IndexRefineSearchParameters(k_factor=setting.oversampling, base_index_params=probe)
        batch = np.array([query.vector])

        def search() -> list[int]:
            _, numbers = self._index.search(batch, LIMIT, params=params)
            return list(numbers[0])

        return search


class Tantivy:
    """BM25 in one segment, without stemming."""

    name = "tantivy"

    def __init__(self, corpus: Corpus, folder: Path) -> None:
        schema = tantivy.SchemaBuilder()
        schema.add_text_field("text", stored=True, index_option="freq")
        schema.add_unsigned_field("id", stored=True)
        folder.mkdir()
        writer = tantivy.Index(schema.build(), str(folder)).writer(heap_size=200_000_000, num_threads=1)
        for number, text in enumerate(corpus.texts):
            document = tantivy.Document(text=text)
            document.add_unsigned("id", number)
            writer.add_document(document)
        writer.commit()
        writer.wait_merging_threads()
        self._index = tantivy.Index.open(str(folder))
        self._searcher = self._index.searcher()

    def prepare(self, query: Query) -> Search:
        words = " ".join(distinct_words(query.text))

        def search() -> list[int]:
            result = self._searcher.search(self._index.parse_query(words, ["text"]), LIMIT, count=False)
            return [self._searcher.doc(address)["id"][0] for _, address in result.hits]

        return search
