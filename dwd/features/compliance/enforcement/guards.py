"""Reports which compliance frameworks are enabled, and refuses Signature Version 2 on the buckets that they cover.

It reads only in-memory state, and works both in the daemon and in gateway worker processes.
"""

from dwd.features.compliance.enforcement.core.switches import Switches
from dwd.meta.core.control.queries import Topology
from dwd.meta.view import ControlView
from dwd.net.middleware.request import Request
from dwd.objects.s3protocol.signing import sigv2_error

_last: list[tuple[Topology | None, Switches]] = [(None, Switches({}))]


def get_enabled_frameworks(view: ControlView) -> Switches:
    """Returns the enabled frameworks. The result is cached until the topology, which holds the settings, changes.

    If this node has not received the topology yet, no framework counts as enabled.
    """
    return read_switches(view.topology_or_none())


def read_switches(topology: Topology | None) -> Switches:
    if topology is not _last[0][0]:
        _last[0] = topology, Switches({row.name: row.value for row in topology.settings} if topology else {})
    return _last[0][1]


def is_under_a_framework(view: ControlView, bucket: str) -> bool:
    return bool(get_enabled_frameworks(view).checks_for(bucket))


def refuse_signature_v2(view: ControlView, request: Request) -> None:
    """Raises InvalidArgument if a request uses Signature Version 2 on a bucket with any framework enabled.

    This also applies to the source bucket of a copy.
    """
    if request.signature_v2 and is_under_a_framework(view, request.bucket):
        raise sigv2_error()
