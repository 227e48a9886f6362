"""The view names the buckets, users and keys that changed, and reads only those to keep its lists current."""

from operator import is_
from types import SimpleNamespace

import pytest

from dwd.base.ids import CONTROL_GROUP
from dwd.meta import change_journal
from dwd.meta.core.control import commands
from dwd.meta.core.control.rows import Standing
from dwd.meta.core.control.state import Part
from dwd.meta.core.migrations.commands import SetVersion
from dwd.meta.core.versions import NEWEST
from dwd.meta.view import ControlView
from tests.support.fakes.meta_group import Group


class Store:
    """A control group with the user `ann`, and a view of it."""

    def __init__(self, directory):
        self.callbacks = []
        self.group = Group(directory, CONTROL_GROUP, on_changed=lambda parts: [c(parts) for c in self.callbacks])
        self.send = self.group.send
        for version in range(self.group.machine.version() + 1, NEWEST + 1):
            self.send(SetVersion(version=version))
        reader = SimpleNamespace(
            run_in_transaction=lambda work: self.group.reader.run_in_transaction(work, index_min=0)
        )
        self.view = ControlView(SimpleNamespace(readers=lambda _: reader, on_changed=self.callbacks.append))
        self.send(commands.CreateUser(name="ann"))

    def add_bucket(self, name, profile="auto"):
        self.send(commands.CreateBucket(name=name, owner="ann", profile=profile))
        self.send(commands.SetBucketDocument(bucket=name, kind="cors", document=b"x"))

    def read_lists(self):
        view = self.view
        by_profile = {policy.profile: names for policy, names in view.buckets_by_policy().items()}
        return view.buckets_with_document("cors"), by_profile, [row.name for row in view.deleting_buckets()]


@pytest.fixture
async def store(tmp_path):
    store = Store(tmp_path)
    yield store
    store.group.close()


async def test_changes_name_the_buckets_users_and_keys_whose_rows_changed(store):
    store.add_bucket("one")
    store.add_bucket("two")
    first = store.view.list_changes(None)
    assert not first.is_complete
    for command, names in (
        (commands.SetBucketDocument(bucket="one", kind="cors", document=b""), ({"one"}, set(), set())),
        (
            commands.SetQuota(holder=commands.Holder.BUCKET, name="two", quota=commands.Quota(bytes=1)),
            ({"two"}, set(), set()),
        ),
        (commands.CreateUser(name="bob"), (set(), {"bob"}, set())),
        (commands.CreateAccessKey(access_key="K", user="bob", sealed_secret=b""), (set(), {"bob"}, {"K"})),
        (commands.SetAccessKeyState(access_key="K", standing=Standing.DISABLED), (set(), {"bob"}, {"K"})),
        (commands.DeleteUser(name="bob"), (set(), {"bob"}, {"K"})),
    ):
        position = store.view.list_changes(None).position
        store.send(command)
        changes = store.view.list_changes(position)
        assert changes.is_complete
        assert (changes.buckets, changes.users, changes.keys) == names
    assert store.view.list_changes(first.position).buckets == {"one", "two"}


async def test_reader_starts_over_when_names_are_unknown_or_too_many(tmp_path, monkeypatch):
    monkeypatch.setattr(change_journal, "NAMES_MAX", 3)
    store = Store(tmp_path)
    position = store.view.list_changes(None).position
    for name in "abc":
        store.send(commands.CreateUser(name=name))
    assert store.view.list_changes(position).users == set("abc")
    store.send(commands.CreateUser(name="d"))
    changes = store.view.list_changes(position)
    assert not changes.is_complete
    store.callbacks[0](frozenset({Part.JOBS}))
    assert store.view.list_changes(changes.position).is_complete
    store.callbacks[0](frozenset({Part.USERS}))
    assert not store.view.list_changes(changes.position).is_complete
    store.group.close()


async def test_lists_of_buckets_follow_each_change(store):
    assert store.read_lists() == ((), {}, [])
    store.add_bucket("b")
    store.add_bucket("a")
    store.add_bucket("c", "rs-4-2")
    assert store.read_lists() == (("a", "b", "c"), {"auto": ("a", "b"), "rs-4-2": ("c",)}, [])
    store.send(commands.SetBucketPolicy(name="a", profile="rs-4-2"))
    store.send(commands.SetBucketDocument(bucket="c", kind="cors", document=b""))
    epoch = store.send(commands.BeginDeleteBucket(name="b")).count
    followed = store.read_lists()
    assert followed == (("a", "b"), {"auto": ("b",), "rs-4-2": ("a", "c")}, ["b"])
    store.callbacks[0](frozenset(Part))
    assert store.read_lists() == followed
    store.send(commands.FinishDeleteBucket(name="b", epoch=epoch))
    assert store.read_lists() == (("a",), {"rs-4-2": ("a", "c")}, [])


async def test_cached_bucket_follows_its_own_changes_and_outlives_those_of_others(store):
    def read(view, name):
        return view.bucket(name), view.documents(name)

    store.add_bucket("other")
    kept, seen = read(store.view, "other"), read(store.view, "own")
    for build in (
        lambda: commands.CreateBucket(name="own", owner="ann", profile="auto"),
        lambda: commands.SetBucketDocument(bucket="own", kind="cors", document=b"first"),
        lambda: commands.SetBucketDocument(bucket="own", kind="cors", document=b"replaced"),
        lambda: commands.SetBucketPolicy(name="own", profile="rs-4-2"),
        lambda: commands.BeginDeleteBucket(name="own"),
        lambda: commands.FinishDeleteBucket(name="own", epoch=store.view.bucket("own").epoch),
    ):
        store.send(build())
        before, seen = seen, read(store.view, "own")
        assert before != seen == read(ControlView(store.view._databases), "own")
        assert all(map(is_, read(store.view, "other"), kept, strict=True))
    assert seen == (None, {})


async def test_new_bucket_costs_the_lists_the_same_however_many_exist(store):
    def count_steps(name):
        store.read_lists()
        store.add_bucket(name)
        return store.group.steps(store.read_lists)

    store.add_bucket("z")
    few = count_steps("first")
    for number in range(60):
        store.add_bucket(f"bucket-{number}")
    assert count_steps("last") < 2 * few


async def test_list_is_a_new_object_when_one_of_its_buckets_changes_and_only_then(store):
    store.add_bucket("one")
    before = store.view.buckets_with_document("cors")
    store.send(commands.CreateBucket(name="other", owner="ann", profile="auto"))
    assert store.view.buckets_with_document("cors") is before
    store.send(commands.SetBucketDocument(bucket="one", kind="cors", document=b"y"))
    assert store.view.buckets_with_document("cors") is not before
