"""A process of the oracle: threads that serve requests until their input ends, and record every call.

python visitor.py URL SEED FILE
"""

from __future__ import annotations

import contextlib
import itertools
import os
import pickle
import random
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from math import inf
from pathlib import Path

import redis
from django.conf import settings
from django.core.signals import request_finished, request_started

from balsadb.django import Cache
from balsadb.django.entries import Entries
from django_cache.rule import Read, Write

THREADS = 3
KEYS = [f"key{number}" for number in range(24)]
OFTEN_WRITTEN = [1 / (1 + place) for place in range(len(KEYS))]
ALIASES = {"local_cache": "1mb"}, {"local_cache": "2kb"}, {}
"""All are of one database."""

calls = []
latest = threading.local()


def note_hits(self, keys, now, find=Entries.find):
    latest.hits = find(self, keys, now)
    return dict(latest.hits)


class Visitor:
    def __init__(self, url, seed):
        self.random = random.Random(seed)
        self.caches = [Cache(url, {"OPTIONS": {"socket_timeout": 5, **options}}) for options in ALIASES]
        self.values = (f"{seed}:{number}" for number in itertools.count())

    def run(self, stop):
        while not stop.is_set():
            began_at = time.monotonic()
            request_started.send(None)
            polls = self.random.random() < 0.02
            for _ in range(30 if polls else self.random.randint(1, 12)):
                self.call(began_at)
                time.sleep(0.01 if polls else 0)
            request_finished.send(None)
            self.call(None)
            time.sleep(self.random.random() / 50)

    def call(self, began_at):
        (cache,) = self.random.choices(self.caches, (8, 1, 1))
        with contextlib.suppress(redis.ConnectionError, redis.TimeoutError):
            if self.random.random() < 0.08:
                self.write(cache)
            else:
                self.read(cache, began_at if cache is not self.caches[-1] else None)

    def read(self, cache, began_at):
        keys = self.random.choices(KEYS, OFTEN_WRITTEN, k=self.random.choice((1, 1, 1, 6)))
        latest.hits = {}
        start = time.monotonic()
        found = cache.get_many(keys) if len(keys) > 1 else {keys[0]: cache.get(keys[0])}
        end = time.monotonic()
        for key in keys:
            is_hit = cache.make_key(key).encode() in latest.hits
            calls.append(Read(key, found.get(key), start, end, os.getpid(), began_at, is_hit))

    def write(self, cache):
        key, other = self.random.choices(KEYS, OFTEN_WRITTEN, k=2)
        value, life = next(self.values), self.random.choice((None, 1))
        changes, call = self.random.choices(
            [
                ({key: value}, lambda: cache.set(key, value, life)),
                ({key: value, other: value}, lambda: cache.set_many({key: value, other: value}, life)),
                ({key: None}, lambda: cache.delete(key)),
                ({key: None}, lambda: cache.touch(key, 0)),
                ({key: None, other: None}, lambda: cache.delete_many([key, other])),
                (dict.fromkeys(KEYS), cache.clear),
            ],
            (60, 20, 4, 2, 2, 0.3),
        )[0]
        start, end = time.monotonic(), inf
        try:
            call()
            end = time.monotonic()
        finally:
            calls.extend([Write(*change, start, end, os.getpid(), life or inf) for change in changes.items()])


def main(url, seed, file):
    settings.configure()
    Entries.find = note_hits
    stop = threading.Event()
    with ThreadPoolExecutor(THREADS) as threads:
        running = [threads.submit(Visitor(url, f"{seed}.{n}").run, stop) for n in range(THREADS)]
        print("ready", flush=True)
        sys.stdin.read()
        stop.set()
    for one in running:
        one.result()
    Path(file).write_bytes(pickle.dumps(calls))


if __name__ == "__main__":
    main(*sys.argv[1:])
