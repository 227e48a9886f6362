"""The DataClasses service: labels, retentions, holds, proposals, certificates of disposal, and cryptography."""

import asyncio
import heapq
from collections.abc import Sequence
from dataclasses import asdict
from operator import attrgetter
from typing import Any

import grpc

from dwd.api.plugins.access import ADMINS, make_role_error
from dwd.base import subjects
from dwd.base.card_numbers import mask_card_numbers
from dwd.base.crypto_policy import AGE_DAYS_MAX, ALGORITHMS, TLS_VERSION_MIN
from dwd.base.errors import InvalidArgument
from dwd.base.formats.classification import UNCLASSIFIED, Classification, Hold, Retention, parse_class
from dwd.base.json_form import from_json
from dwd.base.remarks import mask_secrets
from dwd.base.units import join_first_few
from dwd.features.compliance.classification.classifier import Change, Classifier
from dwd.features.compliance.classification.core.changes import (
    Selector,
    check_hold_name,
    check_reason,
    check_retention,
    describe_additions,
)
from dwd.features.compliance.classification.crypto import KeyAges, describe_libraries
from dwd.features.compliance.classification.disposal.certificates import Certificate, Certificates, Statement
from dwd.features.compliance.classification.proposals import Proposal, Proposals
from dwd.features.context import FeatureContext
from dwd.meta.core.control.events.commands import RecordEvent
from dwd.meta.events import record
from dwd.net.http.tls import new_server_context
from dwd.net.keys.fips import OpenSsl, run_known_answer_tests
from dwd.net.rpc.guard import peer_of
from dwd.objects.context import collect_yielding
from dwd.pb.admin.v1 import classes_pb2 as pb
from dwd.pb.admin.v1 import classes_pb2_grpc

Context = grpc.aio.ServicerContext[Any, Any]

NO_CLASS = "none"
DISPOSALS_MAX = 1_000


