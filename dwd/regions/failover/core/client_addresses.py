"""Finds out whether clients that keep their URL reach the target, once their DNS name leads there.

Nobody knows which names clients use. So a difference is a warning only if nothing explains it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from ipaddress import ip_address
from urllib.parse import urlsplit

from dwd.base.regions import Region
from dwd.base.units import join_first_few
from dwd.regions.failover.core.inventory import CERTIFICATE_NAMES, CONNECTIONS, Direction, Finding, Inventory

_LOCALHOST = "localhost"


def compare_certificate_names(direction: Direction, source: Inventory, target: Inventory) -> Iterator[Finding]:
    """Yields a finding if the target's certificate lacks names or addresses of the source's.

    It is a warning if all DNS names are missing, or that of the source's URL, unless the target has a URL of its own.
    """
    wanted, present = source.sections[CERTIFICATE_NAMES], target.sections[CERTIFICATE_NAMES]
    missing = sorted(name for name in wanted if _normalize(name) != _LOCALHOST and not _covers(present, name))
    if not missing:
        return
    source_host, target_host = _find_url_host(direction.source, source), _find_url_host(direction.target, target)
    names = {name for name in wanted if name != _LOCALHOST and not _is_address(name)}
    lacks_all = bool(names) and names.issubset(missing)
    lacks_url = _covers(wanted, source_host) and not _covers(present, source_host)
    has_own_name = target_host != source_host and _covers(present, target_host)
    problem = (
        f"the certificate of {direction.target.name} lacks {join_first_few(missing)}, "
        f"which clients of {direction.source.name} may use"
    )
    warn = (lacks_all or lacks_url) and not has_own_name
    yield direction.report(CONNECTIONS, problem, "dwctl certificate set CHAIN KEY", warn=warn)


def compare_ports(direction: Direction, source: Inventory, target: Inventory) -> Iterator[Finding]:
    """Yields a warning if the regions share no S3 port, and no URL says how clients reach the target.

    Regions on one machine are exempt, because they cannot share a port.
    """
    if not (source.s3_ports and target.s3_ports) or set(source.s3_ports) & set(target.s3_ports):
        return
    if _find_url_host(direction.target, target) or _list_machines(direction.source) & _list_machines(direction.target):
        return
    name = direction.target.name
    problem = f"{name} serves S3 on port {target.s3_ports[0]}, but {direction.source.name} on {source.s3_ports[0]}"
    command = f"dwctl region set {name} --s3-url URL # or change listen.s3 on its nodes"
    yield direction.report(CONNECTIONS, problem, command)


def _find_url_host(region: Region, inventory: Inventory) -> str:
    return urlsplit(region.s3_url or inventory.public_url).hostname or ""


def _covers(names: Collection[str], host: str) -> bool:
    """Source: RFC 9525, section 6.3. A wildcard stands for exactly one label."""
    return host in names or f"*.{host.partition('.')[2]}" in names


def _list_machines(region: Region) -> set[str]:
    return {_normalize(endpoint.rpartition(":")[0].strip("[]")) for endpoint in region.endpoints}


def _normalize(host: str) -> str:
    """Gives all loopback addresses one name."""
    return _LOCALHOST if _is_address(host) and ip_address(host).is_loopback else host


def _is_address(host: str) -> bool:
    try:
        ip_address(host)
    except ValueError:
        return False
    return True
