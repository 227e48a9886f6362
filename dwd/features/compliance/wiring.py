"""Compliance on one node: the enforcer at its doors, the checks, and the workers behind them."""

from __future__ import annotations

import hashlib
import ssl
from functools import partial
from pathlib import Path

from dwd.api.config import S3, SignatureV2
from dwd.api.plugins.registry import CATALOGUE
from dwd.base.formats.compliance import Check, CheckId
from dwd.base.settings.proposal import Proposal
from dwd.base.user_files import read_keys
from dwd.blocks.devices.fragments import FragmentRouter
from dwd.blocks.devices.purges import PurgeRouter
from dwd.blocks.healing.bundle_worker import BundleRewriter
from dwd.blocks.healing.recount import Recount
from dwd.blocks.store import ErasureBlockStore
from dwd.features.audit.recording.context import AuditContext
from dwd.features.backup.context import dr_context
from dwd.features.compliance.classification.audit_levels import required_level
from dwd.features.compliance.classification.crypto import KeyAges
from dwd.features.compliance.classification.disposal.backups import backups_holding
from dwd.features.compliance.classification.disposal.job import DisposalKind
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
from dwd.features.compliance.enforcement.floors import require_compliant
from dwd.features.compliance.enforcement.guards import refuse_signature_v2, switches_of
from dwd.features.compliance.enforcement.safeguards import Safeguards, record_job_first
from dwd.features.compliance.enforcement.self_test_client import S3Endpoint, SelfTestClient
from dwd.features.compliance.enforcement.sessions import Sessions
from dwd.features.compliance.enforcement.settings_watch import SettingsWatch
from dwd.features.compliance.enforcement.worker import ComplianceWorker
from dwd.features.compliance.reports.wiring import grant_store, reviewing, reviews_of
from dwd.features.context import FeatureContext, per_node
from dwd.features.intrusion.wiring import intrusion_worker
from dwd.meta.core.control.rows import NodeAddresses
from dwd.meta.jobs.kinds import JobKind
from dwd.meta.jobs.runner import JobRunner
from dwd.meta.state_check import StateChecker
from dwd.objects.credentials import ControlCredentials
from dwd.runtime.config.sections import Listen, Tls
from dwd.runtime.config.values import Address
from dwd.runtime.worker import Worker


@per_node
def compliance_context(context: FeatureContext) -> ComplianceContext:
    meta, clock, ring, middleware = context.meta, context.clock, context.keyring(), context.middleware
    register, sessions = grant_store(context), Sessions(meta=meta, clock=clock)
    safeguards = Safeguards(dr_context(context), register)
    context.get(JobRunner).missing_right = safeguards.missing_grant
    watch = SettingsWatch(node=context.node, meta=meta, clock=clock, ring=ring, names=CATALOGUE)
    context.get(StateChecker).on_wrong.append(watch.found_wrong)
    canary = SelfTestClient(
        middleware=middleware,
        register=register,
        sessions=sessions,
        clock=clock,
        keys=context.get(ControlCredentials).guests,
    )
    middleware.demands.append(partial(required_level, meta.view))
    if context.get(S3).signature_v2 is SignatureV2.AUTO:
        middleware.checks.append(partial(refuse_signature_v2, meta.view))
    middleware.checks.append(
        Enforcer(meta=meta, clock=clock, register=register, sessions=sessions, safeguards=safeguards).check
    )
    middleware.admin_checks.append(partial(record_job_first, middleware))
    view, trail, reader = meta.view, context.get(AuditContext).recorder, context.get(AuditContext).reader
    checks: dict[CheckId, Check] = own_checks(
        AccessChecks(
            view=view,
            clock=clock,
            canary=canary,
            register=register,
            sessions=sessions,
            rehearsal=intrusion_worker(context).rehearsal,
        ),
        DataChecks(view=view, objects=context.regions.objects, canary=canary),
        AuditChecks(
            view=view, clock=clock, canary=canary, middleware=middleware, trail=trail, reader=reader, watch=watch
        ),
        ContinuityChecks(dr=dr_context(context), clock=clock, canary=canary, safeguards=safeguards),
    )
    checks |= class_checks(ClassChecks(view=view, objects=context.regions.objects), _crypto(context, watch))
    reviews = reviews_of(context)
    checks |= reviewing(context, reviews)
    checks = {name: Sampled(check, context.node_name) for name, check in checks.items()}
    assessor = Assessor(checks, meta=meta, clock=clock, trail=trail)
    return ComplianceContext(assessor=assessor, canary=canary, register=register, sessions=sessions, watch=watch)


def _crypto(context: FeatureContext, watch: SettingsWatch) -> CryptoChecks:
    """Plugs in the refusal of old access keys, and returns the checks."""
    meta = context.meta
    ages = KeyAges(meta, context.clock, lambda: context.certificate().life)
    context.middleware.checks.append(
        lambda request: ages.check(request) if CheckId.KEY_AGE in switches_of(meta.view).guard(request.bucket) else None
    )
    checks = CryptoChecks(
        ages=ages,
        cluster=context.cluster,
        clock=context.clock,
        signature_v2=context.get(S3).signature_v2 is SignatureV2.ALWAYS,
        elsewhere=watch.violation_elsewhere,
    )
    watch.own_violations = checks.own_violations
    return checks


def workers(context: FeatureContext) -> tuple[Worker, ...]:
    s3_port = int(context.get(NodeAddresses).s3.rpartition(":")[2])
    parts, certificate = compliance_context(context), context.get(Tls).s3_certificate
    host = context.get(Listen).s3.host
    if context.get(Listen).s3.is_wildcard:
        host = "::1" if ":" in host else "127.0.0.1"
    parts.canary.admin_door = SelfTestInvoker(context.middleware, context.servicer)
    parts.canary.s3_door = S3Endpoint(
        address=str(Address(host=host, port=s3_port)),
        region=context.get(S3).region,
        pin=partial(_fingerprint, certificate) if certificate else None,
    )
    rounds = ComplianceWorker(parts, meta=context.meta, clock=context.clock)
    ends = EndedProtections(meta=context.meta, clock=context.clock, trail=context.get(AuditContext).recorder)
    context.stack.enter_context(rounds.exported())
    return parts.sessions, parts.watch, rounds, ends


def job_kinds(context: FeatureContext) -> tuple[JobKind, ...]:
    audit = context.get(AuditContext)
    disposal = DisposalKind(
        cluster=context.cluster,
        objects=context.regions.objects,
        rewriter=BundleRewriter(meta=context.meta, store=context.get(ErasureBlockStore), clock=context.clock),
        recount=Recount(topology=context.topology, fragments=context.get(FragmentRouter), clock=context.clock),
        purging=context.get(PurgeRouter),
        topology=context.topology,
        signer=audit.reader,
        trail=audit.recorder,
        backups=partial(backups_holding, dr_context(context)),
    )
    return (disposal,)


def check_settings(_context: FeatureContext, proposal: Proposal) -> None:
    require_compliant(proposal)


def logoff_seconds(context: FeatureContext) -> float:
    return compliance_context(context).sessions.logoff_seconds()


def _fingerprint(chain: Path) -> bytes:
    """Returns the SHA-256 of the first certificate. The canary trusts that one, whatever names it has."""
    text = read_keys(chain).decode()
    begin = text.index(ssl.PEM_HEADER)
    first = text[begin : text.index(ssl.PEM_FOOTER, begin)] + ssl.PEM_FOOTER
    return hashlib.sha256(ssl.PEM_cert_to_DER_cert(first)).digest()
