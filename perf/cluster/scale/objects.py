"""One shard's real state machine and database, with up to a million objects (`perf.harness.shard_data`)."""

import random
import statistics
from collections.abc import Callable
from contextlib import closing
from functools import partial
from typing import Any

from dwd.base.units import MIB
from dwd.meta.core.query import Query
from dwd.meta.core.shard.commands import PutObject
from dwd.meta.core.shard.queries import GetObject, ListObjects
from perf.cluster.scale.fleet import Fleet, opened
from perf.cluster.scale.table import Figures, How, Row, timed
from perf.harness.shard_data import fill, key_of
from perf.meta.bench_large_bucket import OBJECT_BYTES_MAX
from tests.support.fakes.meta_group import EPOCH_MS, SHARD, Group, block

OBJECTS_A_NODE = 1_000
BUCKET = "data"
MODEL = PutObject(bucket=BUCKET, key="", bucket_epoch=1, size=MIB, etag="", blocks=(block(1, MIB),))
ASKED = 200

PUTTING = Row("encoding and applying a put, µs", How.TIMED)
READING = Row("point read, µs", How.TIMED)
LISTING = Row("page of 100 keys, µs", How.TIMED)
OPENING = Row("opening the database, ms", How.TIMED)
WEIGHT = Row("bytes of database an object", How.COUNTED, aim=OBJECT_BYTES_MAX)


def measure(fleet: Fleet) -> Figures:
    count, directory = OBJECTS_A_NODE * fleet.size, fleet.directory / "shard"
    with closing(opened(directory, SHARD)) as shard:
        shard.machine.checkpoint()
        empty = shard.machine.live.path.stat().st_size
        _, filling = timed(lambda: list(fill(shard.machine, MODEL, range(count), unix_ms=EPOCH_MS)))
    shard, opening = timed(lambda: Group(directory))
    with closing(shard):
        return {
            PUTTING: 1e6 * filling / count,
            READING: _microseconds(shard, count, lambda key: GetObject(bucket=BUCKET, key=key)),
            LISTING: _microseconds(shard, count, lambda key: ListObjects(bucket=BUCKET, after=key, limit=100)),
            OPENING: 1e3 * opening,
            WEIGHT: (shard.machine.live.path.stat().st_size - empty) / count,
        }


def _microseconds(shard: Group, count: int, query: Callable[[str], Query[Any]]) -> float:
    places = random.Random(7)
    asked = (partial(shard.ask, query(key_of(places.randrange(count)))) for _ in range(ASKED))
    return 1e6 * statistics.median(timed(ask)[1] for ask in asked)
