"""Compares the configuration of two regions, and suggests a command that fixes each difference.

Some differences can be fixed in either region. The same command is then suggested for both failover directions, so
running it once fixes both.

Clients that keep their URL must reach the target once their DNS name leads there. Nobody knows which names they use. So
a difference in names is a warning only if nothing explains it.
"""

import shlex
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import replace
from ipaddress import ip_address
from urllib.parse import urlsplit

from dwd.base.regions import Region
from dwd.base.settings.frameworks import parse_framework_key
from dwd.base.settings.keys import split_key
from dwd.base.units import join_first_few
from dwd.regions.accounts.messages import describe_difference
from dwd.regions.failover.core.inventory import (
    ANY_REGION,
    BACKED_UP,
    CERTIFICATE_NAMES,
    CHANNELS,
    CONNECTIONS,
    DEFAULTS,
    NO_ANSWER,
    NO_FACTOR,
    NOTIFICATIONS,
    PROVIDER_FACTOR,
    SECOND_FACTORS,
    SETTINGS,
    SIGNED_FOR,
    TOTP_FACTOR,
    WORKS,
    Direction,
    Finding,
    Inventory,
)

ADD_CHANNEL = "dwctl alert channels add NAME pagerduty --secret-file FILE"
_BEHAVIOR_SETTINGS = ("objects.", "compliance.", "classes.", "lifecycle.", "audit.objects", "regions.", "sql.enabled")
"""The prefixes of the settings whose differences clients notice.

Other settings may differ on purpose, to suit each region's hardware.
"""
_NOTHING_OFFERED = ("false", "none")
"""No client relies on a node setting with one of these values, so a standby may offer more."""
_ADD_FACTOR = {
    TOTP_FACTOR: "dwctl compliance totp enroll # as each of them",
    PROVIDER_FACTOR: "dwctl oidc sign-on NAME --client-id ID --role RULE --second-factor VALUE",
}
IsShared = Callable[[str], bool]
"""A predicate that takes a bucket name, and returns whether both regions store that bucket."""
_LOCALHOST = "localhost"


def compare(
    direction: Direction, source: Inventory, target: Inventory, is_shared: IsShared, *, is_stale: bool = False
) -> Iterator[Finding]:
    """Yields a finding for each way in which the target's configuration does not match the source's.

    Skips the configuration sections that either region omitted.
    """
    yield from _compare_keys(direction, source, target, is_stale=is_stale)
    yield from _compare_oversized(direction, source, target)
    yield from _compare_second_factors(direction, source, target)
    yield from compare_ports(direction, source, target)
    for section in sorted(source.sections.keys() & target.sections.keys() - {DEFAULTS, SECOND_FACTORS}):
        wanted, present = source.sections[section], target.sections[section]
        if section == SETTINGS:
            yield from _compare_settings(direction, source, target, is_shared)
        elif section == CONNECTIONS:
            yield from _compare_connections(direction, wanted, present)
        elif section == CERTIFICATE_NAMES:
            yield from compare_certificate_names(direction, source, target)
        elif section == NOTIFICATIONS:
            yield from _compare_notifications(direction, wanted, present, is_shared)
        elif section == BACKED_UP:
            yield from _compare_backups(direction, wanted, present, is_shared)
        elif section == CHANNELS and wanted and not present:
            yield build_no_channel_finding(direction)
        else:
            yield from _compare_entries(direction, section, wanted, present)
    unrouted = sorted(set(target.unrouted_rules) - set(source.unrouted_rules))
    if unrouted and (target.sections.get(CHANNELS) or CHANNELS in target.oversized):
        problem = f"no channel in {direction.target.name} receives the critical alerts of {join_first_few(unrouted, 3)}"
        yield direction.report(CHANNELS, problem, ADD_CHANNEL)


def build_no_channel_finding(direction: Direction) -> Finding:
    problem = f"{direction.target.name} has no alert channel, so it pages nobody if {direction.source.name} is lost"
    return direction.report(CHANNELS, problem, ADD_CHANNEL)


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


