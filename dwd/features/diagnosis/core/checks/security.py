"""Checks that certificates are not about to expire, that policies can take effect, and that clients use TLS."""

from collections.abc import Iterator

from dwd.api.admin.snapshot import Certificate
from dwd.base.units import format_time_left, join_first_few
from dwd.features.diagnosis.core.check import DoctorFinding, check, critical, warning
from dwd.features.diagnosis.core.facts import Facts, Source
from dwd.net.pki.renewal import WARN, Alarm, Life, get_expiry_alarm

SET_CERTIFICATE = "dwctl certificate set CHAIN KEY"
RENEWING = {
    "authority": "dwctl cluster authority rotate",
    "node": "dwctl node show {name} # check why automatic renewal failed",
    "operator": "dwctl operator renew # as {name}",
}


@check(
    "certificate",
    "A certificate expires soon",
    "After expiry, all connections that depend on the certificate are rejected.",
    Source.STATUS,
    Source.MACHINES,
)
def certificate(facts: Facts) -> Iterator[DoctorFinding]:
    for cert in facts.certificates:
        long_gone = cert.kind == "operator" and facts.now_ms - cert.ends_ms > WARN.total_seconds() * 1000
        if not long_gone:
            yield from _check_expiry(cert, facts.now_ms, RENEWING[cert.kind].format(name=cert.name))
    for machine in facts.machines:
        for listener in machine.listeners:
            if listener.ends_unix_ms:
                kind, life = f"{listener.name} listener of", (listener.begins_unix_ms, listener.ends_unix_ms)
                listener_cert = Certificate(kind=kind, name=machine.node, begins_ms=life[0], ends_ms=life[1])
                copy = f"cp NEW.pem {listener.certificate} # also copy its key; no restart is needed"
                yield from _check_expiry(listener_cert, facts.now_ms, copy if listener.certificate else SET_CERTIFICATE)


def _check_expiry(cert: Certificate, now_ms: int, command: str) -> Iterator[DoctorFinding]:
    life = Life(begins_unix_ms=cert.begins_ms, ends_unix_ms=cert.ends_ms)
    alarm = get_expiry_alarm(life, now_ms)
    if alarm is not Alarm.NONE:
        ends = "has expired" if alarm is Alarm.EXPIRED else f"expires in {format_time_left(life.seconds_left(now_ms))}"
        evidence = f"the certificate {ends}" + (f": {cert.failing}" if cert.failing else "")
        make_finding = critical if alarm >= Alarm.URGENT and cert.kind != "operator" else warning
        yield make_finding(f"{cert.kind} {cert.name}", evidence, command)


@check(
    "plain-http",
    "A listener serves plain HTTP on a non-loopback address",
    "Anyone who can intercept the network traffic can read objects and tokens.",
    Source.MACHINES,
)
def plain_http(facts: Facts) -> Iterator[DoctorFinding]:
    for machine in facts.machines:
        for listener in machine.listeners:
            if not listener.loopback and not listener.encrypted:
                command = f"dwctl validate explain tls.{listener.name}_certificate"
                command = SET_CERTIFICATE if listener.name == "s3" else command
                yield warning(
                    machine.node, f"the {listener.name} listener at {listener.address} does not use TLS", command
                )


@check(
    "policy-keys",
    "A policy uses a condition key that no request has",
    "The condition always gives the same result, so a Deny may never apply, or apply to everyone.",
    Source.POLICIES,
)
def check_policy_keys(facts: Facts) -> Iterator[DoctorFinding]:
    for (kind, name), keys in facts.absent_keys.items():
        command = f"dwctl {'access' if kind == 'bucket' else kind} show {name}"
        yield warning(f"{kind} {name}", f"no request has {join_first_few(keys)}", command)


CHECKS = (certificate, check_policy_keys, plain_http)
