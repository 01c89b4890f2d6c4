"""The worker processes of a plan."""

from __future__ import annotations

import multiprocessing
from collections.abc import Callable
from functools import partial

from fuzz.celery_setups.plan import Worker
from fuzz.celery_setups.shop import Shop
from kit.waiting import wait_until
from kit.workers import ForkedWorker

multiprocessing.set_forkserver_preload(
    ["fuzz.celery_setups.shop", "celery.apps.worker", "celery.worker.consumer"]
)


class Crew:
    def __init__(self, shop: Shop, patience: float) -> None:
        self._shop = shop
        self._patience = patience
        self._processes: dict[Worker, ForkedWorker] = {}

    def wait(self, is_so: Callable[[], object], what: str) -> None:
        """Wait for a condition. No worker may exit meanwhile."""

        def has_come() -> bool:
            if is_so():
                return True
            for worker, process in self._processes.items():
                assert process.status is None, f"{worker.name} has exited with {process.status}"
            return False

        wait_until(has_come, self._patience, what, every=0.05)

    def start(self) -> None:
        """Start the workers that are not running, and wait until they consume."""
        for worker in self._shop.plan.workers:
            if worker not in self._processes:
                log = self._shop.folder / f"{worker.name}.log"
                self._processes[worker] = ForkedWorker(
                    partial(self._shop.work, worker), log, from_server=True
                )
        signs = [self._shop.folder / f"ready-{process.pid}" for process in self._processes.values()]
        self.wait(lambda: all(sign.exists() for sign in signs), "the workers are ready")

    def stop(self, *workers: Worker) -> None:
        """Shut workers down warmly: by default, all."""
        stopping = {worker: self._processes[worker] for worker in workers or self._processes}
        for process in stopping.values():
            process.terminate()
        for worker, process in stopping.items():
            status = process.wait(self._patience)
            assert status == 0, f"{worker.name} was told to stop; its status is {status}"
            del self._processes[worker]

    def kill(self, *workers: Worker) -> None:
        """Kill workers with their children: by default, all."""
        for worker in workers or list(self._processes):
            self._processes.pop(worker).kill()
