import re
from itertools import cycle
from pathlib import Path

import pytest


def test_readme(endpoints: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    """Run the examples as one program."""
    text = (Path(__file__).parent.parent / "README.md").read_text()
    examples = "".join(re.findall(r"```python\n(.*?)```", text, re.DOTALL))
    nodes = cycle(endpoints)
    program = re.sub(r"http://127\.0\.0\.1:800\d", lambda _: next(nodes), examples)
    exec(program, {})  # noqa: S102
    assert "Hello!" in capsys.readouterr().out
