"""Judges a proposed change of the cluster's node settings by what it would do to this node."""

from collections.abc import Iterable

from cryptography import x509

from dwd.api.admin.s3_certificates import CERTIFICATE_ID, find_certificate
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.settings.declaration import Stored
from dwd.base.settings.proposal import Proposal
from dwd.features.context import FeatureContext
from dwd.net.pki.host_names import explain_invalid_period
from dwd.net.pki.peers import load_certificate
from dwd.node.config.cluster_values import NODE_SETTINGS, merge_cluster_values, read_cluster_values, replace_values
from dwd.node.config.lockouts import S3Offer, find_lockouts, find_risks
from dwd.node.config.running import RunningSettings
from dwd.node.config.settings import Settings, find_setting_conflicts


def check_node_settings(context: FeatureContext, proposal: Proposal) -> None:
    """Raises InvalidArgument settings.contradiction or settings.lockout, or NotFound for an unknown certificate."""
    if proposal.edits.keys().isdisjoint(NODE_SETTINGS):
        return
    for fault, names in find_setting_conflicts(replace_values(Settings(), read_cluster_values(proposal.after))):
        if not proposal.edits.keys().isdisjoint(names):
            hint = "change them together: `dwctl settings set NAME=VALUE NAME=VALUE`"
            raise InvalidArgument("settings.contradiction", f"the settings would conflict: {fault}", hint=hint)
    if name := proposal.edits.get(CERTIFICATE_ID) and NODE_SETTINGS[CERTIFICATE_ID].effective_value(proposal.after):
        if (certificate := _find_certificate(context, name, proposal.new_chain)) is None:
            hint = "store it with `dwctl certificate set`"
            raise NotFound("settings.no_such_certificate", f"the cluster has no certificate {name}", hint=hint)
        if cause := explain_invalid_period(certificate, context.clock.unix_ms()):
            raise InvalidArgument("settings.lockout", cause, hint="store a valid one with `dwctl certificate set`")
    for lockout in find_lockouts(*_build_offers(context, proposal)):
        raise InvalidArgument("settings.lockout", f"nothing was changed, because {lockout.cause}", hint=lockout.hint)


def list_risks(context: FeatureContext, proposal: Proposal) -> Iterable[str]:
    if proposal.edits.keys().isdisjoint(NODE_SETTINGS):
        return ()
    return find_risks(*_build_offers(context, proposal))


def _find_certificate(context: FeatureContext, name: str, new_chain: str) -> x509.Certificate | None:
    return load_certificate(new_chain.encode()) if name and new_chain else find_certificate(context.meta.view, name)


def _build_offers(context: FeatureContext, proposal: Proposal) -> tuple[S3Offer, S3Offer]:
    return _build_offer(context, proposal.before), _build_offer(context, proposal.after, proposal.new_chain)


def _build_offer(context: FeatureContext, stored: Stored, new_chain: str = "") -> S3Offer:
    view = context.meta.view
    settings = merge_cluster_values(context.get(RunningSettings).own, read_cluster_values(stored))
    federation = view.federation()
    return S3Offer(
        settings=settings,
        certificate=_find_certificate(context, settings.tls.s3_certificate_id, new_chain),
        urls=(federation.own.s3_url,) if federation else (),
        is_in_use=view.count_buckets() > 0,
    )
