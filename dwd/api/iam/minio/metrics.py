"""Serves capacity, use, health and requests under MinIO's names, at its paths for Prometheus.

Source: MinIO's cmd/metrics-v2.go, cmd/metrics-v3*.go and cmd/jwt.go.
"""

import asyncio
from collections import Counter
from collections.abc import Iterator
from fnmatch import fnmatchcase

import jwt

from dwd.api.admin.context import AdminContext
from dwd.api.admin.rpc.status import cluster_status
from dwd.api.iam.minio.key_routes import merge_user_policies
from dwd.api.iam.minio.store_routes import SERVING
from dwd.api.s3.exchange import Reply
from dwd.base.errors import DwError, NotFound, PermissionDenied, Unauthenticated
from dwd.meta.core.control.iam.details import IAM_API
from dwd.meta.core.control.iam.entities import DOCUMENT, Entity
from dwd.meta.usage import iter_bucket_usage, list_user_buckets
from dwd.objects.access.document import read_minio_statements
from dwd.objects.authentication import Credential
from dwd.runtime.observability import increments, metrics
from dwd.runtime.observability.exposition import Form, format_samples

KEPT_SECONDS = 10.0
"""How long the figures are reused, as in MinIO. So scrapes cannot load the cluster."""
_V2, _V3 = "/minio/v2/metrics/", "/minio/metrics/v3"
_FIGURES = {
    "raw_total": ("cluster", "cluster_capacity_raw_total_bytes", "cluster/health", "capacity_raw_total_bytes"),
    "raw_free": ("cluster", "cluster_capacity_raw_free_bytes", "cluster/health", "capacity_raw_free_bytes"),
    "total": ("cluster", "cluster_capacity_usable_total_bytes", "cluster/health", "capacity_usable_total_bytes"),
    "free": ("cluster", "cluster_capacity_usable_free_bytes", "cluster/health", "capacity_usable_free_bytes"),
    "drives": ("cluster", "cluster_drive_total", "cluster/health", "drives_count"),
    "drives_up": ("cluster", "cluster_drive_online_total", "cluster/health", "drives_online_count"),
    "drives_down": ("cluster", "cluster_drive_offline_total", "cluster/health", "drives_offline_count"),
    "nodes_up": ("cluster", "cluster_nodes_online_total", "cluster/health", "nodes_online_count"),
    "nodes_down": ("cluster", "cluster_nodes_offline_total", "cluster/health", "nodes_offline_count"),
    "health": ("cluster", "cluster_health_status", "", ""),
    "buckets": ("cluster", "cluster_bucket_total", "cluster/usage/objects", "buckets_count"),
    "objects": ("cluster", "cluster_usage_object_total", "cluster/usage/objects", "count"),
    "bytes": ("cluster", "cluster_usage_total_bytes", "cluster/usage/objects", "total_bytes"),
    "bucket_objects": ("bucket", "bucket_usage_object_total", "cluster/usage/buckets", "objects_count"),
    "bucket_bytes": ("bucket", "bucket_usage_total_bytes", "cluster/usage/buckets", "total_bytes"),
    "drive_total": ("cluster node resource", "node_drive_total_bytes", "system/drive", "total_bytes"),
    "drive_used": ("cluster node resource", "node_drive_used_bytes", "system/drive", "used_bytes"),
    "drive_free": ("cluster node", "node_drive_free_bytes", "system/drive", "free_bytes"),
    "requests": ("cluster node", "s3_requests_total", "api/requests", "total"),
    "errors": ("cluster node", "s3_requests_errors_total", "api/requests", "errors_total"),
    "4xx": ("cluster node", "s3_requests_4xx_errors_total", "api/requests", "4xx_errors_total"),
    "5xx": ("cluster node", "s3_requests_5xx_errors_total", "api/requests", "5xx_errors_total"),
    "received": ("cluster node", "s3_traffic_received_bytes", "api/requests", "traffic_received_bytes"),
    "sent": ("cluster node", "s3_traffic_sent_bytes", "api/requests", "traffic_sent_bytes"),
}
"""Each figure's paths and name in version 2, and its path and the end of its name in version 3."""
_COUNTERS = frozenset({"requests", "errors", "4xx", "5xx", "received", "sent"})

