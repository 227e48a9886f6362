"""Records which remotes may use a proxy that only the environment names.

A name that does not resolve may be behind the proxy, or DNS may be down. So the choice is made once, when a remote gets
its endpoint. It is a cluster setting whose value is that endpoint. A remote without the setting ignores the variables.
"""

import structlog

from dwd.meta.client import MetaClient
from dwd.meta.core.control.commands import SetSetting
from dwd.meta.core.control.rows import RemoteRow
from dwd.net.http.egress import needs_proxy_variables
from dwd.objects.s3client.core.address import ServerAddress

_AWS = "aws"
_log = structlog.get_logger("dwd.admin")


def may_use_proxy_variables(meta: MetaClient, row: RemoteRow) -> bool:
    return meta.view.topology().setting(_build_setting_name(row.name)) == (row.endpoint or _AWS)


async def record_route(meta: MetaClient, row: RemoteRow, *, deadline: float) -> None:
    """Decides the route of a remote whose endpoint is new."""
    address = ServerAddress(endpoint=row.endpoint, region=row.region, virtual_host=row.virtual_host)
    for origin in {address.origin_and_path(bucket)[0] for bucket in ("", "bucket")}:
        if not await needs_proxy_variables(origin):
            await forget_route(meta, row.name, deadline=deadline)
            return
    command = SetSetting(name=_build_setting_name(row.name), value=row.endpoint or _AWS)
    _ = await meta.control(command, deadline=deadline)
    await meta.refresh_view(deadline=deadline)  # a bucket that is opened next keeps its route
    _log.warning(
        "the remote's name does not resolve, so it may use the proxy in the environment",
        remote=row.name,
        hint="check the name and this node's resolver",
    )


async def forget_route(meta: MetaClient, remote: str, *, deadline: float) -> None:
    if meta.view.topology().setting(name := _build_setting_name(remote)):
        _ = await meta.control(SetSetting(name=name, value=""), deadline=deadline)


def _build_setting_name(remote: str) -> str:
    return f"remote.proxy.{remote}/"  # a name that ends in .123 would belong to a region
