"""The checks of data in transit and at rest."""

from collections.abc import Iterator

from dwd.base.formats.compliance import CheckFinding, CheckId, Scope, State
from dwd.base.frozen import frozen
from dwd.base.ids import job_name
from dwd.base.units import join_first_few
from dwd.features.compliance.enforcement.checks.access import build_get_request
from dwd.features.compliance.enforcement.checks.buckets import buckets_of, pick_test_bucket
from dwd.features.compliance.enforcement.checks.plaintext import PlaintextSearch
from dwd.features.compliance.enforcement.core.catalogue import violation
from dwd.features.compliance.enforcement.safeguards import OUTLETS, format_encryption_hint
from dwd.features.compliance.enforcement.self_test_client import NAME, Persona, SelfTestClient, self_test_key
from dwd.meta.core.control.rows import Encryption
from dwd.meta.view import ControlView
from dwd.objects.access.public import ALL_BLOCKED
from dwd.objects.access.stored_format import read_public_access_block
from dwd.objects.context import Context
from dwd.objects.s3client.core.requests import Request
from dwd.objects.transfer.mirrors import list_mirrors

_AFTER_THE_BODY = frozenset({"s3.bad_digest", "objects.precondition_failed", "objects.no_such_key", ""})
_NOT_ITS_MD5 = "AAAAAAAAAAAAAAAAAAAAAA=="


@frozen
class DataChecks:
    view: ControlView
    objects: Context
    canary: SelfTestClient

    async def verify_tls(self, scope: Scope) -> str:
        answer = await self.canary.s3(
            Persona.GRANTED, await pick_test_bucket(self.view, scope), build_get_request(), plain=True
        )
        return answer.require(CheckId.TLS, "a signed read over plain HTTP")

    async def probe_encryption(self, scope: Scope) -> CheckFinding | None:
        async for row in buckets_of(self.view, scope):
            if row.at_rest.encryption is Encryption.OFF:
                return violation(f"encryption is off for bucket {row.name}", format_encryption_hint(row.name))
        return await PlaintextSearch(self.objects).probe(scope)

    async def verify_encryption(self, scope: Scope) -> str:
        bucket = await pick_test_bucket(self.view, scope)
        answer = await self.canary.call("Keys/SetBucketAtRest", {"name": bucket, "encryption": "off"})
        proof = answer.require(CheckId.ENCRYPTION, "turning encryption off")
        return f"{proof}, and {await PlaintextSearch(self.objects).verify_no_plaintext(scope)}"

    async def probe_egress(self, scope: Scope) -> CheckFinding | None:
        outward = {
            mirror.spec.between.here: job_name(mirror.job.job)
            for mirror in list_mirrors(self.view)
            if mirror.spec.outward
        }
        unknown = None
        async for row in buckets_of(self.view, scope):
            if job := outward.get(row.name):
                return violation(f"job {job} mirrors {row.name} to another server", f"run `dwctl job cancel {job}`")
            for finding in self._find_exposures(row.name):
                return finding
            unknown = unknown or self._check_other_regions(row.name)
        return unknown

    async def verify_egress(self, scope: Scope) -> str:
        bucket, canary = await pick_test_bucket(self.view, scope), self.canary
        mirror = {"kind": "bucket.mirror", "arguments": {"here": bucket, "remote": NAME, "outward": "yes"}}
        share = {"bucket": bucket, "key": self_test_key()}
        unblock = Request(method="DELETE", query=(("publicAccessBlock", ""),))
        _ = (await canary.call("Jobs/StartJob", mirror)).require(CheckId.EGRESS, "a bucket mirror")
        _ = (await canary.call("Browsing/ShareObject", share)).require(CheckId.EGRESS, "creating a share link")
        with canary.issue_temporary_keys(Persona.GRANTED, bucket) as keys:
            _ = (await canary.send(keys, bucket, build_get_request(), presigned=True)).require(
                CheckId.EGRESS, "a presigned link"
            )
            answer = await canary.send(keys, bucket, unblock)
        return answer.require(CheckId.EGRESS, "a bucket mirror, a link, or unblocking public access")

    async def verify_validation(self, scope: Scope) -> str:
        bucket, never = await pick_test_bucket(self.view, scope), {"if-match": '"canary"'}
        bare = Request(method="PUT", key=self_test_key(), headers=never, document=b"canary", streams=True)
        wrong = Request(method="PUT", key=bare.key, headers={**never, "content-md5": _NOT_ITS_MD5}, document=b"canary")
        answer = await self.canary.s3(Persona.GRANTED, bucket, bare)
        proof = answer.require(CheckId.VALIDATION, "an upload without a checksum")
        answer = await self.canary.s3(Persona.OWNER, bucket, wrong)
        if answer.code not in _AFTER_THE_BODY:  # the bucket's rules or classes refused it unread
            return proof
        return answer.require("s3.bad_digest", "an upload without a checksum, or with a wrong one,")

    def _find_exposures(self, bucket: str) -> Iterator[CheckFinding]:
        documents = self.view.documents(bucket)
        if read_public_access_block(documents) != ALL_BLOCKED:
            yield violation(
                f"{bucket} does not block all public access", "enable all four settings with PutPublicAccessBlock"
            )
        for kind, operation in OUTLETS.items():
            if documents.get(kind):
                yield violation(
                    f"the {kind} configuration of {bucket} exposes object names", f"clear it with {operation}"
                )
        if self.view.replication(bucket).hook:
            yield violation(f"a webhook merges the conflicts of {bucket}", "choose the strategy manual or keep-all")

    def _check_other_regions(self, bucket: str) -> CheckFinding | None:
        """Returns the finding "not assessed" if other regions also serve the bucket, and None otherwise.

        The encryption setting is replicated, and the links between regions use TLS. But each region has its own grants
        and assigns access keys to people itself, and this region cannot verify those.
        """
        federation = self.view.federation()
        others = [region.name for region in federation.other_regions() if not region.witness] if federation else []
        if not others or not self.view.shared_bucket_id(bucket):
            return None
        why = f"{bucket} is also served in {join_first_few(others)}, and this region cannot verify enforcement there"
        return CheckFinding(state=State.NOT_ASSESSED, why=why, hint="enable the framework in every region")
