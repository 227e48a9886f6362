"""Compliance on one node: the enforcer at its doors, the checks, and the workers behind them."""

from __future__ import annotations

import hashlib
import ssl
from collections.abc import AsyncIterator, Iterable
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from pathlib import Path

from dwd.api.admin.settings.catalogue import CATALOGUE
from dwd.api.config import SignatureV2
from dwd.base.formats.compliance import Check, CheckId
from dwd.base.user_files import read_keys
from dwd.features.compliance.classification.crypto import KeyAges
from dwd.features.compliance.enforcement.api.self_test import SelfTestInvoker
from dwd.features.compliance.enforcement.assessor import Assessor
from dwd.features.compliance.enforcement.checks.access import AccessChecks
from dwd.features.compliance.enforcement.checks.audit_log import AuditChecks
from dwd.features.compliance.enforcement.checks.classes import ClassChecks
from dwd.features.compliance.enforcement.checks.continuity import ContinuityChecks
from dwd.features.compliance.enforcement.checks.crypto import CryptoChecks
from dwd.features.compliance.enforcement.checks.data import DataChecks
from dwd.features.compliance.enforcement.checks.table import Sampled, class_checks, own_checks
from dwd.features.compliance.enforcement.context import ComplianceContext
from dwd.features.compliance.enforcement.ended_protections import EndedProtections
from dwd.features.compliance.enforcement.enforcer import Enforcer
from dwd.features.compliance.enforcement.grant_store import GrantStore
from dwd.features.compliance.enforcement.guards import refuse_signature_v2, switches_of
from dwd.features.compliance.enforcement.safeguards import Safeguards, record_job_first
from dwd.features.compliance.enforcement.self_test_client import S3Endpoint, SelfTestClient
from dwd.features.compliance.enforcement.sessions import Sessions
from dwd.features.compliance.enforcement.settings_watch import SettingsWatch
from dwd.features.compliance.enforcement.worker import ComplianceWorker
from dwd.features.compliance.reports.reviews import Reviews
from dwd.features.compliance.reports.wiring import reviewing, reviews_of
from dwd.features.intrusion.worker import IntrusionWorker
from dwd.node.background import Background
from dwd.runtime.config.values import Address


def compliance_context(background: Background, monitor: IntrusionWorker) -> tuple[ComplianceContext, Reviews]:
    """Plugs the enforcer in. Call it before the listeners start."""
    node_context, metadata = background.node_context, background.metadata
    meta, clock, ring, middleware = metadata.client, node_context.clock, node_context.keyring, node_context.middleware
    register, sessions = GrantStore(meta=meta, clock=clock, ring=ring), Sessions(meta=meta, clock=clock)
    safeguards = Safeguards(background.dr, register)
    background.jobs.runner.missing_right = safeguards.missing_grant
    watch = SettingsWatch(node=node_context.identity.node_id, meta=meta, clock=clock, ring=ring, names=CATALOGUE)
    metadata.audit.on_wrong.append(watch.found_wrong)
    canary = SelfTestClient(middleware=middleware, register=register, sessions=sessions, clock=clock)
    if node_context.settings.s3.signature_v2 is SignatureV2.AUTO:
        middleware.checks.append(partial(refuse_signature_v2, meta.view))
    middleware.checks.append(
        Enforcer(meta=meta, clock=clock, register=register, sessions=sessions, safeguards=safeguards).check
    )
    middleware.admin_checks.append(partial(record_job_first, middleware))
    view, trail, reader = meta.view, metadata.trail, metadata.trail_reader
    checks: dict[CheckId, Check] = own_checks(
        AccessChecks(
            view=view, clock=clock, canary=canary, register=register, sessions=sessions, rehearsal=monitor.rehearsal
        ),
        DataChecks(view=view, objects=background.dr.objects, canary=canary),
        AuditChecks(
            view=view, clock=clock, canary=canary, middleware=middleware, trail=trail, reader=reader, watch=watch
        ),
        ContinuityChecks(dr=background.dr, clock=clock, canary=canary, safeguards=safeguards),
    )
    checks |= class_checks(ClassChecks(view=view, objects=background.dr.objects), _crypto(background, watch))
    reviews = reviews_of(background, register)
    checks |= reviewing(background, reviews)
    checks = {name: Sampled(check, node_context.settings.node.name) for name, check in checks.items()}
    assessor = Assessor(checks, meta=meta, clock=clock, trail=trail)
    parts = ComplianceContext(assessor=assessor, canary=canary, register=register, sessions=sessions, watch=watch)
    return parts, reviews


def _crypto(background: Background, watch: SettingsWatch) -> CryptoChecks:
    """Plugs in the refusal of old access keys, and returns the checks."""
    node_context, meta = background.node_context, background.metadata.client
    ages = KeyAges(meta, node_context.clock, lambda: background.network.certificate.standing().life)
    node_context.middleware.checks.append(
        lambda request: ages.check(request) if CheckId.KEY_AGE in switches_of(meta.view).guard(request.bucket) else None
    )
    checks = CryptoChecks(
        ages=ages,
        cluster=node_context.identity.cluster_id,
        clock=node_context.clock,
        signature_v2=node_context.settings.s3.signature_v2 is SignatureV2.ALWAYS,
        elsewhere=watch.violation_elsewhere,
    )
    watch.own_violations = checks.own_violations
    return checks


@asynccontextmanager
async def assessing(
    parts: ComplianceContext, background: Background, servicers: Iterable[object], s3_port: int
) -> AsyncIterator[None]:
    """Runs the workers. Self-tests need the doors, so this is entered after those open, and left before they close."""
    node_context, workers = background.node_context, background.workers
    settings, certificate = node_context.settings, node_context.settings.tls.s3_certificate
    host = settings.listen.s3.host
    if settings.listen.s3.is_wildcard:
        host = "::1" if ":" in host else "127.0.0.1"
    parts.canary.admin_door = SelfTestInvoker(node_context.middleware, servicers)
    parts.canary.s3_door = S3Endpoint(
        address=str(Address(host=host, port=s3_port)),
        region=settings.s3.region,
        pin=partial(_fingerprint, certificate) if certificate else None,
    )
    rounds = ComplianceWorker(parts, meta=background.metadata.client, clock=node_context.clock)
    ends = EndedProtections(meta=background.metadata.client, clock=node_context.clock, trail=background.metadata.trail)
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
