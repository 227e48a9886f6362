"""A conversion estimates its remaining time from blocks and bytes."""

from types import SimpleNamespace

import pytest

from dwd.base.estimates import Work
from dwd.base.units import KIB, MIB
from dwd.blocks.healing.profile_job import ConversionTime, estimate_outdated
from dwd.blocks.placement.core.profiles import parse_scheme


@pytest.mark.parametrize("sizes", [(4 * KIB, 4 * MIB), (4 * MIB, 4 * KIB)])
@pytest.mark.parametrize("resumed_at", [0.0, 0.5])
def test_estimate_is_within_a_factor_of_two_when_shards_hold_different_sizes(sizes, resumed_at):
    blocks = (10_000 * (1 - resumed_at), 10_000)
    shards = {
        group: Work(objects=count, bytes=count * size) for group, count, size in zip((1, 2), blocks, sizes, strict=True)
    }
    first, second = (work.objects / 40 + work.bytes / 15e6 for work in shards.values())  # slower than nominal
    timer = ConversionTime(shards, Work(), share=resumed_at, bytes_per_second=1 << 40)
    assert timer.estimate_seconds(1, resumed_at, 0.0) is None
    estimate = timer.estimate_seconds(1, resumed_at + (1 - resumed_at) / 10, first / 10)
    assert 0.5 < estimate / (0.9 * first + second) < 2


def test_converted_blocks_do_not_count_toward_the_bytes_left():
    holdings = [SimpleNamespace(profile="rs-4-2", blocks=99), SimpleNamespace(profile="rs-2-1", blocks=1)]
    left = estimate_outdated(holdings, 400_000_000, parse_scheme("rs-4-2"))
    assert left == Work(objects=1, bytes=4_000_000)
