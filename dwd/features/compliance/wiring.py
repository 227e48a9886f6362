"""Builds the components that enforce and check compliance frameworks, and their background workers.

The `startup` module imports this module only once compliance is in use.
"""

import hashlib
import ssl
from functools import partial

from dwd.api.config import S3
from dwd.api.plugins.registry import CATALOGUE
from dwd.base.frozen import frozen
from dwd.base.user_files import read_keys
from dwd.features.audit.recording.context import AuditContext
from dwd.features.backup.context import dr_context
from dwd.features.compliance.enforcement.api.self_test import SelfTestInvoker
from dwd.features.compliance.enforcement.assessor import Assessor
from dwd.features.compliance.enforcement.checks.crypto import own_violations
from dwd.features.compliance.enforcement.checks.table import build_checks
from dwd.features.compliance.enforcement.enforcer import Enforcer
from dwd.features.compliance.enforcement.grant_store import GrantStore
from dwd.features.compliance.enforcement.repairs import settings_repairs
from dwd.features.compliance.enforcement.safeguards import Safeguards
from dwd.features.compliance.enforcement.self_test_client import S3Endpoint, SelfTestClient
from dwd.features.compliance.enforcement.sessions import Sessions
from dwd.features.compliance.enforcement.settings_watch import SettingsWatch
from dwd.features.compliance.enforcement.worker import ComplianceWorker
from dwd.features.compliance.reports.wiring import grant_store, second_factors
from dwd.features.compliance.usage import always_accepts_v2, key_ages
from dwd.features.context import FeatureContext, per_node
from dwd.features.s3_address import wait_for_s3_address
from dwd.objects.credentials import ControlCredentials
from dwd.runtime.config.sections import Tls


@frozen
class ComplianceContext:
    assessor: Assessor
    enforcer: Enforcer
    access: GrantStore
    safeguards: Safeguards
    sessions: Sessions
    watch: SettingsWatch
    worker: ComplianceWorker


@per_node
def compliance_context(context: FeatureContext) -> ComplianceContext:
    meta, clock = context.meta, context.clock
    access, sessions = grant_store(context), Sessions(meta=meta, clock=clock, factors=second_factors(context))
    safeguards = Safeguards(dr_context(context), access)
    watch = SettingsWatch(
        node=context.node,
        meta=meta,
        clock=clock,
        ring=context.keyring(),
        names=CATALOGUE,
        repairs=settings_repairs(context),
        own_violations=partial(own_violations, key_ages(context), signature_v2=always_accepts_v2(context)),
    )
    pin = partial(_read_fingerprint, context)
    canary = SelfTestClient(
        middleware=context.middleware,
        access=access,
        sessions=sessions,
        clock=clock,
        keys=context.get(ControlCredentials).guests,
        endpoint=S3Endpoint(address=partial(wait_for_s3_address, context), region=context.get(S3).region, pin=pin),
        admin=SelfTestInvoker(context.middleware, context.servicer),
    )
    checks = build_checks(context, canary, sessions, safeguards, watch)
    assessor = Assessor(checks, meta=meta, clock=clock, audit=context.get(AuditContext).recorder)
    return ComplianceContext(
        assessor=assessor,
        enforcer=Enforcer(meta=meta, clock=clock, access=access, sessions=sessions, safeguards=safeguards),
        access=access,
        safeguards=safeguards,
        sessions=sessions,
        watch=watch,
        worker=ComplianceWorker(assessor, watch, access, sessions, meta=meta, clock=clock),
    )


def _read_fingerprint(context: FeatureContext) -> bytes:
    """Returns the SHA-256 of the certificate that S3 serves, or nothing without TLS.

    The self-test client recognizes the server by this fingerprint, and does not check the certificate's host names.
    """
    file = context.get(Tls).s3_certificate
    if not (text := (read_keys(file) if file else context.s3().stored_chain).decode()):
        return b""
    begin = text.index(ssl.PEM_HEADER)
    first = text[begin : text.index(ssl.PEM_FOOTER, begin)] + ssl.PEM_FOOTER
    return hashlib.sha256(ssl.PEM_cert_to_DER_cert(first)).digest()