def _compare_oversized(direction: Direction, source: Inventory, target: Inventory) -> Iterator[Finding]:
    """Yields a warning for each differing section that was too large to send in full.

    Only the section's digest is known, and a digest cannot show that a difference is harmless.
    """
    for section in sorted({*source.oversized, *target.oversized}):
        wanted, present = source.digest_section(section), target.digest_section(section)
        if wanted and present and wanted != present:
            problem = (
                f"{section} in {direction.target.name} differ from those in {direction.source.name}, "
                "and are too many to compare individually"
            )
            yield direction.report(section, problem, f"dwctl export # compare with that of {direction.source.name}")


def _compare_second_factors(direction: Direction, source: Inventory, target: Inventory) -> Iterator[Finding]:
    """Yields warnings about those who need a second factor in the source, but can operate the target without one."""
    wanted, present = source.sections.get(SECOND_FACTORS, {}), target.sections.get(SECOND_FACTORS, {})
    required = f"{direction.source.name} requires a second factor"
    exposed = [who for who in sorted(wanted) if present.get(who, present.get(who.rpartition("/")[0])) == NO_FACTOR]
    for factor, command in _ADD_FACTOR.items():
        if people := [who for who in exposed if wanted[who] == factor]:
            problem = f"{required} from {join_first_few(people)}, but {direction.target.name} does not"
            yield direction.report(SECOND_FACTORS, problem, command)


def _compare_keys(direction: Direction, source: Inventory, target: Inventory, *, is_stale: bool) -> Iterator[Finding]:
    counterparts = {key.name: key for key in target.keys.keys}
    for key in source.keys.keys:
        counterpart = counterparts.get(key.name)
        if counterpart and is_stale:  # the stored state may be outdated
            counterpart = replace(counterpart, enabled=key.enabled)
        if counterpart and key.enabled and not counterpart.enabled:  # enabling a key is never suggested
            region, difference = direction.source, describe_difference(counterpart, key)
        else:
            region, difference = direction.target, describe_difference(key, counterpart)
        if difference:
            problem, command = difference
            problem = f"named key {key.name} {problem} in {region.name}"
            yield direction.report("named_keys", problem, command, run_in=region.name)


def _compare_settings(
    direction: Direction, source: Inventory, target: Inventory, is_shared: IsShared
) -> Iterator[Finding]:
    """Yields a finding for each setting that differs between the regions.

    The suggested fix uses the value that is not the default. If neither value is the default, it uses the older
    region's value.
    """
    for key in sorted({*source.sections[SETTINGS], *target.sections[SETTINGS]}):
        name, scope = split_key(key)
        source_value, target_value = _resolve_setting(source, key), _resolve_setting(target, key)
        if source_value is None or target_value is None or source_value == target_value:
            continue
        if scope.bucket and not is_shared(scope.bucket):
            continue
        default = source.sections.get(DEFAULTS, {}).get(name)
        (*_, value, model), (*_, other_value, to_change) = sorted(
            (text == default, region.number, text, region.name)
            for region, text in ((direction.source, source_value), (direction.target, target_value))
        )
        subject, option = (f"{name} of {scope.bucket}", f" --bucket {scope.bucket}") if scope.bucket else (name, "")
        problem = f"{subject} is {value} in {model}, but {other_value} in {to_change}"
        if switch := parse_framework_key(key):
            check, command = "frameworks", f"dwctl compliance enable {switch.framework}{option}"
        else:
            check, command = SETTINGS, f"dwctl settings set {name} {shlex.quote(value)}{option}"
        is_relied_on = name in source.noticed_settings and source_value not in _NOTHING_OFFERED
        warn = is_relied_on or name.startswith(_BEHAVIOR_SETTINGS)
        yield direction.report(check, problem, command, warn=warn, run_in=to_change)


