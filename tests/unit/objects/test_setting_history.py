"""A bucket's document and the entry in its history are stored by one command."""

import asyncio
import json
import zlib
from unittest.mock import patch

import pytest

from dwd.base import gates
from dwd.base.errors import Conflict, Corrupt
from dwd.base.writers import Writer
from dwd.objects.documents import store_document
from dwd.objects.setting_history import PREFIX, SettingChange, read_history
from tests.support.meta.one_bucket import BUCKET, run_story

KINDS = ("cors", "tagging", "website")


async def change(store, kind, document=b"new", **options):
    await store_document(
        store.site.context, BUCKET, kind, document, writer=Writer("ann"), deadline=store.site.soon(), **options
    )


def list_changes(store):
    return sorted(
        (entry.kind, entry.before) for entry in read_history(store.meta.view.documents(BUCKET)) if entry.kind in KINDS
    )


@pytest.mark.parametrize("replaces", [None, b""])
@pytest.mark.parametrize("is_upgraded", [True, False])
def test_concurrent_changes_each_get_one_entry(tmp_path, replaces, is_upgraded):
    async def story(store):
        with (
            patch.object(
                store.meta, "version", return_value=gates.COMBINED_BUCKET_COMMANDS - (0 if is_upgraded else 1)
            ),
            patch.object(store.meta, "set_bucket_document", wraps=store.meta.set_bucket_document) as propose,
        ):
            await asyncio.gather(*(change(store, kind, replaces=replaces) for kind in KINDS))
        assert list_changes(store) == [(kind, b"") for kind in KINDS]
        assert {bool(call.kwargs.get("history")) for call in propose.call_args_list} == {is_upgraded}

    run_story(tmp_path, story)


def test_refused_change_gets_no_entry(tmp_path):
    async def story(store):
        await change(store, "cors")
        with pytest.raises(Conflict):
            await change(store, "cors", b"other", replaces=b"")
        assert list_changes(store) == [("cors", b"")]

    run_story(tmp_path, story)


def test_document_changes_when_the_history_is_damaged(tmp_path):
    async def story(store):
        await change(store, "tagging")
        (name,) = (kind for kind in store.meta.view.documents(BUCKET) if kind.startswith(PREFIX))
        await store.meta.set_bucket_document(BUCKET, name, b"x\x9c", fenced=False, deadline=store.site.soon())
        with pytest.raises(Corrupt):
            await change(store, "cors")
        assert store.meta.view.documents(BUCKET)["cors"] == b"new"

    run_story(tmp_path, story)


def test_earlier_values_are_stored_in_hex_as_release_1_5_reads_them(tmp_path):
    async def story(store):
        await change(store, "cors", b"old")
        await change(store, "cors")
        stored = json.loads(zlib.decompress(store.meta.view.documents(BUCKET)[f"{PREFIX}0"]))
        assert zlib.decompress(bytes.fromhex(stored["changes"][-1]["packed"])) == b"old"
        assert list_changes(store) == [("cors", b""), ("cors", b"old")]

    run_story(tmp_path, story)


def test_earlier_value_that_is_not_hex_is_corrupt():
    entry = SettingChange(kind="cors", user="ann", key="", first_unix_ms=1, last_unix_ms=1, packed="no hex", digest=b"")
    with pytest.raises(Corrupt):
        _ = entry.before
