"""The grammar of docs/scripting.md#values-and-files, and what is stored of it."""

from collections.abc import Callable
from functools import partial

import pytest

from dwd.api.plugins.registry import CATALOGUE
from dwd.base.errors import InvalidArgument
from dwd.base.instants import parse_since, parse_time
from dwd.base.job_arguments import normalize_arguments, normalize_values
from dwd.base.quantities import parse_bytes, parse_duration, parse_rate
from dwd.base.units import DAY_MS, GIB, HOUR_MS, MIB, TIB
from dwd.node.config.load import load

NOW = 1_772_402_400_000
"""2026-03-01T22:00Z"""
instant = partial(parse_time, now_unix_ms=NOW)


@pytest.mark.parametrize(
    ("parse", "texts", "value"),
    [
        (parse_bytes, "10G|10g|10Gi|10 GiB|10gib|10_240M|10\u00a0GiB", 10 * GIB),
        (parse_bytes, "10GB|10gb|10Gb|.01TB|10000000000 bytes", 10**10),
        (parse_bytes, "1PiB|1024.0 TiB", 1024 * TIB),
        (parse_rate, "50MB|50mb|50MB/s|50 MB / sec|50MBps|400Mbit/s|400Mbps", 50_000_000),
        (parse_duration, "90m|1h30m|1H30M|1.5h|1 hour 30 Minutes|PT90M|pt1h30m|5400000ms", 5400),
        (parse_duration, "7d|7D|1w|P1W|P6DT24H", 7 * 86_400),
        (parse_duration, "6y|P6Y|2192d", 2192 * 86_400),
        (instant, "Now|2026-03-01t22:00z|2026-03-01 22:00|2026-03-01 22:00:00 UTC|@1772402400", NOW),
        (instant, "2h|2 hours ago|now-2h|-PT2H|2026-03-01T21:00+01:00|2026-03-01 21:00:00 +0100", NOW - 2 * HOUR_MS),
        (instant, "in 2h|+2h|tomorrow|2026-03-02|20260302", NOW + 2 * HOUR_MS),
        (partial(instant, ahead=True), "1d|now + 1d", NOW + DAY_MS),
    ],
)
def test_spellings_mean_the_same(parse: Callable[[str], int], texts: str, value: int) -> None:
    assert {text: parse(text) for text in texts.split("|")} == dict.fromkeys(texts.split("|"), value)


@pytest.mark.parametrize(
    ("parse", "texts"),
    [
        (parse_bytes, "1,5GB|8EiB|0.5|1GB/s|1iB"),
        (parse_rate, "50Mb/s|50MB/h"),
        (parse_duration, "5|6M|1y6m|P1M|1 month|1h1h|1h30|-1h|1.5.5h|500ms|P|PT|9999999999d"),
        (instant, "01/02/2026|2026-02-30|1772010100|1772010100000|in 9999y|2026-03-01 22:00 CET|6M ago"),
        (partial(parse_since, now_unix_ms=NOW), "tomorrow"),
    ],
)
def test_value_is_refused_when_ambiguous_or_out_of_range(parse: Callable[[str], int], texts: str) -> None:
    for text in (*texts.split("|"), "", "nan", "inf", "²", "\udce9", "9" * 5000):
        with pytest.raises(InvalidArgument):
            parse(text)


@pytest.mark.parametrize(
    ("name", "text", "stored"),
    [
        ("shards.dry_run", "True", "on"),
        ("scrub.period", "36h", "1.5"),
        ("sql.timeout", "1m30s", "90s"),
        ("shards.split_log_bytes", "1M/s", str(MIB)),
        ("blocks.tier", "High_Stakes", "high-stakes"),
        (
            "geo.bandwidth",
            "Sat 08:00-18:00 8Mbit/s; Sun 2MB/s; 1M",
            "Sat 08:00-18:00 1000000B/s; Sun 2MB/s; 1048576B/s",
        ),
    ],
)
def test_setting_is_stored_as_earlier_releases_read_it(name: str, text: str, stored: str) -> None:
    assert CATALOGUE[name].kind.store(CATALOGUE[name].parse(text)) == stored


def test_job_keeps_its_arguments_as_earlier_releases_read_them() -> None:
    drill = {"rto": "1h30m", "rpo": "60s", "at": "2h ago", "repo": "1w"}
    assert normalize_arguments("drill.run", drill, NOW) == drill | {"rto": "90m", "at": "2026-03-01T20:00:00.000Z"}
    mirror = {"rate": "1M/s", "outward": "True"}
    assert normalize_arguments("bucket.mirror", mirror, NOW) == {"rate": str(MIB), "outward": "yes"}
    assert normalize_values("bucket.mirror", mirror, NOW)["outward"] == "True"


def test_settings_of_a_node_take_the_same_spellings() -> None:
    given = {"RAFT_TICK_MS": "0.1s", "RAFT_SNAPSHOT_BYTES_PER_SECOND": "10M/s", "TELEMETRY_LOG_FORMAT": "JSON"}
    found = load(None, {f"DWD_{name}": text for name, text in given.items()})
    assert (found.raft.tick_ms, found.raft.snapshot_bytes_per_second) == (100, 10 * MIB)
    assert found.telemetry.log_format.value == "json"