Sample = tuple[str, dict[str, str], float]
"""A key of `_FIGURES`, the labels and the value."""


class MinioMetrics:
    def __init__(self, context: AdminContext) -> None:
        self._context, self._turn = context, asyncio.Lock()
        self._replies: dict[str, Reply] = {}
        self._samples: list[Sample] = []
        self._server, self._kept_until = "", float("-inf")

    def read_key_id(self, token: str) -> str:
        """Returns the access key that a token from `mc admin prometheus generate` claims, or an empty string."""
        try:
            claims = jwt.decode(token, options={"verify_signature": False})  # nosemgrep - `authorize` verifies it
        except jwt.PyJWTError, RecursionError:
            return ""
        return str(claims.get("accessKey") or claims.get("sub") or "")

    def authorize(self, token: str, credential: Credential | None) -> None:
        """Raises unless the token is valid, and its user has the grant or a policy that allows admin:Prometheus."""
        hint = "use the token from `mc admin prometheus generate`, or set MINIO_PROMETHEUS_AUTH_TYPE=public"
        refusal = Unauthenticated("s3.access_denied", "Authentication failed, check your access credentials", hint=hint)
        if credential is None:
            raise refusal
        try:
            algorithm = jwt.get_unverified_header(token).get("alg", "")  # `from_secret` accepts only HMAC
            _ = jwt.decode(token, jwt.Key.from_secret(credential.secret, algorithm), issuer="prometheus")
        except jwt.PyJWTError:
            raise refusal from None
        view, caller = self._context.meta.view, credential.caller
        documents = [view.iam_attributes(Entity.KEY, caller.access_key).get(DOCUMENT)]
        if IAM_API not in view.iam_attributes(Entity.USER, caller.user):
            documents.append(merge_user_policies(view, caller.user))
        if not all(map(_allows_scrapes, filter(None, documents))):
            raise PermissionDenied("iam.denied", "Access Denied.", hint="attach a policy that allows admin:Prometheus")

    async def answer(self, path: str) -> Reply:
        """Raises NotFound for a path that has none of the figures."""
        if not (names := dict(_select_names(path))):
            raise NotFound(
                "s3.not_implemented", "dwd has no metrics at this path", hint="see /metrics on its admin port"
            )
        async with self._turn:
            if self._context.clock.monotonic() >= self._kept_until:
                await increments.gather_process_metrics()
                self._samples = [*await self._read_cluster(), *_list_request_samples(), *await self._read_buckets()]
                self._kept_until, self._replies = self._context.clock.monotonic() + KEPT_SECONDS, {}
            if path not in self._replies:
                body = "".join(self._format_families(names, is_v3=path.startswith(_V3))).encode()
                self._replies[path] = Reply(headers={"Content-Type": Form.PROMETHEUS.value}, body=body)
            return self._replies[path]

    async def _read_cluster(self) -> list[Sample]:
        status = await cluster_status(self._context)
        devices = [device for device in status.devices if device.state != "retired"]
        serving = [device for device in devices if device.state in SERVING]
        servers = {node.id: node.s3 for node in status.nodes if node.state == "up"}
        figures = {
            "raw_total": sum(device.total_bytes for device in serving),
            "raw_free": sum(device.free_bytes for device in serving),
            "drives": len(devices),
            "drives_up": len(serving),
            "drives_down": len(devices) - len(serving),
            "nodes_up": len(servers),
            "nodes_down": len(status.nodes) - len(servers),
            "health": 0 if status.health == "unavailable" else 1,
        }
        if status.HasField("usable_capacity"):
            figures |= {"total": status.usable_capacity.total_bytes, "free": status.usable_capacity.free_bytes}
        figures |= {field.name: value for field, value in status.usage.ListFields()}
        samples: list[Sample] = [(figure, {}, value) for figure, value in figures.items()]
        for device in serving:
            labels = {"drive": device.path, "server": servers.get(device.node, "")}
            sizes = {
                "drive_total": device.total_bytes,
                "drive_used": device.used_bytes,
                "drive_free": device.free_bytes,
            }
            samples += [(figure, labels, size) for figure, size in sizes.items()]
        self._server = servers.get(status.answered_by, "")
        return samples

    async def _read_buckets(self) -> list[Sample]:
        """Returns each bucket's use, or nothing while a shard is unavailable, so that health can still be scraped."""
        meta = self._context.meta
        names = await list_user_buckets(meta, "")
        objects, sizes = dict.fromkeys(names, 0), dict.fromkeys(names, 0)
        try:
            async for usage in iter_bucket_usage(meta, names, deadline=self._context.deadline(3)):
                objects[usage.bucket] += usage.current
                sizes[usage.bucket] += usage.bytes
        except DwError:
            return []
        totals = (("bucket_objects", objects), ("bucket_bytes", sizes))
        return [(figure, {"bucket": name}, values[name]) for figure, values in totals for name in names]

    def _format_families(self, names: dict[str, str], *, is_v3: bool) -> Iterator[str]:
        for figure, name in names.items():
            values: dict[metrics.Key, float] = {}
            for labels, value in ((labels, value) for other, labels, value in self._samples if other == figure):
                shown = {"server": self._server, **labels}
                if api := shown.pop("api", ""):
                    shown |= {"name": api, "type": "s3"} if is_v3 else {"api": api.lower()}
                values[tuple(sorted(shown.items()))] = value
            if values:
                yield f"# TYPE {name} {'counter' if figure in _COUNTERS else 'gauge'}\n"
                yield from format_samples(name, values)


