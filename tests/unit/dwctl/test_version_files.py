"""A list of versions reads alike however it was saved, and a bad one is refused with its line."""

import json
import tracemalloc

import pytest

from dwctl.version_files import Part, iter_parts
from dwd.base.errors import InvalidArgument
from dwd.base.limits import LIST_PART_BYTES_MAX
from dwd.base.units import MIB

NAMES = [("a", " é\n#,[", "null"), ("a", "\U0001f408", "01a2"), ("b", "k", "01a3")]
ENTRIES = [{"bucket": bucket, "key": key, "version": version, "state": "lost"} for bucket, key, version in NAMES[::-1]]
LINES = "".join(json.dumps(entry, ensure_ascii=False) + "\n" for entry in ENTRIES)


def read(tmp_path, content):
    (file := tmp_path / "list").write_bytes(content.encode() if isinstance(content, str) else content)
    return list(iter_parts(str(file)))


@pytest.mark.parametrize(
    "content",
    [
        LINES,
        LINES.rstrip(),
        LINES.replace("\n", "\r\n\r\n").encode("utf-8-sig") * 2 + b"\x1a",
        LINES.replace("\n", "\r").encode("utf-16"),
        LINES.encode("utf-16-be"),
        f"# lost on Monday\n{LINES}" + '{"schema_version": 1, "summary": {"checked": 9}}\n# the end',
        "\n".join(json.dumps(entry, indent=2) for entry in ENTRIES),
        json.dumps(ENTRIES),
    ],
    ids=["clean", "no newline", "joined", "utf-16", "no mark", "comments", "indented", "array"],
)
def test_saved_file_reads_like_a_clean_one(tmp_path, content):
    assert read(tmp_path, content) == [Part(NAMES, [])]


@pytest.mark.parametrize(
    ("fourth", "message"),
    [
        (b'{"bucket": "a", "key": "k", "vers', "line 4 of the list is not a JSON object"),
        (b"lost  null  a/k", "line 4 of the list is not a JSON object"),
        (b'{"bucket": "a", "key": "k", "version": null}', "line 4 of the list has no text in the field `version`"),
        (b'{"bucket": "a", "key": "\\ud800", "version": "null"}', "line 4 .* not valid Unicode"),
        (b'{"bucket": "a", "key": "caf\xe9", "version": "null"}', "line 4 is not valid UTF-8"),
        (b'{"error": {"code": "heal.list_incomplete"}}', "line 4 .* the list is incomplete"),
    ],
)
def test_bad_entry_is_refused_before_any_part(tmp_path, fourth, message):
    (file := tmp_path / "list").write_bytes(LINES.encode() + fourth)
    with pytest.raises(InvalidArgument, match=message):
        next(iter_parts(str(file)))


def test_ranges_come_first(tmp_path):
    ranged = {"state": "range", "bucket": "a", "key": "c", "version": "", "last_bucket": "b", "last_key": "d"}
    assert read(tmp_path, LINES + json.dumps(ranged)) == [Part([], [("a", "c", "b", "d")]), Part(NAMES, [])]


@pytest.mark.slow
def test_long_list_is_sorted_into_parts_in_bounded_memory(tmp_path):
    count, last = 40_000, ("",)
    with (file := tmp_path / "list").open("w") as stream:
        for number in range(count):
            stream.write(json.dumps({"bucket": "b", "key": f"é{number * 7919 % count:0600}", "version": "null"}) + "\n")
    tracemalloc.start()
    try:
        for part in iter_parts(str(file)):
            assert last < part.versions[0]
            assert sum(len("".join(name).encode()) for name in part.versions) <= LIST_PART_BYTES_MAX
            count, last = count - len(part.versions), part.versions[-1]
        assert tracemalloc.get_traced_memory()[1] < 8 * MIB < file.stat().st_size / 3
    finally:
        tracemalloc.stop()
    assert count == 0
