"""Patterns of files, and the formats that keys tell."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dwd.base.errors import InvalidArgument
from dwd.features.sql.core.formats import Format, format_of
from dwd.features.sql.core.globs import parse_glob

KEYS = ("a.csv", "b.csv", "é.csv", "ab.csv", "a-csv", "d/", "d/a.csv", "d/e/a.csv", "dd/a.csv", "x\ny", "].csv")


@pytest.mark.parametrize(
    ("pattern", "prefix", "deep", "matches"),
    [
        ("*.csv", "", False, "a.csv b.csv é.csv ab.csv ].csv"),
        ("?.csv", "", False, "a.csv b.csv é.csv ].csv"),
        ("[a-b].csv", "", False, "a.csv b.csv"),
        ("[]é].csv", "", False, "é.csv ].csv"),
        ("[!a].csv", "", False, "b.csv é.csv ].csv"),
        ("d[!x]a.csv", "d", False, ""),
        ("x?y", "x", False, "x\ny"),
        ("d/*", "d/", False, "d/a.csv"),
        ("d**", "d", False, ""),
        ("d*/a.csv", "d", True, "d/a.csv dd/a.csv"),
        ("d/**", "d/", True, "d/a.csv d/e/a.csv"),
        ("d/**/a.csv", "d/", True, "d/a.csv d/e/a.csv"),
        ("**/a.csv", "", True, "a.csv d/a.csv d/e/a.csv dd/a.csv"),
    ],
)
def test_pattern_matches_its_keys(pattern: str, prefix: str, deep: bool, matches: str) -> None:
    glob = parse_glob(f"bkt/{pattern}")
    assert (glob.bucket, glob.prefix, glob.deep) == ("bkt", prefix, deep)
    assert " ".join(key for key in KEYS if key.startswith(prefix) and glob.matches(key)) == matches


@given(st.text("ab*?[]!-/.\\^$(+#%é\n", min_size=1, max_size=20), st.sampled_from(["", "s3://", "dwd://"]))
def test_any_key_can_be_named_when_its_wildcards_stand_in_brackets(key: str, scheme: str) -> None:
    escaped = "".join(f"[{one}]" if one in "*?[" else one for one in key)
    exact = parse_glob(f"{scheme}bkt/{escaped}")
    assert (exact.prefix, exact.rest) == (key, None)
    assert parse_glob(f"bkt/?{escaped}z").matches(f"x{key}z")


def test_matching_ends_when_a_pattern_would_make_it_backtrack() -> None:
    assert not parse_glob("bkt/" + "*a" * 60 + "b").matches("a" * 1_000)


@pytest.mark.parametrize(
    "pattern",
    ["", "bkt", "bkt/", "b*/k", "/etc/passwd", "../x/k", "http://host/k", "bkt/\0", "bkt/[z-a]", "bkt/" + "?" * 999],
)
def test_pattern_is_refused_when_it_is_none(pattern: str) -> None:
    with pytest.raises(InvalidArgument, match="invalid_read"):
        parse_glob(pattern)


def test_suffix_tells_the_format() -> None:
    keys = ("a.snappy.parquet", "A.CSV", "a.tsv.gz", "a.ndjson.zst", "a.parquet.gz", "a.gz", "_SUCCESS")
    assert list(map(format_of, keys)) == [Format.PARQUET, Format.CSV, Format.CSV, Format.JSON, None, None, None]