def _compare_connections(
    direction: Direction, wanted: Mapping[str, str], present: Mapping[str, str]
) -> Iterator[Finding]:
    """Yields a warning for each cause for which the target fails clients that the source may serve."""
    source, target, has_tls = direction.source.name, direction.target.name, "https://" in present
    is_behind_proxy = not has_tls and direction.target.s3_url.startswith("https:")
    failing: dict[tuple[str, str], list[str]] = {}
    for way in sorted(way for way, outcome in wanted.items() if outcome in {WORKS, NO_ANSWER}):
        outcome = present.get(way.replace("https:", "http:") if is_behind_proxy else way)
        if WORKS in {outcome, way.startswith(SIGNED_FOR) and present.get(ANY_REGION)}:
            continue
        if way.startswith("https:") and not (has_tls or is_behind_proxy):
            outcome = "it has no TLS certificate"
        is_about_tls = way.startswith("https:") and outcome not in {None, NO_ANSWER}
        command = "dwctl certificate set CHAIN KEY" if is_about_tls else "dwctl config show --changed"
        command = "dwctl status" if outcome == NO_ANSWER else command
        failing.setdefault((outcome or "its settings differ", command), []).append(way)
    for (cause, command), ways in failing.items():
        problem = f"{target} fails requests that {source} serves ({join_first_few(ways)}): {cause}"
        yield direction.report(CONNECTIONS, problem, command)


def _resolve_setting(inventory: Inventory, key: str) -> str | None:
    """Returns the value in force, or None if the region's release lacks the setting."""
    name, chosen = split_key(key)[0], inventory.sections[SETTINGS]
    return chosen.get(key, chosen.get(name, inventory.sections.get(DEFAULTS, {}).get(name)))


def _compare_notifications(
    direction: Direction, wanted: Mapping[str, str], present: Mapping[str, str], is_shared: IsShared
) -> Iterator[Finding]:
    for bucket, digest in sorted(wanted.items()):
        if present.get(bucket) != digest and is_shared(bucket):
            problem = (
                f"bucket {bucket} has notification rules in {direction.source.name}, "
                f"but {'others' if bucket in present else 'none'} in {direction.target.name}"
            )
            command = (
                f"aws s3api put-bucket-notification-configuration --bucket {bucket} "
                "--notification-configuration file://FILE"
            )
            yield direction.report(NOTIFICATIONS, problem, command, warn=bucket not in present)


def _compare_backups(
    direction: Direction, wanted: Mapping[str, str], present: Mapping[str, str], is_shared: IsShared
) -> Iterator[Finding]:
    """Yields a finding if the source backs up data that the target does not.

    The keys of `wanted` and `present` are BUCKET/PREFIX, or an empty string for the whole cluster.
    """
    covered = tuple(present)
    uncovered = [
        scope.removesuffix("/") or "the cluster"
        for scope in sorted(wanted)
        if not scope.startswith(covered) and (not scope or is_shared(scope.partition("/")[0]))
    ]
    if uncovered:
        problem = f"{direction.source.name} backs up {join_first_few(uncovered)}, but {direction.target.name} does not"
        yield direction.report(BACKED_UP, problem, "dwctl backup policy set NAME --repo REPOSITORY --schedule daily")


def _compare_entries(
    direction: Direction, section: str, wanted: Mapping[str, str], present: Mapping[str, str]
) -> Iterator[Finding]:
    source, target = direction.source.name, direction.target.name
    command = f"dwctl apply -f FILE # with the {section} from `dwctl export` in {source}"
    if missing := sorted(wanted.keys() - present.keys()):
        problem = f"{target} lacks {section} of {source}: {join_first_few(missing)}"
        yield direction.report(section, problem, command, warn=False)
    if changed := sorted(name for name in wanted.keys() & present.keys() if wanted[name] != present[name]):
        problem = f"{section} in {target} differ from those in {source}: {join_first_few(changed)}"
        yield direction.report(section, problem, command, warn=False)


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
