"""A million distinct English passages from Debian's dictionaries, commentaries and manuals."""

import gzip
import html
import re
import sys
import zlib
from collections.abc import Iterator
from pathlib import Path

PACKAGES = """
    anarchism dict-devil dict-foldoc dict-gcide dict-jargon git-doc libreoffice-help-en-us linux-doc-6.1 octave-doc
    perl-doc postgresql-doc-15 python-django-doc python3.11-doc qtbase5-doc-html r-doc-html racket-doc sword-comm-mhcc
    sword-comm-tdavid sword-text-web wordnet-base
"""
MIN_WORDS = 8
MAX_WORDS = 60

BLOCK_TAG = re.compile(r"(?s)<(pre|script|style)\b.*?</\1>|</?(?:p|div|li|td|dd|dt|h\d|tr)\b[^>]*>")
# The dictionaries' sources and pronunciations, and the markup of reStructuredText and POD
MARKUP = re.compile(r'\[[^\]\n]*\]|\\[^\\\n]*\\|--[A-Z][^\n]*|:[a-z:]+:|\b[A-Z]<|[{}<>`*"]')


def without_tags(page: bytes) -> str:
    return html.unescape(re.sub(r"<[^>]*>", "", BLOCK_TAG.sub("\n\n", page.decode(errors="ignore"))))


def sword_blocks(packed: bytes) -> Iterator[bytes]:
    """Unpack a module of the SWORD project, which is a series of zlib streams with padding between them."""
    while (start := packed.find(b"\x78\x9c")) >= 0:
        stream = zlib.decompressobj()
        yield stream.decompress(packed[start:])
        packed = stream.unused_data


def prose(path: Path) -> str:
    """Return the paragraphs of a file, with empty lines between them, or nothing if it is no file of prose."""
    if path.match("wordnet/data.*"):
        return "\n\n".join(line.partition("|")[2] for line in path.read_text().splitlines())
    if path.suffix == ".dz":
        return gzip.decompress(path.read_bytes()).decode(errors="ignore")
    if path.match("*.?zz"):
        return without_tags(b"\n\n".join(sword_blocks(path.read_bytes())))
    # Where Sphinx has kept the sources of the pages, only the sources are read.
    if path.suffix == ".html" and not any((parent / "_sources").is_dir() for parent in path.parents):
        return without_tags(path.read_bytes())
    if path.suffix == ".pod" or path.full_match("**/_sources/**/*.txt"):
        return path.read_text(errors="ignore")
    return ""


def split(text: str) -> Iterator[str]:
    """Yield runs of whole sentences that don't overlap. A long sentence is cut off."""
    for paragraph in re.split(r"\n\s*\n", MARKUP.sub("", text)):
        words: list[str] = []
        for sentence in re.split(r"(?<=[.?!;])\s", paragraph):
            words += sentence.split()
            if len(words) >= MIN_WORDS:
                yield " ".join(words[:MAX_WORDS])
                words = []


def read(folder: Path, count: int) -> list[str]:
    """Return at least `count` passages of the packages that are unpacked in `folder`/debian.

    Passages that are mostly code or numbers are left out. Two with the same set of longer words count as one.
    """
    passages: dict[str, str] = {}
    for path in sorted(folder.glob("debian/**/*")):
        if not path.is_file() or re.search("index-|translations", str(path.relative_to(folder))):
            continue
        for passage in split(prose(path)):
            words = re.findall(r"\b[a-z]{2,}\b", passage.lower())
            if len(words) >= MIN_WORDS - 1 and sum(map(len, words)) > 0.66 * len(passage):
                passages.setdefault(" ".join(sorted({word for word in words if len(word) > 3})), passage)
    if len(passages) < count:
        sys.exit(
            f"{folder} has {len(passages):,} of {count:,} passages. In that folder, on Debian 12, run:\n"
            f"  apt-get download {' '.join(PACKAGES.split())}\n"
            '  for package in *.deb; do dpkg -x "$package" debian; done'
        )
    return list(passages.values())