class DataClassesServicer(classes_pb2_grpc.DataClassesServicer):
    def __init__(self, context: FeatureContext) -> None:
        self._context = context

    async def ListClasses(self, request: pb.ListClassesRequest, context: Context) -> pb.ListClassesReply:
        classifier, view = self._classifier(), self._context.meta.view
        classified = await classifier.read_classifications(request.bucket)
        cluster = encode_bucket_classes("", UNCLASSIFIED if request.bucket else await classifier.read_cluster_rules())
        reply = pb.ListClassesReply(retentions=cluster.retentions, holds=cluster.holds)
        for entry, row in await collect_yielding(
            (encode_bucket_classes(*entry), view.bucket(entry[0])) for entry in classified.items()
        ):
            (reply.buckets if row else reply.deleted_buckets).append(entry)
        return reply

    async def Classify(self, request: pb.ClassifyRequest, context: Context) -> pb.ClassChanges:
        changes = await self._classify(self._classifier(), request, context)
        return await self._report_changes(changes, request.reason, context, protects=not request.lower)

    async def SetClassRetention(self, request: pb.SetClassRetentionRequest, context: Context) -> pb.ClassChanges:
        changes = await self._set_retention(self._classifier(), request)
        return await self._report_changes(changes, request.reason, context, protects=not request.shorten)

    async def PlaceLegalHold(self, request: pb.PlaceLegalHoldRequest, context: Context) -> pb.ClassChanges:
        return await self._report_changes(
            await self._place_hold(self._classifier(), request, context), request.reason, context
        )

    async def ReleaseLegalHold(self, request: pb.ReleaseLegalHoldRequest, context: Context) -> pb.ClassChanges:
        check_reason(request.reason)
        return await self._report_changes(
            await self._classifier().release_hold(request.name), request.reason, context, protects=False
        )

    async def PlanClassChange(self, request: pb.PlanClassChangeRequest, context: Context) -> pb.ClassChanges:
        classifier = Classifier(self._context.regions.objects, preview=True)
        match request.WhichOneof("change"):
            case "classify":
                return encode_class_changes(await self._classify(classifier, request.classify, context))
            case "retain":
                return encode_class_changes(await self._set_retention(classifier, request.retain))
            case "hold":
                return encode_class_changes(await self._place_hold(classifier, request.hold, context))
            case _:
                raise InvalidArgument(
                    "classification.no_change", "no change specified", hint="set one of classify, retain or hold"
                )

    async def ListClassProposals(
        self, request: pb.ListClassProposalsRequest, context: Context
    ) -> pb.ListClassProposalsReply:
        proposals = [entry for entry in await self._proposals().all() if request.dismissed or not entry.dismissed_by]
        return pb.ListClassProposalsReply(proposals=map(encode_class_proposal, proposals))

    async def DecideClassProposal(self, request: pb.DecideClassProposalRequest, context: Context) -> pb.ClassChanges:
        proposals = self._proposals()
        proposal = await proposals.require(request.name)
        if not request.accept:
            await proposals.close(proposal, dismissed_by=str(peer_of(context)))
            return pb.ClassChanges()
        selector = Selector(prefix=proposal.prefix)
        changes = await self._classifier().set_label(proposal.bucket, selector, proposal.data_class, lower=False)
        await proposals.close(proposal)
        return await self._report_changes(changes, f"proposal {proposal.name}", context)

    async def ListDisposals(self, request: pb.ListDisposalsRequest, context: Context) -> pb.ListDisposalsReply:
        newest: list[pb.DisposalCertificate] = []
        async for certificate in self._certificates().each():
            newest.append(disposal_certificate(certificate, whole=False))
            if len(newest) == 2 * DISPOSALS_MAX:
                newest = heapq.nlargest(DISPOSALS_MAX, newest, key=attrgetter("issued_unix_ms"))
        return pb.ListDisposalsReply(disposals=heapq.nlargest(DISPOSALS_MAX, newest, key=attrgetter("issued_unix_ms")))

    async def GetDisposal(self, request: pb.GetDisposalRequest, context: Context) -> pb.DisposalCertificate:
        return disposal_certificate(await self._certificates().require(request.job), whole=True)

    async def GetCrypto(self, request: pb.GetCryptoRequest, context: Context) -> pb.CryptoStanding:
        return await crypto_status(self._context)

    async def _classify(self, classifier: Classifier, request: pb.ClassifyRequest, context: Context) -> list[Change]:
        if request.lower:
            if (role := self._context.role_of(peer_of(context))) not in ADMINS:
                raise make_role_error(role, "cannot lower a data class", ADMINS)
            check_reason(request.reason)
        named = request.label.data_class
        data_class = None if named == NO_CLASS else parse_class(named)
        return await classifier.set_label(
            request.bucket, parse_label_selector(request.label), data_class, lower=request.lower
        )

    async def _set_retention(self, classifier: Classifier, request: pb.SetClassRetentionRequest) -> list[Change]:
        if request.shorten:
            check_reason(request.reason)
        retention = Retention(
            data_class=parse_class(request.data_class),
            seconds=check_retention(request.seconds),
            everywhere=not request.bucket,
        )
        return await classifier.set_retention(request.bucket, retention, shorten=request.shorten)

    async def _place_hold(
        self, classifier: Classifier, request: pb.PlaceLegalHoldRequest, context: Context
    ) -> list[Change]:
        hold = Hold(
            name=check_hold_name(request.name),
            data_class=parse_class(request.data_class),
            everywhere=not request.bucket,
            placed_by=str(peer_of(context)),
            placed_unix_ms=self._context.clock.unix_ms(),
            reason=check_reason(request.reason),
        )
        return await classifier.place_hold(request.bucket, hold)

    async def _report_changes(
        self, changes: Sequence[Change], reason: str, context: Context, *, protects: bool = True
    ) -> pb.ClassChanges:
        """Records an event for each changed bucket, and builds the reply. `protects` adds replication warnings."""
        for change in (change for change in changes if change.before != change.after):
            gains, losses = (
                describe_additions(change.before, change.after),
                describe_additions(change.after, change.before),
            )
            what = " and ".join(filter(None, (gains and f"gained {gains}", losses and f"lost {losses}")))
            event = RecordEvent(
                kind="class.changed",
                text=mask_card_numbers(
                    f"Bucket {change.bucket} {what}" + (f": {mask_secrets(reason)}" if reason else "")
                ),
                about=(subjects.bucket(change.bucket),),
                by=str(peer_of(context)),
            )
            await record(self._context.meta, event, deadline=self._context.deadline())
        reply = encode_class_changes(changes)
        if protects:
            reply.warnings.extend(self._build_region_warnings(changes))
        return reply

    def _build_region_warnings(self, changes: Sequence[Change]) -> list[str]:
        """Returns a warning that names the other regions where the data can be deleted until the change arrives.

        Placing a hold does not wait for other regions, so that a lost region cannot block it.
        """
        view = self._context.meta.view
        if (federation := view.federation()) is None:
            return []
        replications = [view.replication(change.bucket) for change in changes if change.after.has_retention_or_hold]
        names = [peer.name for peer in federation.peers() if any(rule.is_stored_in(peer) for rule in replications)]
        warning = (
            f"the data can still be deleted in {join_first_few(names)} until this change is replicated there, and "
            "a partitioned region receives it only after it reconnects; check with `dwctl compliance classes` "
            "in each region"
        )
        return [warning] if names else []

    def _classifier(self) -> Classifier:
        return Classifier(self._context.regions.objects)

    def _proposals(self) -> Proposals:
        return Proposals(self._context.meta, self._context.clock)

    def _certificates(self) -> Certificates:
        return Certificates(self._context.meta, self._context.clock)


