"""The files of the tour, and the S3 clients that read and write them throughout."""

import hashlib
import random
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import obstore
from obstore.store import S3Store

BUCKET = "photos"
LARGE_EVERY, LARGE_BYTES, SMALL_BYTES = 100, 200_000, 1_000
WRITE_EVERY = 10
THREADS = 16
CALM_RATE, RATE_MAX = 20.0, 200.0
PATIENCE_SECONDS = 10.0
"""A request is sent to one node after the other for so long, as a load balancer and a client's retries would."""


def key_of(number: int) -> str:
    return f"{number // 1_000:03}/{number % 1_000:03}.jpg"


def content_of(number: int) -> bytes:
    return hashlib.shake_128(key_of(number).encode()).digest(SMALL_BYTES if number % LARGE_EVERY else LARGE_BYTES)


def write_files(root: Path, numbers: range) -> None:
    for number in numbers:
        path = root / key_of(number)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content_of(number))


class Visitors:
    """Clients that ask for random objects at a rate, which may rise by so much each second."""

    def __init__(self, s3: dict[str, Any], objects: int) -> None:
        self.go_to(s3)
        self._objects = objects
        self._rise, self._since = 0.0, time.monotonic()
        self._over = threading.Event()
        self._counts = [Counter[str]() for _ in range(THREADS)]
        pool = ThreadPoolExecutor(THREADS)
        self._visits = [pool.submit(self._visit, counts) for counts in self._counts]
        pool.shutdown(wait=False)

    @property
    def rate(self) -> float:
        return min(RATE_MAX, CALM_RATE + self._rise * (time.monotonic() - self._since))

    def go_to(self, s3: dict[str, Any]) -> None:
        self._stores = [_store(s3, endpoint) for endpoint in s3["endpoints"]]

    def speed_up(self, rise: float) -> None:
        """Begins again at the calm rate."""
        self._rise, self._since = rise, time.monotonic()

    def stop(self) -> Counter[str]:
        """Returns how many requests were `read`, `written`, `wrong` and `failed`."""
        self._over.set()
        for visit in self._visits:
            visit.result()
        return sum(self._counts, Counter())

    def _visit(self, counts: Counter[str]) -> None:
        due = time.monotonic() + random.random() * THREADS / self.rate
        while not self._over.wait(max(0.0, due - time.monotonic())):
            counts[self._request(random.randrange(self._objects))] += 1
            due = max(due + THREADS / self.rate, time.monotonic() - 1)

    def _request(self, number: int) -> str:
        deadline, writes = time.monotonic() + PATIENCE_SECONDS, not random.randrange(WRITE_EVERY)
        while time.monotonic() < deadline:
            store = random.choice(self._stores)
            try:
                if writes:
                    store.put(key_of(number), content_of(number))
                    return "written"
                return "read" if bytes(store.get(key_of(number)).bytes()) == content_of(number) else "wrong"
            except FileNotFoundError:
                return "wrong"
            except obstore.exceptions.BaseError:
                time.sleep(0.01)
        return "failed"


def _store(s3: dict[str, Any], endpoint: str) -> S3Store:
    return S3Store(
        BUCKET,
        endpoint=endpoint,
        region=s3["region"],
        access_key_id=s3["access_key"],
        secret_access_key=s3["secret_key"],
        client_options={"allow_http": True, "timeout": "5s"},
        retry_config={"max_retries": 0},
    )