def _select_names(path: str) -> Iterator[tuple[str, str]]:
    """Yields the figures of a path, each with its name there. The oldest path has those of the cluster."""
    v2_path = "cluster" if path == "/minio/prometheus/metrics" else path.removeprefix(_V2)
    for figure, (v2_paths, v2_name, v3_path, v3_name) in _FIGURES.items():
        if v2_path in v2_paths.split():
            yield figure, f"minio_{v2_name}"
        elif v3_path and path.startswith(_V3) and f"{_V3}/{v3_path}/".startswith(f"{path.removesuffix('/')}/"):
            yield figure, f"minio_{v3_path.replace('/', '_')}_{v3_name}"


def _list_request_samples() -> Iterator[Sample]:
    counts = Counter[tuple[str, str]]()
    for key, count in _read_counter("dwd.gateway.requests").items():
        labels = dict(key)
        api, kind = str(labels.get("operation", "")), f"{str(labels.get('status', ''))[:1]}xx"
        for figure in ("requests", "errors", kind) if kind in _COUNTERS else ("requests",):
            counts[figure, api] += 0 if api.startswith("Minio") else int(count)
    yield from ((figure, {"api": api}, count) for (figure, api), count in counts.items() if count)
    for figure in ("received", "sent"):
        yield figure, {}, sum(_read_counter(f"dwd.gateway.{figure}").values())


def _read_counter(name: str) -> dict[metrics.Key, float]:
    counter = metrics.get_instrument(name)
    return counter.values() if isinstance(counter, metrics.Counter) else {}


def _allows_scrapes(document: str) -> bool:
    """Returns whether a policy allows admin:Prometheus. A condition or NotAction counts against the caller."""
    effects = set()
    for statement in read_minio_statements(document.encode()):
        fields = statement if isinstance(statement, dict) else {}
        actions, is_denial = fields.get("Action", []), fields.get("Effect") == "Deny"
        patterns = [actions] if isinstance(actions, str) else actions
        is_named = any(fnmatchcase("admin:Prometheus", pattern) for pattern in patterns)
        if (is_named or "NotAction" in fields) if is_denial else (is_named and not fields.get("Condition")):
            effects.add(is_denial)
    return effects == {False}
