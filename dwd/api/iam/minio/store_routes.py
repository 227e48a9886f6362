"""The calls of `mc admin info` and `mc quota`."""

from typing import Literal

from pydantic import Field

from dwd.api.admin.rpc import lifecycle
from dwd.api.admin.rpc.status import cluster_status
from dwd.api.iam import access
from dwd.api.iam.call import Result
from dwd.api.iam.minio.admin_call import AdminCall, Body
from dwd.base.errors import NotFound
from dwd.meta.core.control.commands import Holder
from dwd.meta.core.control.iam.entities import STS_USER, Entity
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.control.state import NAME_CHARACTERS_MAX
from dwd.objects.iam.stand_in import stands_in_for_minio

SERVING = frozenset({"active", "draining", "full"})


class _Quota(Body):
    size: int = Field(0, ge=0, lt=2**63)
    quota: int = Field(0, ge=0, lt=2**63)
    """What older clients call the size."""
    quotatype: Literal["hard"] = "hard"
    rate: Literal[0] = 0
    requests: Literal[0] = 0


async def describe_store(call: AdminCall) -> Result:
    """Describes nodes, devices and usage. It names no erasure sets, because each bucket has its own profile."""
    status = await cluster_status(call.context)
    devices = [device for device in status.devices if device.state != "retired"]
    states = {node.s3: "online" if node.state == "up" else "offline" for node in status.nodes}
    servers = [
        {
            "endpoint": node.s3,
            "state": states[node.s3],
            "uptime": int(node.uptime_seconds),
            "version": f"dwd {node.version}",
            "network": states,
            "poolNumber": 1,
            "drives": [
                {
                    "uuid": device.id,
                    "endpoint": device.id,
                    "state": "ok" if device.state in SERVING else "offline",
                    "totalspace": device.total_bytes,
                    "usedspace": device.used_bytes,
                    "availspace": device.free_bytes,
                }
                for device in devices
                if device.node == node.id
            ],
        }
        for node in status.nodes
    ]
    usage, unknown = status.usage, {"error": "a shard does not respond"}
    online = len([device for device in devices if device.state in SERVING])
    return {
        "mode": "offline" if status.health == "unavailable" else "online",
        "region": call.context.s3().region,
        "deploymentID": status.cluster_id,
        "buckets": {"count": usage.buckets} if usage.HasField("buckets") else unknown,
        "objects": {"count": usage.objects} if usage.HasField("objects") else unknown,
        "usage": {"size": usage.bytes} if usage.HasField("bytes") else unknown,
        "backend": {"backendType": "dwd", "onlineDisks": online, "offlineDisks": len(devices) - online},
        "servers": servers,
    }


async def get_quota(call: AdminCall) -> Result:
    size = call.view.quota(Holder.BUCKET, _find_bucket(call).name).bytes
    return {"quota": size, "size": size, "rate": 0, "requests": 0, **({"quotatype": "hard"} if size else {})}


async def set_quota(call: AdminCall) -> None:
    """Sets a bucket's limit in bytes, and keeps its limit in objects."""
    body, bucket = call.parse_body(_Quota), _find_bucket(call)
    if not stands_in_for_minio(call.view):
        raise access.refusal("the grant covers quotas only in a store that stands in for MinIO")
    if bucket.owner != STS_USER and access.is_hidden(Entity.USER, bucket.owner):
        raise access.refusal(f"bucket {bucket.name} belongs to the cluster")
    await lifecycle.set_quota(call.context, Holder.BUCKET, bucket.name, {"bytes": body.size or body.quota})


def _find_bucket(call: AdminCall) -> BucketRow:
    name = call.parameters.require("bucket")[:NAME_CHARACTERS_MAX]
    if (row := call.view.bucket(name)) is None:
        raise NotFound("objects.no_such_bucket", f"bucket {name!r} not found")
    return row
