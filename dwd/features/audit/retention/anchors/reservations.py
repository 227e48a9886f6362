"""Reserves the folders in which anchors store roots on remote S3 servers, so that nothing else uses them."""

from dwd.base.ids import ClusterId
from dwd.features.audit.retention.anchors.ports import AnchorKind
from dwd.features.audit.retention.anchors.wiring import anchors_of
from dwd.features.context import FeatureContext
from dwd.objects.transfer.reservations import Reservation


def reserve_anchor(place: str, cluster: ClusterId) -> Reservation:
    """Returns what an anchor at REMOTE/BUCKET[/PREFIX] reserves, including the folders of restarted logs."""
    remote, _, rest = place.partition("/")
    bucket, _, prefix = rest.partition("/")
    folder = f"{prefix.strip('/')}/{cluster}".lstrip("/")
    owner = f"the audit anchor at {place.rstrip('/')}"
    return Reservation(owner=owner, remote=remote, bucket=bucket, prefixes=(f"{folder}/", f"{folder}."))


async def list_reservations(context: FeatureContext) -> list[Reservation]:
    rows = (record.value for record in await anchors_of(context).rows())
    return [reserve_anchor(row.place, context.cluster) for row in rows if row.kind is AnchorKind.REMOTE]
