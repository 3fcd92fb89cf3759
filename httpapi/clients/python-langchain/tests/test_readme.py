import os
import re
from itertools import cycle
from pathlib import Path


def test_example() -> None:
    """Run the example of the README, with the nodes of this test."""
    text = (Path(__file__).parents[1] / "README.md").read_text()
    (program,) = re.findall(r"```python\n(.*?)```", text, re.DOTALL)
    nodes = cycle(os.environ["SNIPDB_ENDPOINTS"].split(","))
    program = re.sub(r'"http://127\.0\.0\.1:800\d"', lambda _: f'"{next(nodes)}"', program)
    names: dict[str, object] = {}
    exec(program, names)  # noqa: S102
    assert [doc.metadata["page"] for doc in names["found"]] == [2]  # type: ignore[attr-defined]
