"""Finds the values for shell completion of an argument: the cluster's nodes, buckets, jobs and so on.

A child process asks the cluster and writes the answer into a cache file. dwctl waits for the child for at most
LIMIT_SECONDS, and then returns what the cache holds. The child keeps running, so a slow cluster's values are ready next
time.

The module also parses and formats the value of the --compression option.

Hazard: the child is forked, which is safe only because grpc has not been imported yet.
"""

import hashlib
import json
import os
import select
import signal
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Annotated

import typer

from dwctl.buckets import iter_buckets
from dwctl.context import ClusterContext, find_cluster, list_contexts
from dwctl.files import write_atomically
from dwctl.users import iter_users
from dwd.base.errors import DwError, InvalidArgument
from dwd.base.numbers import parse_number
lazy from dwctl.client import AdminClient

LIMIT_SECONDS = 0.3
CHILD_SECONDS_MAX = 10
VALUES_MAX = 5_000

Values = Iterable[tuple[str, str]]
"""Pairs of a completion value and its description."""
LEVEL_DEFAULT = 1
"""The default zstd level. On text and JSON, level 3 saves little more at half the speed (docs/adr/0010)."""
LEVEL_MAX = 19
CompressionOption = Annotated[str, typer.Option(help="Compression of stored data: off, zstd, or zstd:LEVEL (1 to 19).")]


def _list_nodes(client: AdminClient) -> Values:
    reply = client.ask(client.stub.ClusterStatus, client.pb.ClusterStatusRequest())
    return ((node.name, node.state) for node in reply.nodes)


def _list_groups(client: AdminClient) -> Values:
    reply = client.ask(client.stub.ClusterStatus, client.pb.ClusterStatusRequest())
    return ((str(group.group), group.kind) for group in reply.groups)


def _list_devices(client: AdminClient) -> Values:
    reply = client.ask(client.stub.ClusterStatus, client.pb.ClusterStatusRequest())
    return ((device.id, device.path) for device in reply.devices)


def _list_buckets(client: AdminClient) -> Values:
    return ((bucket.name, "bucket") for bucket in iter_buckets(client, without_usage=True))


def _list_users(client: AdminClient) -> Values:
    return ((user.name, "user") for user in iter_users(client))


def _list_jobs(client: AdminClient) -> Values:
    reply = client.ask(client.jobs.ListJobs, client.jobs_pb.ListJobsRequest(over=True, limit=50))
    return ((job.job, f"{job.kind}, {job.state}") for job in reply.jobs)


def _list_operators(client: AdminClient) -> Values:
    reply = client.ask(client.operators.ListOperators, client.operators_pb.ListOperatorsRequest())
    return ((operator.name, operator.role) for operator in reply.operators)


def _list_regions(client: AdminClient) -> Values:
    reply = client.ask(client.regions.ListRegions, client.regions_pb.ListRegionsRequest())
    return ((region.name, "region") for region in reply.regions)


def _list_settings(client: AdminClient) -> Values:
    reply = client.ask(client.settings.ListClusterSettings, client.settings_pb.ListClusterSettingsRequest())
    return ((setting.name, setting.value) for setting in reply.settings if not setting.scope)


def _list_channels(client: AdminClient) -> Values:
    reply = client.ask(client.alert_channels.ListAlertChannels, client.alert_channels_pb.ListAlertChannelsRequest())
    return ((channel.name, channel.kind) for channel in reply.channels)


