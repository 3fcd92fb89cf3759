"""How often a question about yesterday finds the user's own yesterday, with and without the field `now`."""

import random
import re
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta, timezone

from node import Node, serve
from readers import DataSet
from report import print_table, progress, short_name
from server import JSON

# Conversations of LoCoMo, and those of their sessions on which no rule or constant was chosen.
USERS = ("conv-42", "conv-44", "conv-48", "conv-50")
SESSIONS = slice(12, 24)
# A user has as many chats as there are questions, one for each day. The question with a chat's number asks for it.
QUESTIONS = (
    "What did we chat about yesterday?",
    "What happened yesterday?",
    "Sum up our discussion from yesterday.",
    "Can you recall what I said yesterday?",
    "What was I worried about yesterday?",
    "Which topics did we cover yesterday?",
    "Did I ask you anything yesterday?",
    "What were the main points yesterday?",
    "What did you suggest yesterday?",
    "Catch me up on yesterday's chat.",
    "What story did I tell yesterday?",
    "Yesterday, what were we going over?",
)
# The offset in hours, and the local hour at which the user asks.
SETTINGS = {
    "UTC, 15:00": (0, 15),
    "Tokyo, 08:00": (9, 8),
    "Tokyo, 15:00": (9, 15),
    "Los Angeles, 15:00": (-8, 15),
    "Los Angeles, 18:00": (-8, 18),
}
HAS_DATE = re.compile(
    r"\d|\b(last|ago|yesterday|January|February|March|April|May|June|July|August|September|October|November|December)\b"
)

# For each row of the table and each of its questions, whether the search succeeds without `now`, and with it.
Results = dict[str, list[list[bool]]]


@dataclass
class User:
    chats: list[JSON]
    topics: dict[str, str]  # by a chat's id, a question that only this chat answers


def users_of(data: DataSet) -> list[User]:
    topics: dict[str, str] = {}
    for question in data.queries:
        sessions = {id for id, _ in question.relevant}
        if len(sessions) == 1 and not HAS_DATE.search(question.text):
            topics.setdefault(sessions.pop(), question.text)
    chats = ([chat for chat in data.documents if chat["owner"]["id"] == name] for name in USERS)
    return [User(own[SESSIONS], topics) for own in chats]


def users_time(offset: int, hour: int) -> datetime:
    """Return that local hour within today in UTC, which is the day from which a search without `now` counts."""
    in_utc = datetime.now(UTC).replace(hour=(hour - offset) % 24, minute=0, second=0, microsecond=0)
    return in_utc.astimezone(timezone(timedelta(hours=offset)))


def dated(chats: list[JSON], yesterday: int, now: datetime) -> Iterator[JSON]:
    """Yield the chats, rotated so that the one with the number `yesterday` took place yesterday."""
    for number, chat in enumerate(chats):
        age = (yesterday + 1 - number) % len(chats)
        minute = random.Random(f"{chat['id']} {age}").randrange(7 * 60, 23 * 60)
        began = now.replace(hour=0) + timedelta(days=-age, minutes=minute)
        yield {**chat, "created_at": min(began, now - timedelta(hours=1)).isoformat()}


def finds(node: Node, chat: JSON, text: str, now: datetime, limit: int = 1) -> list[bool]:
    """Report whether a chat is among the hits of a search without `now`, and of one with it."""
    request = {"text": text, "owners": [chat["owner"]], "syntax": "plain", "limit": limit}
    answers = (node.search("days", request | options) for options in ({}, {"now": now.isoformat()}))
    return [any(hit["id"] == chat["id"] for hit in answer["hits"]) for answer in answers]


def ask_with_topics(node: Node, user: User, yesterday: int, now: datetime, results: Results) -> None:
    """Ask for yesterday's chat and, by mistake, for that of the day before."""
    right = user.chats[yesterday]
    earlier = user.chats[yesterday - 1]
    for row, chat, limit in (
        ("with a topic", right, 1),
        ("with a topic, off by a day", earlier, 1),
        ("… among five hits", earlier, 5),
    ):
        if chat["id"] in user.topics:
            text = f"We talked about this yesterday. {user.topics[chat['id']]}"
            results[row].append(finds(node, chat, text, now, limit))
    results["no topic, off by a day"].append(finds(node, earlier, QUESTIONS[yesterday], now))


def measure(node: Node, users: list[User]) -> Results:
    by_setting: Results = defaultdict(list)
    others: Results = defaultdict(list)
    for setting, (offset, hour) in SETTINGS.items():
        for yesterday, question in enumerate(QUESTIONS):
            now = users_time(offset, hour)
            # Only the times change, so the chats are embedded once.
            node.store("days", [chat for user in users for chat in dated(user.chats, yesterday, now)])
            for user in users:
                by_setting[setting].append(finds(node, user.chats[yesterday], question, now))
                if offset == 0:  # Here both searches mean the same day, so only its edges differ.
                    ask_with_topics(node, user, yesterday, now, others)
    return by_setting | others


def find_yesterday(program: str, models: list[str], data: DataSet) -> None:
    header = ["the first hit is from the right chat", "questions"]
    rows: dict[str, list[str]] = {}
    for model in models:
        progress(f"yesterday with {model}")
        header += [f"{short_name(model)}: without `now`", "with `now`"]
        with serve(program, f"--model={model}") as node:
            for name, answers in measure(node, users_of(data)).items():
                row = rows.setdefault(name, [name, str(len(answers))])
                row += [str(sum(column)) for column in zip(*answers, strict=True)]
    print_table(header, rows.values())
