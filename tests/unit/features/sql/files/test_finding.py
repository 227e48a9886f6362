"""A pattern finds the files that its user means, or says why it cannot."""

import pytest

from dwd.base.errors import InvalidArgument, NotFound
from dwd.features.sql.core.globs import parse_glob
from tests.unit.features.sql.files.conftest import user


@pytest.mark.parametrize(
    ("pattern", "key", "hidden"),
    [
        ("t/*", "t/_SUCCESS", True),
        ("t/*", "t/.part-0.parquet.crc", True),
        ("t/*.csv", "t/._a.csv", True),
        ("t/part*", "t/part-0.csv._COPYING_", True),
        ("t/**", "t/day=1_$folder$", True),
        ("t/**/*.parquet", "t/_temporary/0/a.parquet", True),
        ("**", "t/.hive-staging_1/-ext-10000/0", True),
        ("t/_temporary/**", "t/_temporary/0/_temporary/a", True),
        ("**/_old/*", "_temporary/_old/a", True),
        ("t/*", "t/_committed_4711", True),
        ("t/*.json", "t/_k3JdQ.json", False),
        ("t/*.json", "t/_metadata.json", False),
        ("t/**", "t/_k3JdQ/.a.json", False),
        ("t/**", "t/_day=1/a_b.c.csv", False),
        ("t/_temporary/**", "t/_temporary/0/a", False),
        ("t/_*", "t/_SUCCESS", False),
        ("*/.cache/_*.csv", "t/.cache/_a.csv", False),
        ("t/a*", "t/a_b", False),
    ],
)
def test_wildcards_skip_hidden_names_unless_the_pattern_asks_for_them(pattern, key, hidden):
    glob = parse_glob(f"bkt/{pattern}")
    assert glob.matches(key)
    assert glob.should_skip_marker(key) is hidden


async def test_hidden_files_empty_parts_and_folders_are_not_read(lake):
    for key in ("t/", "t/part-0", "none/a.csv", "none/b.csv"):
        await lake.put(key, b"")
    for key in ("t/part-1", "t/_SUCCESS", "t/._a.csv"):
        await lake.put(key)
    files = lake.files()
    assert [one.path for one in await files.find("bkt/t/**")] == ["bkt/t/part-1"]
    assert [one.size for one in await files.find("bkt/none/*")] == [0]
    with pytest.raises(NotFound) as raised:
        await files.find("bkt/t/*.csv")
    assert "skip markers" in raised.value.hint
    with pytest.raises(InvalidArgument, match="is a folder"):
        await files.find("bkt/t/")


async def test_brackets_are_refused_as_a_wildcard_when_a_key_has_them(lake):
    for key in ("report1.csv", "report[1].csv", "report2.csv", "[old]/a.csv"):
        await lake.put(key)
    for pattern, escaped in (("report[1].csv", "report[[]1].csv"), ("[old]/*", "[[]old]/*")):
        with pytest.raises(InvalidArgument) as raised:
            await lake.files().find(f"bkt/{pattern}")
        assert escaped in raised.value.hint
    for pattern, key in (("report[[]1]", "report[1]"), ("report[11]", "report1"), ("report[2-3]", "report2")):
        assert [one.path for one in await lake.files().find(f"bkt/{pattern}.csv")] == [f"bkt/{key}.csv"]


async def test_files_of_tables_with_a_log_are_recognised_from_above_and_below(lake):
    logs = ("d/_delta_log/1.checkpoint.parquet", "i/metadata/snap-1-0-a.avro", "h/.hoodie/hoodie.properties")
    others = ("p/metadata/snap-shots.txt", "p/my_delta_log/1.json")
    for key in (*logs, *others, *(f"{table}/data/day=1/a.parquet" for table in "dhip")):
        await lake.put(key)
    tables = ["the Delta Lake table bkt/d/", "the Hudi table bkt/h/", "the Iceberg table bkt/i/", ""]
    assert [one.table for one in await lake.files().find("bkt/**/*.parquet")] == tables
    for table, expected in zip("dhip", tables, strict=True):
        await lake.put(f"{table}/flat.parquet")
        for pattern in ("*.parquet", "f*.parquet", "**/flat.parquet"):
            assert [one.table for one in await lake.files().find(f"bkt/{table}/{pattern}")] == [expected]
    await lake.allow_ann(prefix="*/day=1/")
    partitions = lake.files(user("ann"))
    assert [(await partitions.find(f"bkt/{table}/data/day=1/*"))[0].table for table in "dhip"] == tables
    for named in ("d/data/day=1/a.parquet", "d/_delta_log/*.parquet"):
        assert [one.table for one in await lake.files().find(f"bkt/{named}")] == [""]


@pytest.mark.slow
def test_url_in_the_place_of_a_table_reads_its_files(sql):
    files = {"b/Key.csv": b"n\n10\n", "b/key.csv": b"n\n20\n", "b/it's.csv": b"n\n30\n"}
    text = """
        SELECT 'é s3://b/Key.csv', Key.n, small.m, quoted.n, (SELECT sum(n) FROM 's3://b/*.csv'),
            (SELECT column_name FROM (DESCRIBE 's3://b/key.csv'))
        FROM 's3://b/Key.csv', "s3://b/key.csv" small(m), quoted: 's3://b/it''s.csv' WHERE 's3://b/Key.csv' <> ?
    """
    assert sql.run(text, {"1": ""}, files=files).rows == [["é s3://b/Key.csv", 10, 20, 30, 60, "n"]]
