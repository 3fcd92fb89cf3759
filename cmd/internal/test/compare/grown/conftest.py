import os
from pathlib import Path

import pytest

from run import Settings


@pytest.fixture
def settings(tmp_path: Path) -> Settings:
    return Settings(Path(os.environ["SNIPDB_PROGRAM"]), Path(os.environ["SNIPCTL_PROGRAM"]), tmp_path / "loaded")
