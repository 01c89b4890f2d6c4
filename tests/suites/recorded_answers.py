"""Compare a node's searches with the answers of Redis Stack that the valkey-search project has recorded.

    PYTHONPATH=tests python -m suites.recorded_answers CHECKOUT/integration/compatibility

The folder is that of a checkout of valkey-search. Its `data_sets.py` is run, to make the documents. The
status is 1 if an answer differs for none of the reasons below.

The order of results matters only if the query sorts them. Numbers must agree to five digits, and any error
matches any other error.
"""

from __future__ import annotations

import argparse
import gzip
import json
import math
import pickle
import re
import runpy
import sys
import types
from collections import Counter, defaultdict
from pathlib import Path

import redis

from balsadb.testing import LocalCluster

PIPELINE = 500


class PlainData(pickle.Unpickler):
    def find_class(self, module, name):
        raise pickle.UnpicklingError(f"the answers refer to {module}.{name}")


def read_answers(folder: Path) -> dict[tuple[str, str, str], list[dict]]:
    """Return the recorded answers by data set, key type and schema."""
    found = defaultdict(list)
    for path in sorted(folder.glob("*-answers.pickle.gz")):
        with gzip.open(path) as file:
            content = PlainData(file).load()
        for answer in content["answers"] if isinstance(content, dict) else content:
            if "result" in answer:
                found[
                    answer["data_set_name"], answer["key_type"], answer.get("schema_type", "default")
                ].append(answer)
    return found


def load_documents(client: redis.Redis, data_sets: dict, name: str, key_type: str, schema: str) -> None:
    is_text = name in data_sets["TEXT_DATASETS"]
    every = (
        data_sets["compute_text_data_sets"](name, schema_type=schema)
        if is_text
        else data_sets["compute_data_sets"]()
    )
    client.flushall()
    for command in every[name][f"{key_type} creates"]:
        client.execute_command(*command.split())
    for key, fields in every[name][f"{key_type} sets"]:
        if key_type == "hash":
            client.hset(key, mapping=fields)
        else:
            client.execute_command("JSON.SET", key, "$", json.dumps(fields))


def normal(value):
    """Return a value so that equal numbers, documents and unordered lists compare equal."""
    if isinstance(value, list):
        return sorted(map(repr, map(normal, value)))
    if value and value.startswith(b"{"):
        return json.loads(value)
    try:
        number = float(value)
    except TypeError, ValueError:
        return value
    return "nan" if math.isnan(number) else float(f"{number:.5g}") + 0.0 if abs(number) > 1e-6 else 0.0


def rows_of(command: list, reply: list) -> tuple[int, list[str]]:
    """Return the count of a search, and the rows of a search or aggregation."""
    is_search = command[0].upper() == "FT.SEARCH"
    pairs = zip(reply[1::2], reply[2::2], strict=True) if is_search else [(None, row) for row in reply[1:]]
    rows = [
        repr(
            (
                key,
                sorted(
                    (name, repr(normal(value)))
                    for name, value in zip(row[::2], row[1::2], strict=True)
                    if value is not None
                ),
            )
        )
        for key, row in pairs
    ]
    return reply[0] if is_search else 0, rows


def reason_of(answer: dict, ours) -> str | None:
    """Return why a reply differs from the recorded one; nothing if it is equal, and None if unknown."""
    command, theirs = answer["cmd"], answer["result"]
    words = [word.lower() for word in command if isinstance(word, str)]
    if answer["exception"]:
        return "" if isinstance(ours, Exception) else "Redis refuses the command, and we answer it"
    if isinstance(ours, Exception):
        return "a function is refused by name" if "not supported here" in str(ours) else None
    (count, rows), (their_count, their_rows) = rows_of(command, ours), rows_of(command, theirs)
    if count == their_count and (
        rows == their_rows if "sortby" in words else sorted(rows) == sorted(their_rows)
    ):
        return ""
    if "sortby" in words and "limit" not in words and rows[:10] == their_rows:
        return "Redis cuts a sorted aggregation without LIMIT to 10 rows"
    if command[0] == "FT.SEARCH" and re.search(r"\w-\w", command[2]):
        return "Redis takes a hyphen inside a word for a negation"
    if any(word.startswith("timefmt(") and ("(-" in word or ',"")' in word) for word in words):
        return "timefmt of a time before 1970, or with an empty format"
    return None


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("folder", type=Path)
    folder, reasons = parser.parse_args().folder, Counter()
    sys.modules["valkey"] = types.ModuleType("valkey")  # the data sets don't need their client
    data_sets = runpy.run_path(str(folder / "data_sets.py"))
    with (
        LocalCluster(nodes=1) as cluster,
        redis.Redis.from_url(f"redis://{cluster.servers[0]}", protocol=2) as client,
    ):
        for data_set, answers in read_answers(folder).items():
            load_documents(client, data_sets, *data_set)
            for start in range(0, len(answers), PIPELINE):
                pipeline, some = client.pipeline(transaction=False), answers[start : start + PIPELINE]
                for answer in some:
                    pipeline.execute_command(answer["cmd"][0].encode(), *answer["cmd"][1:])
                for answer, ours in zip(some, pipeline.execute(raise_on_error=False), strict=True):
                    reasons[reason := reason_of(answer, ours)] += 1
                    if reason is None:
                        print(
                            answer["testname"],
                            answer["cmd"],
                            f"\n  ours:  {ours}\n  Redis: {answer['result']}",
                        )
    for reason, count in reasons.most_common():
        print(f"{count:6,}  {'UNKNOWN' if reason is None else reason or 'equal'}")
    sys.exit(None in reasons)


if __name__ == "__main__":
    main()
