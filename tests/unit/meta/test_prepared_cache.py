"""Prepared values are computed on demand, bounded, and never outlive a change."""

import sys
from unittest.mock import Mock

import pytest

from dwd.base.errors import Unavailable
from dwd.blocks.placement.goals import GOAL
from dwd.meta.change_journal import Subject, Touched
from dwd.meta.core.control.state import Part
from dwd.meta.versioned_cache import CACHED_MAX, PreparedCache
from dwd.meta.view import ControlView


@pytest.fixture
async def view_and_commit():
    databases = Mock()
    view = ControlView(databases)
    return view, lambda *parts: databases.on_changed.call_args.args[0](frozenset(parts))


async def test_change_recomputes_only_what_is_asked_for(view_and_commit):
    view, commit = view_and_commit
    computed = []
    cache = view.prepare({Part.BUCKETS}, computed.append)
    for name in "abab":
        cache[name]
    commit(Part.JOBS)
    cache["a"]
    commit(Part.JOBS, Part.BUCKETS)
    cache["b"]
    assert computed == ["a", "b", "b"]


async def test_value_is_not_kept_when_a_change_overtakes_its_computation(view_and_commit):
    view, commit = view_and_commit
    state = ["old"]

    def read_and_be_overtaken(_key):
        value = state[0]
        if value == "old":
            state[0] = "new"
            commit(Part.BUCKETS)
        return value

    cache = view.prepare({Part.BUCKETS}, read_and_be_overtaken)
    assert [cache["a"], cache["a"]] == ["old", "new"]


async def test_value_is_not_kept_when_its_source_has_yet_to_be_emptied(view_and_commit):
    view, commit = view_and_commit
    state = ["old"]
    derived = view.prepare({Part.BUCKETS}, lambda key: source[key])
    source = view.prepare({Part.BUCKETS}, lambda _key: state[0])
    empty_source = source.begin_change
    source.begin_change = lambda: (derived["a"], empty_source())  # a request runs in the middle of the commit
    assert derived["a"] == "old"
    state[0] = "new"
    commit(Part.BUCKETS)
    assert derived["a"] == "new"


def name_change(part: Part, subject: Subject, name: str) -> Touched:
    touched = Touched({part})
    touched.names = frozenset({(subject, name)})
    return touched


@pytest.mark.parametrize(
    ("part", "subject", "lookup", "own"),
    [
        (Part.BUCKETS, Subject.BUCKET, lambda view: view.bucket("a"), "a"),
        (Part.BUCKETS, Subject.BUCKET, lambda view: view.documents("a"), "a"),
        (Part.RECORDS, Subject.RECORDS, lambda view: view.records("a/"), "a"),
        (Part.RECORDS, Subject.RECORDS, lambda view: view.find_record("a/b"), "a"),
        (Part.RECORDS, Subject.RECORDS, lambda view: view.restore_targets(), "restore.attempt"),
    ],
)
async def test_value_is_read_again_only_when_its_own_rows_may_have_changed(part, subject, lookup, own):
    databases = Mock()
    view, read = ControlView(databases), databases.readers().run_in_transaction
    lookup(view)
    counts = []
    for change in (name_change(part, subject, "other"), name_change(part, subject, own), frozenset({part})):
        databases.on_changed.call_args.args[0](change)
        lookup(view)
        counts.append(read.call_count)
    assert counts == [1, 2, 3]


def test_cache_stays_bounded_with_many_buckets():
    cache = PreparedCache(str)
    assert all(cache[number] == str(number) and len(cache) <= CACHED_MAX for number in range(100_000))


def test_error_is_not_kept():
    cache = PreparedCache(Mock(side_effect=[Unavailable("meta.not_here", "no copy yet"), "row"]))
    with pytest.raises(Unavailable):
        cache["a"]
    assert cache["a"] == "row"


async def test_setting_lookup_does_not_keep_an_overlong_name_from_a_client(view_and_commit):
    view, _ = view_and_commit
    view.topology = lambda: Mock(setting=lambda _key: None)
    name = "b" * 16_000
    references = sys.getrefcount(name)
    assert view.bucket_setting(GOAL, name) is GOAL.default
    assert sys.getrefcount(name) == references
