"""Compliance on one node: the enforcer at its doors, the checks, and the workers behind them."""

from __future__ import annotations

import hashlib
import ssl
from collections.abc import AsyncIterator, Iterable
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from pathlib import Path

from dwd.admin.rpc.compliance.door import CanaryDoor
from dwd.admin.settings.catalogue import CATALOGUE
from dwd.attestation.reviews import Reviews
from dwd.base.compliance import Check, CheckId
from dwd.base.user_files import read_keys
from dwd.classification.crypto import KeyAges
from dwd.compliance.assessor import Assessor
from dwd.compliance.canary import Canary, S3Door
from dwd.compliance.checks.access import AccessChecks
from dwd.compliance.checks.classes import ClassChecks
from dwd.compliance.checks.continuity import ContinuityChecks
from dwd.compliance.checks.crypto import CryptoChecks
from dwd.compliance.checks.data import DataChecks
from dwd.compliance.checks.table import Sampled, class_checks, own_checks
from dwd.compliance.checks.trail import TrailChecks
from dwd.compliance.ended_protections import EndedProtections
from dwd.compliance.enforcer import Enforcer
from dwd.compliance.guards import refuse_signature_v2, switches_of
from dwd.compliance.parts import ComplianceParts
from dwd.compliance.register import Register
from dwd.compliance.rounds import Rounds
from dwd.compliance.safeguards import Safeguards, record_job_first
from dwd.compliance.sessions import Sessions
from dwd.compliance.settings_watch import SettingsWatch
from dwd.config.api_sections import SignatureV2
from dwd.config.values import Address
from dwd.monitor.worker import Monitor
from dwd.node.attestation import reviewing, reviews_of
from dwd.node.background import Background


def enforcing(background: Background, monitor: Monitor) -> tuple[ComplianceParts, Reviews]:
    """Plugs the enforcer in. Call it before the listeners start."""
    essentials, metadata = background.essentials, background.metadata
    meta, clock, ring, seam = metadata.client, essentials.clock, essentials.keyring, essentials.seam
    register, sessions = Register(meta=meta, clock=clock, ring=ring), Sessions(meta=meta, clock=clock)
    safeguards = Safeguards(background.dr, register)
    background.jobs.runner.missing_right = safeguards.missing_grant
    watch = SettingsWatch(node=essentials.identity.node_id, meta=meta, clock=clock, ring=ring, names=CATALOGUE)
    metadata.audit.on_wrong.append(watch.found_wrong)
    canary = Canary(seam=seam, register=register, sessions=sessions, clock=clock)
    if essentials.settings.s3.signature_v2 is SignatureV2.AUTO:
        seam.checks.append(partial(refuse_signature_v2, meta.view))
    seam.checks.append(
        Enforcer(meta=meta, clock=clock, register=register, sessions=sessions, safeguards=safeguards).check
    )
    seam.admin_checks.append(partial(record_job_first, seam))
    view, trail, reader = meta.view, metadata.trail, metadata.trail_reader
    checks: dict[CheckId, Check] = own_checks(
        AccessChecks(
            view=view, clock=clock, canary=canary, register=register, sessions=sessions, rehearsal=monitor.rehearsal
        ),
        DataChecks(view=view, objects=background.dr.objects, canary=canary),
        TrailChecks(view=view, clock=clock, canary=canary, seam=seam, trail=trail, reader=reader, watch=watch),
        ContinuityChecks(dr=background.dr, clock=clock, canary=canary, safeguards=safeguards),
    )
    checks |= class_checks(ClassChecks(view=view, objects=background.dr.objects), _crypto(background, watch))
    reviews = reviews_of(background, register)
    checks |= reviewing(background, reviews)
    checks = {name: Sampled(check, essentials.settings.node.name) for name, check in checks.items()}
    assessor = Assessor(checks, meta=meta, clock=clock, trail=trail)
    parts = ComplianceParts(assessor=assessor, canary=canary, register=register, sessions=sessions, watch=watch)
    return parts, reviews


def _crypto(background: Background, watch: SettingsWatch) -> CryptoChecks:
    """Plugs in the refusal of old access keys, and returns the checks."""
    essentials, meta = background.essentials, background.metadata.client
    ages = KeyAges(meta, essentials.clock, lambda: background.network.certificate.standing().life)
    essentials.seam.checks.append(
        lambda request: ages.check(request) if CheckId.KEY_AGE in switches_of(meta.view).guard(request.bucket) else None
    )
    checks = CryptoChecks(
        ages=ages,
        cluster=essentials.identity.cluster_id,
        clock=essentials.clock,
        signature_v2=essentials.settings.s3.signature_v2 is SignatureV2.ALWAYS,
        elsewhere=watch.violation_elsewhere,
    )
    watch.own_violations = checks.own_violations
    return checks


@asynccontextmanager
async def assessing(
    parts: ComplianceParts, background: Background, servicers: Iterable[object], s3_port: int
) -> AsyncIterator[None]:
    """Runs the workers. Self-tests need the doors, so this is entered after those open, and left before they close."""
    essentials, workers = background.essentials, background.workers
    settings, certificate = essentials.settings, essentials.settings.tls.s3_certificate
    host = settings.listen.s3.host
    if settings.listen.s3.is_wildcard:
        host = "::1" if ":" in host else "127.0.0.1"
    parts.canary.admin_door = CanaryDoor(essentials.seam, servicers)
    parts.canary.s3_door = S3Door(
        address=str(Address(host=host, port=s3_port)),
        region=settings.s3.region,
        pin=partial(_fingerprint, certificate) if certificate else None,
    )
    rounds = Rounds(parts, meta=background.metadata.client, clock=essentials.clock)
    ends = EndedProtections(meta=background.metadata.client, clock=essentials.clock, trail=background.metadata.trail)
    async with AsyncExitStack() as stack:
        stack.enter_context(rounds.exported())
        for worker in (parts.sessions, parts.watch, rounds, ends):
            workers.add(worker)
            stack.push_async_callback(workers.remove, worker.name)
        yield


def _fingerprint(chain: Path) -> bytes:
    """Returns the SHA-256 of the first certificate. The canary trusts that one, whatever names it has."""
    text = read_keys(chain).decode()
    begin = text.index(ssl.PEM_HEADER)
    first = text[begin : text.index(ssl.PEM_FOOTER, begin)] + ssl.PEM_FOOTER
    return hashlib.sha256(ssl.PEM_cert_to_DER_cert(first)).digest()
