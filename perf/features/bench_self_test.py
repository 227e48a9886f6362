"""What the self-test of `rest.encryption` costs as a bucket grows. No other self-test reads the rows of objects.

    python -m perf.features.bench_self_test --objects 100_000 1_000_000

One node runs in this process. Its shard gets copies of the row of one encrypted object, some 300 bytes each. The
self-test takes the first step of a search for plaintext, and the rounds of probes take the others.
"""

import argparse
import asyncio
import statistics
import tempfile
import time
from contextlib import closing, suppress
from dataclasses import replace
from pathlib import Path

import apsw

from dwd.api.admin.context import OPERATOR
from dwd.base.errors import Unavailable
from dwd.base.formats.compliance import Framework, Scope
from dwd.features.compliance.enforcement.check_store import SEARCHES, scope_record_prefix
from dwd.features.compliance.enforcement.checks.plaintext import PlaintextSearch, Search
from dwd.meta.core.control.commands import CreateUser
from dwd.meta.records import Records
from dwd.objects.bodies import GivenBody
from dwd.objects.encryption import Encryption, EncryptionMode
from dwd.objects.values import ObjectHeaders
from dwd.runtime.observability import logs
from perf.meta.bench_listing import BUCKET, Figure, clone
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.object_node import ObjectNode, object_node

ROUNDS = 9
SCOPE = Scope(framework=Framework.HIPAA, bucket=BUCKET)
GROWTH_MAX = 1.5
"""The aim for the largest bucket over the smallest. It holds from 65,536 objects on, which fill one step."""


async def fill(node: ObjectNode, objects: int) -> None:
    await node.meta.control(CreateUser(name="owner"), deadline=soon())
    await node.service.create_bucket(replace(OPERATOR, user="owner"), BUCKET, deadline=soon())
    encryption = Encryption(mode=EncryptionMode.CLUSTER)
    await node.service.set_bucket_at_rest(OPERATOR, BUCKET, encryption=encryption, deadline=soon())
    await node.service.put(OPERATOR, BUCKET, "first", GivenBody(b"-"), headers=ObjectHeaders(), deadline=soon())

    def write(path: Path) -> None:
        with closing(apsw.Connection(str(path))) as connection:
            connection.set_busy_timeout(60_000)
            clone(connection, objects - 1)
            connection.wal_checkpoint()

    machine = node.groups.databases._machine(node.meta.shards()[0])  # noqa: SLF001 - the rows bypass the node
    await asyncio.to_thread(write, machine.live.path)


async def measure(directory: Path, objects: int) -> float:
    """Prints the figures of one size. Returns the milliseconds of a self-test."""
    async with object_node(directory) as node:
        await fill(node, objects)
        search, taken = PlaintextSearch(node.context), []
        searches = Records(SEARCHES, Search, meta=node.meta, clock=CLOCK)
        for _ in range(ROUNDS):
            await searches.remove(scope_record_prefix(SCOPE))
            began = time.perf_counter()
            with suppress(Unavailable):
                await search.verify_no_plaintext(SCOPE)
            taken.append(1_000 * (time.perf_counter() - began))
        began = time.perf_counter()
        for _ in range(objects):
            if await search.probe(SCOPE) is None:
                break
        rest_ms = 1_000 * (time.perf_counter() - began)
        assert f"all {objects} " in (await search.verify_no_plaintext(SCOPE)).replace(",", "")
    print(Figure(name=f"{objects:,} objects: a self-test", value=statistics.median(taken), unit="ms"))
    print(Figure(name=f"{objects:,} objects: the rest of the daily search", value=rest_ms, unit="ms"))
    return statistics.median(taken)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--objects", type=int, nargs="+", default=[100_000, 1_000_000])
    logs.configure(level=logs.Level.ERROR)
    taken = []
    for objects in sorted(parser.parse_args().objects):
        with tempfile.TemporaryDirectory(prefix="dwd-self-test-") as directory:
            taken.append(asyncio.run(measure(Path(directory), objects)))
    print(Figure(name="a self-test, largest over smallest", value=taken[-1] / taken[0], unit="times", aim=GROWTH_MAX))


if __name__ == "__main__":
    main()
