"""The rules of .gitignore files, as `snipctl import` applies them. See gitignore(5)."""

import codecs
import re
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

MAX_BYTES = 1 << 20  # of a file with rules

# One part of a pattern: ** as a folder's name, stars, a set of characters, an escaped character, or any other.
PART = re.compile(r"(?<![^/])\*{2,}(?:/|$)|\*+|\[(?:[!^]|(?![!^]))(?:\\.|[^\\])(?:\\.|[^\]\\])*\]|\\.|.")
# One member of a set: a character or a range.
MEMBER = re.compile(r"\\?(.)(?:-\\?(.))?")


class Rule(NamedTuple):
    folder: Path
    pattern: re.Pattern[str]
    """For the path below the folder."""
    negated: bool
    folders_only: bool


def rules_above(folder: Path) -> list[Rule]:
    """Return the rules that a folder inherits from the repository that it is in."""
    rules: list[Rule] = []
    for at in (folder, *folder.parents):
        if at != folder:
            rules = read_rules(at) + rules
        if (at / ".git").exists():
            return read_rules(at, ".git/info/exclude") + rules
    return []


def read_rules(folder: Path, name: str = ".gitignore") -> list[Rule]:
    """Return the rules of a file. Like git, go on without a file or a pattern that can't be read."""
    path = folder / name
    lines: list[str] = []
    rules = []
    with suppress(OSError):
        if path.is_file() and path.stat().st_size <= MAX_BYTES:
            lines = re.split(r"[\r\n]", _decode(path.read_bytes()))
    for line in lines:
        text = re.sub(r"(?<!\\) +$", "", line)
        if not text or text.startswith("#"):
            continue
        glob = text.removeprefix("!").removesuffix("/")
        anchored = glob.removeprefix("/") if "/" in glob else "**/" + glob
        with suppress(re.error):
            pattern = re.compile(PART.sub(_translate, anchored), re.DOTALL)
            rules.append(Rule(folder, pattern, text.startswith("!"), text.endswith("/")))
    return rules


def is_ignored(rules: list[Rule], path: Path) -> bool:
    """Tell whether the last rule that matches a file or a folder leaves it out."""
    is_folder = path.is_dir()
    below = {folder: path.relative_to(folder).as_posix() for folder in {rule.folder for rule in rules}}
    for rule in reversed(rules):
        if (is_folder or not rule.folders_only) and rule.pattern.fullmatch(below[rule.folder]):
            return not rule.negated
    return False


def _decode(content: bytes) -> str:
    is_utf16 = content.startswith(codecs.BOM_UTF16_LE)  # as PowerShell writes it
    text = content.decode("utf-16" if is_utf16 else "utf-8-sig", errors="replace")
    # A file that has valid UTF-8 beside the invalid bytes is only damaged.
    is_windows_1252 = "\ufffd" in text and text.replace("\ufffd", "").isascii()
    return content.decode("windows-1252", errors="replace") if is_windows_1252 else text


def _translate(match: re.Match[str]) -> str:
    """Return the regular expression for one part of a pattern."""
    part = match[0]
    if part == "?":
        return "[^/]"
    if part.startswith("*"):
        if part.endswith("/"):
            return "(?:.*/)?"
        is_all_inside = len(part) > 1 and f"/{match.string}"[match.start() :] == "/" + part  # the whole last name
        return ".+" if is_all_inside else "[^/]*"
    if part in ("[", "\\"):
        return "(?!)"  # for git, an open set or escape matches nothing
    if not part.startswith("["):
        return re.escape(part[-1])
    negation = "^" if part[1] in "!^" else ""
    members = [
        re.escape(first) + ("-" + re.escape(last) if last else "")
        for first, last in MEMBER.findall(part[1 + len(negation) : -1])
    ]
    return f"(?!/)[{negation}{''.join(members)}]"