ASKING: dict[str, Callable[[AdminClient], Values]] = {
    "bucket": _list_buckets,
    "channel": _list_channels,
    "device": _list_devices,
    "group": _list_groups,
    "job": _list_jobs,
    "node": _list_nodes,
    "operator": _list_operators,
    "region": _list_regions,
    "setting": _list_settings,
    "shard": lambda client: (group for group in _list_groups(client) if group[1] not in {"control", "audit"}),
    "user": _list_users,
}
"""Maps each kind of completion value, such as "bucket", to the function that fetches those values.

A parameter with the same name as a kind is completed with that kind's values.
"""
_OTHER_NAMES = {"groups": "group", "owner": "user", "all-of": "node", "remove-node": "node", "remove-device": "device"}
_BY_VERB = {
    ("alert channels remove", "name"): ("channel",),
    ("alert channels show", "name"): ("channel",),
    ("alert test", "channels"): ("channel",),
    ("context use", "cluster"): ("context",),
    ("failover back", "name"): ("region",),
    ("failover region", "--to"): ("region",),
    ("failover region", "name"): ("region",),
    ("geo bucket", "name"): ("bucket",),
    ("node replace", "new"): ("node",),
    ("node replace", "old"): ("node",),
    ("raft transfer", "--to"): ("node",),
    ("shard move", "--from"): ("node",),
    ("shard move", "--to"): ("node",),
    ("settings set", "values"): ("setting",),
    ("settings unset", "settings"): ("setting",),
    ("what-if", "--metadata-disk"): ("node",),
    ("why", "thing"): ("node", "job", "bucket"),
}
_CREATING_VERBS = frozenset({"add", "create", "init", "invite"})
"""The subcommands that take a new name, for which existing names are not offered as completions."""


def get_completion_kinds(verb: str, parameter: str) -> tuple[str, ...]:
    """Returns the kinds of values, such as "bucket", with which a command's parameter is completed.

    `verb` is the command, such as "bucket show". `parameter` is an argument ("name") or an option ("--node").
    """
    if (verb, parameter) in _BY_VERB:
        return _BY_VERB[verb, parameter]
    noun, *_, last = ["", *verb.split()][-2:]
    name = parameter.removeprefix("--")
    kind = noun if parameter == "name" and last not in _CREATING_VERBS else _OTHER_NAMES.get(name, name)
    return (kind,) if kind in ASKING or kind == "context" else ()


def look_up(kinds: Sequence[str], context: str | None) -> dict[str, str]:
    """Returns completion values and their descriptions within LIMIT_SECONDS.

    Errors give an empty result, so that they do not disturb the shell prompt.
    """
    try:
        if "context" in kinds:
            return {name: path for name, (path, _) in list_contexts().items()}
        cluster = find_cluster(context)
        cache = _ensure_cache_path(cluster, kinds)
        _refresh_cache(cluster, kinds, cache)
        return dict(json.loads(cache.read_text()))
    except DwError, OSError, ValueError:
        return {}


def parse_compression(text: str) -> int:
    """Returns the zstd level, or 0 for no compression. Raises InvalidArgument."""
    name, _, level = text.partition(":")
    if text == "off":
        return 0
    if name == "zstd" and not level and ":" not in text:
        return LEVEL_DEFAULT
    number = parse_number(level)
    if name == "zstd" and number is not None and 1 <= number <= LEVEL_MAX:
        return number
    raise InvalidArgument(
        "dwctl.compression", f"invalid compression: {text[:32]!r}", hint=f"use off, zstd, or zstd:1 to zstd:{LEVEL_MAX}"
    )


def compression_name(level: int) -> str:
    return f"zstd:{level}" if level else "off"


def _ensure_cache_path(cluster: ClusterContext, kinds: Sequence[str]) -> Path:
    """Returns the path of the completion cache for this cluster and these kinds, creating its directory."""
    folder = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "dwctl"
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    return folder / f"{hashlib.sha256(bytes(cluster.path.resolve())).hexdigest()[:16]}-{'-'.join(kinds)}.json"


def _refresh_cache(cluster: ClusterContext, kinds: Sequence[str], cache: Path) -> None:
    """Forks a child to refresh the cache, and waits up to LIMIT_SECONDS for it to exit and close the pipe."""
    ended, alive = os.pipe()
    if os.fork():
        os.close(alive)
        select.select([ended], [], [], LIMIT_SECONDS)
        os.close(ended)
        return
    with suppress(BaseException):
        signal.alarm(CHILD_SECONDS_MAX)
        os.setsid()
        nowhere = os.open(os.devnull, os.O_RDWR)
        for descriptor in (0, 1, 2):  # the shell reads until nobody has its pipe open
            os.dup2(nowhere, descriptor)
        write_atomically(cache, json.dumps(_fetch_values(cluster, kinds)), mode=0o600)
    os._exit(0)


def _fetch_values(cluster: ClusterContext, kinds: Sequence[str]) -> list[tuple[str, str]]:
    from dwctl.client import connect

    with connect(cluster) as client:
        return [value for kind in kinds for value in ASKING[kind](client)][:VALUES_MAX]
