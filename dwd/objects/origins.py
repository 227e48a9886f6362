"""Says which request causes a change, for the events of a bucket with notification rules."""

from __future__ import annotations

from dwd.base.ids import CONTROL_GROUP
from dwd.base.notifications import KIND, OUTBOX_VERSION, RequestOrigin
from dwd.meta.client import MetaClient
from dwd.meta.core.control.rows import BucketRow
from dwd.net.middleware.current import changing

ANONYMOUS = "Anonymous"
REQUEST_ID_CHARACTERS_MAX = 128


def origin_for(meta: MetaClient, row: BucketRow) -> RequestOrigin | None:
    """Returns None where the bucket has no rules, and for what the cluster does by itself.

    New rules give the bucket a new epoch. So a row that is newer than the local control state may have some.
    """
    view = meta.view
    if KIND not in view.documents(row.name) and (known := view.bucket(row.name)) and known.epoch >= row.epoch:
        return None
    request = changing()
    if request is None or request.bucket != row.name or meta.version(CONTROL_GROUP) < OUTBOX_VERSION:
        return None
    return RequestOrigin(
        action=request.action,
        principal=request.who.removeprefix("user/") or ANONYMOUS,
        address=request.address,
        request_id=request.id[:REQUEST_ID_CHARACTERS_MAX],
    )
