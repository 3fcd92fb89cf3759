"""OpenAI's SDK gets embeddings from a node. Its embedders "offered" and "private" call the same model server."""

import os

import openai
import pytest

client = openai.OpenAI(base_url=os.environ["SNIPDB_ENDPOINTS"].split(",")[0] + "/v1", api_key="none")


def test_both_encodings_give_the_vectors_in_order() -> None:
    texts = [f"word{n}" for n in range(40)]  # more than one batch
    packed = client.embeddings.create(model="words", input=texts)  # the SDK asks for base64
    assert [item.index for item in packed.data] == list(range(len(texts)))
    assert packed.usage.total_tokens > 0
    assert len({tuple(item.embedding) for item in packed.data}) > 1
    for n in (0, 39):
        one = client.embeddings.create(model="words", input=texts[n], encoding_format="float")
        assert one.data[0].embedding == pytest.approx(packed.data[n].embedding)


def test_an_embedders_name_is_refused_with_that_of_its_model() -> None:
    assert [model.id for model in client.models.list()] == ["words"]
    with pytest.raises(openai.NotFoundError, match="stored vectors: words"):
        client.embeddings.create(model="offered", input="word")


def test_a_model_server_is_used_only_if_the_operator_allows_it() -> None:
    with pytest.raises(openai.NotFoundError, match="embeddings_api: true"):
        client.embeddings.create(model="private", input="word")