async def crypto_status(context: FeatureContext) -> pb.CryptoStanding:
    """Reports whether a node meets the policy on cryptography."""
    reported = {(setting.section, setting.key): setting.value for setting in context.settings()}
    ages = KeyAges(context.meta, context.clock, lambda: context.certificate().life)
    check_status = await asyncio.to_thread(_describe_process_crypto)
    check_status.node, check_status.fips_mode = reported["node", "name"], reported["crypto", "fips"] == "true"
    check_status.ages.extend(
        pb.KeyAge(kind=age.kind, name=age.name, days=max(0, age.days), days_max=AGE_DAYS_MAX[age.kind])
        for age in ages.iter_oldest_ages()
    )
    return check_status


def _describe_process_crypto() -> pb.CryptoStanding:
    provider = OpenSsl().provider()
    return pb.CryptoStanding(
        fips_provider=f"{provider.name} {provider.version}" if provider else "",
        failed_answers=run_known_answer_tests(),
        tls_version_min=TLS_VERSION_MIN,
        tls_suites=[cipher["name"] for cipher in new_server_context().get_ciphers()],
        libraries=[
            pb.CryptoLibrary(name=lib.library, version=lib.version, serves=lib.serves, in_fips_provider=lib.in_provider)
            for lib in describe_libraries(provider)
        ],
        algorithms=[
            pb.CryptoAlgorithm(
                name=algorithm.name,
                use=algorithm.use,
                libraries=algorithm.libraries,
                fips_approved=algorithm.approved,
                protects=algorithm.protects,
            )
            for algorithm in ALGORITHMS
        ],
    )


def parse_label_selector(label: pb.ClassLabel) -> Selector:
    """Parses a label's prefix and tag. Raises InvalidArgument."""
    name, equals, value = label.tag.partition("=")
    if label.tag and not equals:
        raise InvalidArgument("classification.tag", "the tag has no value", hint="use the form --tag kind=chart")
    return Selector(prefix=label.prefix, tag=(name, value) if equals else None)


def encode_bucket_classes(bucket: str, found: Classification) -> pb.BucketClasses:
    return pb.BucketClasses(
        bucket=bucket,
        labels=[
            pb.ClassLabel(data_class=label.data_class, prefix=label.prefix, tag="=".join(label.tag or ()))
            for label in found.labels
        ],
        retentions=[pb.ClassRetention(**asdict(retention)) for retention in found.retentions],
        holds=[pb.LegalHold(**asdict(hold)) for hold in found.holds],
    )


def encode_class_changes(changes: Sequence[Change]) -> pb.ClassChanges:
    return pb.ClassChanges(
        buckets=[encode_bucket_classes(change.bucket, change.after) for change in changes],
        gain_lock=[change.bucket for change in changes if change.gains_lock],
    )


def encode_class_proposal(one: Proposal) -> pb.ClassProposal:
    return pb.ClassProposal(name=one.name, **asdict(one))


def disposal_certificate(certificate: Certificate, *, whole: bool) -> pb.DisposalCertificate:
    statement = from_json(Statement, certificate.file)
    return pb.DisposalCertificate(
        job=certificate.job,
        issued_unix_ms=certificate.issued_unix_ms,
        bucket=statement.bucket,
        prefix=statement.prefix,
        data_class=statement.data_class,
        versions=statement.versions,
        bytes=statement.size,
        complete=statement.complete,
        requested_by=statement.requested_by,
        reason=statement.reason,
        proven=statement.proven if whole else (),
        remains=statement.remains if whole else (),
        file=certificate.text if whole else "",
    )
