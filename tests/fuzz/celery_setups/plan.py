"""What a seed stands for: Celery's settings, the workers, and rounds of jobs and faults."""

from __future__ import annotations

import itertools
import random
from collections.abc import Iterator
from dataclasses import dataclass

COPIED_TO = ("billing", "mail")
"""The queues that the exchange `orders` copies a message into."""
QUEUES = (*COPIED_TO, "plain")
NODE_FAULTS = ("pause a node", "pause all nodes", "restart a node", "restart all nodes")
STOP = "stop a worker"
KILL = "kill a worker"


@dataclass(frozen=True)
class Worker:
    name: str
    queues: tuple[str, ...]
    pool: str
    concurrency: int
    prefetch: int
    """The multiplier; 0 is no limit."""
    has_event_loop: bool
    scheme: str = "balsadb"


@dataclass(frozen=True)
class Job:
    kind: str
    """One task that is "plain", "copied", "gated" or "retried"; or a "chain", "group" or "chord" of them."""
    numbers: tuple[int, ...]
    """Of its tasks. A chord's last one is its body."""
    queue: str
    priority: int
    countdown: float | None
    seconds: float
    """How long each task takes."""
    is_rejected: bool
    """Whether the task's first run requeues it."""

    @property
    def queues(self) -> tuple[str, ...]:
        return COPIED_TO if self.kind == "copied" else (self.queue,)

    @property
    def runs(self) -> int:
        """How often each task must run if no worker is killed."""
        return len(self.queues) + self.is_rejected + (self.kind == "retried")


@dataclass(frozen=True)
class Round:
    idle_fault: str | None
    """Happens before the jobs are sent, while nobody waits for a result."""
    jobs: tuple[Job, ...]
    busy_fault: str | None
    """Happens once the first of them has run."""


@dataclass(frozen=True)
class Plan:
    seed: int
    nodes: int
    protocol: int
    exchange_type: str
    key_prefix: str
    acks_late: bool
    has_backlog: bool
    """Whether the first jobs are sent before the workers start."""
    has_broadcasts: bool
    workers: tuple[Worker, ...]
    rounds: tuple[Round, ...]


def draw(seed: int) -> Plan:
    """Return the plan of a seed."""
    rng = random.Random(seed)
    # A worker on redis:// has no failover and can't return a single copy, so it meets no fault.
    mode = rng.choice(["failover", "failover", "failover", "kills", "mixed"])
    acks_late = mode == "kills" or rng.random() < 0.5
    busy_faults = {"failover": [STOP] * 3 + [*NODE_FAULTS], "kills": [KILL] * 3 + [*NODE_FAULTS]}
    numbers = itertools.count()
    rounds = [
        Round(
            rng.choice([None, *NODE_FAULTS]) if index and mode != "mixed" else None,
            _draw_jobs(rng, numbers, acks_late, may_repeat=mode == "kills", is_mixed=mode == "mixed"),
            rng.choice([None, *busy_faults.get(mode, [STOP] * 3)]),
        )
        for index in range(rng.randint(2, 3))
    ]
    return Plan(
        seed=seed,
        nodes=rng.choice([1, 3, 3]),
        protocol=rng.choice([2, 3]),
        exchange_type=rng.choice(["direct", "topic"]),
        key_prefix=rng.choice(["", "shop:"]),
        acks_late=acks_late,
        has_backlog=rng.random() < 0.6,
        has_broadcasts=rng.random() < 0.4,
        workers=_draw_workers(rng, is_mixed=mode == "mixed"),
        rounds=tuple(rounds),
    )


def _draw_workers(rng: random.Random, is_mixed: bool) -> tuple[Worker, ...]:
    shares = rng.choice(
        [
            [QUEUES],
            [QUEUES, QUEUES],
            [("billing", "plain"), ("mail",)],
            [("billing",), ("mail",), QUEUES],
        ]
    )
    workers = []
    for index, queues in enumerate(shares):
        pool = rng.choice(["solo", "threads", "prefork"])
        concurrency = 1 if pool == "solo" else rng.randint(1, 3)
        has_event_loop = pool != "solo" or rng.random() < 0.7
        workers.append(
            Worker(f"w{index}", queues, pool, concurrency, rng.choice([0, 1, 4, 16]), has_event_loop)
        )
    if is_mixed:
        workers.append(Worker("theirs", (rng.choice(QUEUES),), "solo", 1, 4, True, "redis"))
    return tuple(workers)


def _draw_jobs(
    rng: random.Random, numbers: Iterator[int], acks_late: bool, may_repeat: bool, is_mixed: bool
) -> tuple[Job, ...]:
    # A repeated task would repeat what it starts, so with kills no task starts another.
    kinds = ["plain", "copied", "group"] + ([] if may_repeat else ["retried", "chain", "chord"])
    weights = [rng.choice([1, 10]) if kind in ("plain", "copied") else 1 for kind in kinds]
    priorities = rng.choice([[0], [0], [0, 3, 5, 9]])
    late_share = rng.choice([0, 0.2])
    jobs = []
    for kind in ["gated"] * (rng.random() < 0.7) + rng.choices(kinds, weights, k=rng.randint(5, 40)):
        size = rng.randint(2, 4) if kind in ("chain", "group", "chord") else 1
        may_reject = acks_late and (kind == "plain" or (kind == "copied" and not is_mixed))
        job = Job(
            kind=kind,
            numbers=tuple(itertools.islice(numbers, size)),
            # Celery sends a retry to its queue's exchange, which would copy it.
            queue=rng.choice(["plain"] if kind == "retried" else QUEUES),
            priority=rng.choice(priorities),
            countdown=rng.uniform(0.1, 1) if rng.random() < late_share else None,
            seconds=rng.choice([0] * 8 + [0.02, 0.15]),
            is_rejected=may_reject and rng.random() < 0.1,
        )
        jobs.append(job)
    return tuple(jobs)
