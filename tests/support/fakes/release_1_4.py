"""Stores revoked keys as release 1.4 does."""

import json

from dwd.api.admin import deleted_keys
from dwd.meta.core.control.records.commands import SetRecord
from dwd.meta.replicated.records import seal_record_secret
from tests.support.fakes.iam import World
from tests.support.fakes.meta_nodes import soon

LEAKED = "leaked secret"


async def revoke_key_as_release_1_4(world: World, *key_ids: str) -> None:
    """Revokes keys with the secret LEAKED, and moves their records into local pages. No other key may be revoked."""
    meta, ring = world.node.meta, world.node.ring
    for key_id in key_ids:
        await world.key("u", id=key_id, secret=LEAKED)
        await world.admin("DeleteAccessKey", id=key_id)
    for row in meta.view.records(deleted_keys.PAGES.build_path("")):
        name = row.path.removeprefix(deleted_keys.PAGES.build_path(""))
        (page, key), (number, key_name) = deleted_keys.PAGES.find_with_secret(meta.view, ring, name), name.split("/")
        assert page is not None
        path, body = f"key.deleted/{number}", json.dumps({"entries": page.entries, "key_name": key_name, "dot": 1})
        sealed = seal_record_secret(ring, path, key)
        await meta.control(SetRecord(path=path, body=body.encode(), sealed=sealed), deadline=soon())
        await meta.control(SetRecord(path=row.path, body=b""), deadline=soon())
    await meta.refresh_view(deadline=soon())
