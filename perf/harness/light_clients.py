"""Sends a few requests a second beside background work, and records their latency."""

import itertools
import threading
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

Request = Callable[[int], object]
"""Sends the request with this number."""
Requests = list[tuple[str, float, float]]
"""The verb, the start and the latency of each request."""


@contextmanager
def send_steadily(loads: Mapping[str, tuple[Request, int]], now: Callable[[], float]) -> Iterator[Requests]:
    """Sends each verb's request so many times a second, however long earlier ones take.

    The list grows until the context ends.
    """
    requests, stop = Requests(), threading.Event()

    def measure(verb: str, request: Request, number: int) -> None:
        began = now()
        request(number)
        requests.append((verb, began, now() - began))

    def send(verb: str, request: Request, per_second: int) -> None:
        numbers, sent = itertools.count(), []
        while not stop.wait(1 / per_second):
            sent.append(pool.submit(measure, verb, request, next(numbers)))
        for future in sent:
            future.result()

    with ThreadPoolExecutor(32) as pool:
        senders = [pool.submit(send, verb, *load) for verb, load in loads.items()]
        try:
            yield requests
        finally:
            stop.set()
            for sender in senders:
                sender.result()
