"""Fuzz the S3 gateway for a while: `python -m tests.property.api.s3.fuzz --minutes 60 --seed 7`.

Each seed is a document, a head, a chunked body and a form for their parsers, and every 10,000th one a storm of requests
over a real node. The first that fails ends the run, with its seed; `--only SEED` tells that one again.
"""

import asyncio
import logging

import structlog

from tests.property.api.s3.door_storm import storm
from tests.property.api.s3.parsers import read_all
from tests.property.fuzzing import run

STORM_EVERY = 10_000
REQUESTS = 1_000


def tell_all(seed: int) -> None:
    read_all(seed)
    asyncio.run(storm(seed, REQUESTS))


def tell_its_turn(seed: int) -> None:
    if seed % STORM_EVERY:
        read_all(seed)
    else:
        tell_all(seed)


if __name__ == "__main__":
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.ERROR))
    run("tests.property.api.s3.fuzz", __doc__, tell_all, tell_its_turn)
