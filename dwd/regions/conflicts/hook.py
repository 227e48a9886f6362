"""Calls a merge hook, which is a webhook that merges the two conflicting versions of an object.

The hook receives both versions as JSON, and returns the merged bytes with status 200.

Hazard: the hook may be called again for the same conflict, after a crash or a concurrent write to the key. It must have
no side effects.
"""

import base64
import json
import re
from collections.abc import Callable, Sequence

from dwd.base.crdt.register import Register
from dwd.base.crdt.resolutions import origin_of
from dwd.base.errors import Conflict, InvariantViolation, NotFound
from dwd.base.ids import stamp_ms
from dwd.base.limits import BLOCK_BYTES
from dwd.base.regions import FederationConfig
from dwd.meta.core.shard.rows import ObjectRow
from dwd.objects.core.headers import decode_headers
from dwd.objects.notifications.webhook import HttpPoster, Webhook
from dwd.regions.conflicts.inbox import format_conflict_id, read_conflict_version
from dwd.regions.conflicts.resolution import OpenConflict
from dwd.regions.conflicts.strategies import SIDE_BYTES_MAX, find_origin_region

MERGED_BYTES_MAX = BLOCK_BYTES
_PROXY_FORMS = {
    "an HTML page": re.compile(rb"(\xef\xbb\xbf)?\s*<(!doctype html|html)", re.IGNORECASE),
    "gzip": re.compile(rb"\x1f\x8b\x08"),
}

Webhooks = Callable[[str], Webhook | None]


def missing_hook_error(name: str) -> NotFound:
    """Returns the error for a merge hook whose remote endpoint is not configured in this region."""
    return NotFound(
        "geo.hook_missing",
        f"this region has no remote for the merge hook {name[:64]!r}" if name else "the bucket has no merge hook",
        hint="run `dwctl remote add` in every region, then pass --hook REMOTE/PATH",
    )


async def merge_with_hook(
    webhooks: Webhooks, name: str, case: OpenConflict, charter: FederationConfig, *, deadline: float
) -> None:
    """Replaces both versions with the hook's response.

    Raises NotFound for an unknown hook, Unavailable if it does not respond, and the errors of `OpenConflict`.
    """
    record, webhook = case.record, webhooks(name)
    if webhook is None:
        raise missing_hook_error(name)
    if record.current is None or record.current_object is None:
        raise InvariantViolation("cannot merge a deletion", bucket=case.row.name)

    bodies: list[bytes] = []

    async def describe_version(register: Register, row: ObjectRow) -> dict[str, object]:
        data = await read_conflict_version(case.context, case.row, row, SIDE_BYTES_MAX, deadline=deadline)
        bodies.append(data)
        headers = decode_headers(row.headers)
        return {
            "region": find_origin_region(register, charter).name,
            "written_unix_ms": stamp_ms(origin_of(register)),
            "etag": row.etag,
            "content_type": headers.content_type,
            "metadata": dict(headers.user),
            "tags": dict(headers.tags),
            "body": base64.b64encode(data).decode(),
        }

    payload = {
        "bucket": case.row.name,
        "key": record.key,
        "id": format_conflict_id(record.loser.dot),
        "current": await describe_version(record.current, record.current_object),
        "loser": await describe_version(record.loser, record.loser_row),
    }
    merged = await HttpPoster().ask(webhook, json.dumps(payload).encode(), bytes_max=MERGED_BYTES_MAX)
    _reject_proxy_response(webhook, merged, bodies)
    await case.keep_merged(merged, record.current_object, deadline=deadline)


def _reject_proxy_response(webhook: Webhook, answer: bytes, sides: Sequence[bytes]) -> None:
    """Raises Conflict if the hook's response looks like a proxy's login page or a compressed response.

    Such a response must not replace the object. HTML or gzip is accepted if a conflicting version has that format.
    """
    for form, start in _PROXY_FORMS.items():
        if start.match(answer) and not any(map(start.match, sides)):
            message = f"webhook {webhook.name} returned {form}, but neither version has that format"
            raise Conflict("notifying.webhook_declined", message, hint="check the proxies in front of the hook")
