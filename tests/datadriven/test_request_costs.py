"""A lone request does no more than `testdata/costs/requests.txt` allows. `--rewrite` writes down what it does now."""

import operator
from collections import Counter
from contextlib import AsyncExitStack
from functools import reduce
from pathlib import Path

import pytest

from dwd.base.units import KIB, MIB
from tests.support.fakes.counted_cluster import CountedCluster
from tests.support.fakes.virtual_time import SeededRng, run_virtually

BOUNDS = Path(__file__).parent / "testdata" / "costs" / "requests.txt"
SIZES = {"4KiB": 4 * KIB, "64KiB": 64 * KIB, "1MiB": MIB}
COUNTED = ["tasks", "timers", "hand-overs", "raft-sends", "fragment-messages", "fragment-KiB", "fsyncs", "statements"]
REPEATS = 8
"""The least counts of so many requests are taken: the first ones open streams, and one may meet a tick."""


async def costs(root: Path, patch: pytest.MonkeyPatch) -> dict[str, Counter[str]]:
    found = {}
    async with AsyncExitStack() as stack:
        cluster = CountedCluster(root, stack, patch)
        await cluster.start()
        await cluster.call("PUT", "/bucket")
        for name, size in SIZES.items():
            content = SeededRng().token_bytes(size)
            for method, sent, wanted in (("PUT", content, b""), ("GET", b"", content)):
                calls = [await cluster.call(method, f"/bucket/{name}-{number}", sent) for number in range(REPEATS)]
                assert all(answer == wanted for answer, _ in calls)
                found[f"{method}-{name}"] = reduce(operator.and_, (counts for _, counts in calls))
    return found


def written(found: dict[str, Counter[str]]) -> str:
    rows = [["request  ", *COUNTED]]
    rows += [[f"{name:<9}", *(f"{counts[what]:{len(what)}}" for what in COUNTED)] for name, counts in found.items()]
    return "".join("  ".join(row) + "\n" for row in rows)


def test_request_keeps_its_bounds_when_alone(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, rewrite: bool) -> None:
    found = run_virtually(costs(tmp_path, monkeypatch))
    assert set().union(*found.values()) >= set(COUNTED) - {"timers"}, "a counter sees nothing any more"
    if rewrite:
        BOUNDS.write_text(written(found))
    (_, *heads), *rows = map(str.split, BOUNDS.read_text().splitlines())
    bounds = {name: Counter(dict(zip(heads, map(int, row), strict=True))) for name, *row in rows}
    excess = {name: dict(more) for name, counts in found.items() if (more := counts - bounds[name])}
    assert not excess, f"requests have become dearer; if that is meant, run this with --rewrite:\n{written(found)}"
