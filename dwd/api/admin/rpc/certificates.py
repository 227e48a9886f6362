"""How certificates of nodes and authorities stand, as messages, and what is to be said of those that end soon."""

from __future__ import annotations

from collections.abc import Iterable

from dwd.api.admin.context import CertificateStatus
from dwd.base.units import time_left
from dwd.meta.core.control.queries import Topology
from dwd.net.pki.peers import load_certificate
from dwd.net.pki.renewal import Alarm, Life, alarm_of, life_of
from dwd.net.pki.trust import authority_name
from dwd.pb.admin.v1 import admin_pb2 as pb


def certificate_info(status: CertificateStatus, now_ms: int) -> pb.Certificate:
    return pb.Certificate(
        begins_unix_ms=status.life.begins_unix_ms,
        ends_unix_ms=status.life.ends_unix_ms,
        issuer=status.issuer,
        trusted=sorted(status.authorities),
        failing=status.failing,
        alarm=_alarm(status.life, now_ms),
    )


def authority_infos(topology: Topology, now_ms: int) -> list[pb.Authority]:
    """All that are trusted, the one that signs first."""
    found = []
    states = {row.certificate: row.state.name.lower() for row in topology.authority_rows}
    for certificate in topology.authorities():
        life = life_of(load_certificate(certificate))
        found.append(
            pb.Authority(
                name=authority_name(certificate),
                state=states.get(certificate, "signing"),
                begins_unix_ms=life.begins_unix_ms,
                ends_unix_ms=life.ends_unix_ms,
                alarm=_alarm(life, now_ms),
            )
        )
    return found


def certificate_alarms(nodes: Iterable[pb.NodeInfo], authorities: Iterable[pb.Authority], now_ms: int) -> list[str]:
    """A sentence for each certificate that ends soon although it should have been renewed, and each such authority."""
    lines = []
    for node in nodes:
        found = node.certificate
        if found.alarm:
            reason = f": {found.failing}" if found.failing else ""
            lines.append(f"node {node.name or node.id}: its certificate {_ends(found.ends_unix_ms, now_ms)}{reason}")
    lines += [
        f"authority {one.name}, which signs all certificates, {_ends(one.ends_unix_ms, now_ms)}"
        for one in authorities
        if one.alarm and one.state == "signing"
    ]
    return lines


def is_urgent(nodes: Iterable[pb.NodeInfo], authorities: Iterable[pb.Authority]) -> bool:
    """Whether somebody has to act within days."""
    alarms = {node.certificate.alarm for node in nodes} | {one.alarm for one in authorities if one.state == "signing"}
    return bool(alarms & {"urgent", "expired"})


def _ends(ends_ms: int, now_ms: int) -> str:
    left = (ends_ms - now_ms) / 1000
    return "has expired" if left <= 0 else f"ends in {time_left(left)}"


def _alarm(life: Life, now_ms: int) -> str:
    alarm = alarm_of(life, now_ms)
    return "" if alarm is Alarm.NONE else alarm.name.lower()
