"""Authenticates S3 requests by verifying their signatures against the node's local copy of the credentials.

Unsigned requests are anonymous, and may do only what a bucket allows everyone.

Hazard: `Identity.signing` is None for anonymous and SigV2 requests, so the chunk signatures of a streamed body cannot
be verified. Such a request must not have a body with signed chunks.
"""

from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial

from dwd.api.s3.core.head import RequestHead, bucket_of_host
from dwd.api.s3.core.post_policy import read_form_claim, verify_form
from dwd.api.s3.core.query_headers import PAYLOAD_HASH
from dwd.api.s3.core.signed_method import check_signed_method
from dwd.api.s3.core.sigv2 import is_presigned_v2, read_header_claim, read_query_claim, verify_presigned_v2
from dwd.api.s3.core.sigv4 import check_skew, is_signed, parse_credentials, verify
from dwd.api.s3.core.verification import ChunkSigning
from dwd.api.s3.minio.headers import EMPTY_SHA256, with_assumed_payload
from dwd.api.s3.options import GatewayOptions
from dwd.base.clock import Clock
from dwd.base.errors import PermissionDenied, Unauthenticated
from dwd.base.frozen import fast_dataclass
from dwd.net.http.proxies import Sender
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Request
from dwd.objects.access.facts import RequestFacts
from dwd.objects.authentication import Credential, Credentials
from dwd.objects.iam.sessions import SESSION_PREFIX
from dwd.objects.revoked_links import CREATOR
from dwd.objects.s3protocol.signing import ALGORITHM, UNSIGNED_PAYLOAD, SigningKeys, sigv2_error
from dwd.objects.values import Caller


@fast_dataclass
class Identity:
    """An authenticated or anonymous caller, with the payload hash and signing state needed to verify the body."""

    caller: Caller
    payload: str
    signing: ChunkSigning | None

    def with_headers(self, headers: Mapping[str, str]) -> Identity:
        """Returns this identity with other request headers for policy conditions."""
        return replace(self, caller=_attach_request_facts(self.caller, replace(self.caller.facts, headers=headers)))


class Authenticator:
    """Verifies SigV4 requests, and SigV2 requests if the options allow them."""

    def __init__(
        self,
        credentials: Credentials,
        clock: Clock,
        options: GatewayOptions,
        middleware: Middleware,
        is_minio_compatible: Callable[[str], bool] = lambda _bucket: False,
        stands_in_for_minio: Callable[[], bool] = lambda: False,
    ) -> None:
        self._stands_in_for_minio = stands_in_for_minio
        self._is_minio_compatible = is_minio_compatible
        self._middleware = middleware
        self._credentials = credentials
        self._clock = clock
        self._region = None if options.any_region else options.region
        self._own_region = options.region
        self._domains = options.domains
        self._takes_version_2 = options.signature_v2
        self._takes_version_2_header = options.signature_v2_header
        self._takes_uploads_without_hash = options.uploads_without_hash
        self._keys = SigningKeys()

    async def authenticate(self, head: RequestHead, sender: Sender, request: Request) -> Identity:
        """Runs the middleware's checks, verifies the signature, and records the caller in `request`.

        Raises the middleware's errors, Unauthenticated, or InvalidArgument for a malformed request. Raises Unavailable
        if this node's copy of the credentials, which come from the control Raft group, is too stale.
        """
        now_ms = self._clock.unix_ms()
        now_seconds = now_ms // 1_000
        if is_presigned_v2(head):
            return await self._authenticate_v2(head, sender, now_ms, request)
        if not is_signed(head):
            return await self.admit_anonymous(head, sender, request)
        if head.headers.get("authorization", "").startswith("AWS "):
            if not (
                (self._takes_version_2_header and self._follows_minio(head, "AWS ")) or self._stands_in_for_minio()
            ):
                raise sigv2_error()
            return await self._authenticate_v2(head, sender, now_ms, request)
        assumed = EMPTY_SHA256 if PAYLOAD_HASH not in head.headers and self._follows_minio(head, ALGORITHM) else None
        claim = parse_credentials(head, now_seconds=now_seconds, region=self._region, default_payload=assumed)
        credential = await self._find_credential(claim.access_key, head.headers, request)
        key = self._keys.key(credential.secret, claim.date, claim.region)
        try:
            verify(head, claim, key)
        except Unauthenticated:
            check_signed_method(head, partial(verify, claim=claim, key=key))
            raise
        _record_caller(request, credential, presigned=claim.presigned)
        if claim.presigned and self._credentials.is_revoked(claim.signature, head.query.get(CREATOR, "")):
            raise PermissionDenied("objects.access_denied", "The link has been revoked.")
        if assumed:
            head = with_assumed_payload(head, allow_data=self._takes_uploads_without_hash)
        return Identity(
            caller=_attach_request_facts(
                credential.caller,
                _build_request_facts(
                    head,
                    sender,
                    now_ms,
                    self._own_region,
                    auth_type="REST-QUERY-STRING" if claim.presigned else "REST-HEADER",
                    version=ALGORITHM,
                    signed_at=claim.stamp,
                ),
            ),
            payload=head.headers[PAYLOAD_HASH] if assumed else claim.payload,
            signing=ChunkSigning(key=key, stamp=claim.stamp, scope=claim.scope, seed=claim.signature),
        )

    def check_signing_region(self, head: RequestHead) -> None:
        """Checks the form, time and region of a signature, but not its key. Raises as `authenticate` does."""
        parse_credentials(head, now_seconds=self._clock.unix_ms() // 1_000, region=self._region)

    async def admit_anonymous(self, head: RequestHead, sender: Sender, request: Request) -> Identity:
        """Runs the middleware's checks and returns an anonymous identity."""
        await self._middleware.check_before_auth(request)
        caller = Caller(
            user="",
            access_key="",
            admin=False,
            facts=_build_request_facts(head, sender, self._clock.unix_ms(), self._own_region),
        )
        return Identity(caller=caller, payload=head.headers.get("x-amz-content-sha256", UNSIGNED_PAYLOAD), signing=None)

    async def authenticate_sts(self, head: RequestHead, payload: str, request: Request) -> Credential:
        """Authenticates an STS request whose body has the SHA-256 `payload`. Raises like `authenticate`.

        Any region is accepted, because SDKs differ in which region they use to sign STS requests.
        """
        if not is_signed(head):
            raise Unauthenticated("sts.unsigned", "This action requires a request signed with Signature Version 4.")
        claim = parse_credentials(head, now_seconds=self._clock.unix_ms() // 1_000, region=None, sts_payload=payload)
        credential = await self._find_credential(claim.access_key, head.headers, request)
        verify(head, claim, self._keys.key(credential.secret, claim.date, claim.region, claim.service))
        _record_caller(request, credential, presigned=claim.presigned)
        return credential

    async def authenticate_form(self, fields: Mapping[str, str], nobody: Caller, request: Request) -> Caller:
        """Returns the signer of an upload form's policy, or the anonymous caller `nobody` if it is unsigned.

        Raises like `authenticate`.
        """
        claim = read_form_claim(fields)
        if claim is None:
            return nobody
        if not claim.date:
            self._check_sigv2_allowed(request)
        credential = await self._find_credential(claim.access_key, fields, request)
        verify_form(claim, fields["policy"], secret=credential.secret)
        _record_caller(request, credential, presigned=True)
        version = ALGORITHM if claim.date else "AWS"
        signed_at = fields.get("x-amz-date", "") if claim.date else ""
        facts = replace(nobody.facts, auth_type="POST", signature_version=version, signed_at=signed_at)
        return _attach_request_facts(credential.caller, facts)

    async def _authenticate_v2(self, head: RequestHead, sender: Sender, now_ms: int, request: Request) -> Identity:
        self._check_sigv2_allowed(request)
        if presigned := is_presigned_v2(head):
            claim = read_query_claim(head, now_seconds=now_ms // 1_000)
        else:
            claim = read_header_claim(head)
            check_skew(claim.stamp, now_ms // 1_000)
        credential = await self._find_credential(claim.access_key, head.headers, request)
        host_bucket = bucket_of_host(head.headers.get("host", ""), self._domains)
        check_signature = partial(verify_presigned_v2, claim=claim, secret=credential.secret, host_bucket=host_bucket)
        try:
            check_signature(head)
        except Unauthenticated:
            check_signed_method(head, check_signature)
            raise
        _record_caller(request, credential, presigned=presigned)
        auth_type = "REST-QUERY-STRING" if presigned else "REST-HEADER"
        facts = _build_request_facts(
            head, sender, now_ms, self._own_region, auth_type=auth_type, version="AWS", signed_at=claim.stamp
        )
        return Identity(caller=_attach_request_facts(credential.caller, facts), payload=claim.payload, signing=None)

    def _follows_minio(self, head: RequestHead, scheme: str) -> bool:
        """Returns whether the Authorization header has this scheme, and MinIO's rules apply to it.

        They also apply to ListBuckets, which names no bucket, but which the clients of compatible buckets need.
        """
        has_scheme = head.headers.get("authorization", "").startswith(scheme)
        return has_scheme and (not head.bucket or self._is_minio_compatible(head.bucket))

    def _check_sigv2_allowed(self, request: Request) -> None:
        """Sets `request.signature_v2`, and raises if the options disable SigV2.

        The flag lets a later check refuse SigV2 for the request's bucket.
        """
        request.signature_v2 = True
        if not self._takes_version_2:
            raise sigv2_error()

    async def _find_credential(self, access_key: str, fields: Mapping[str, str], request: Request) -> Credential:
        request.credential, request.who = access_key[:128], ""
        await self._middleware.check_before_auth(request)
        if access_key.startswith(SESSION_PREFIX):
            credential = await self._credentials.find_session(access_key, fields.get("x-amz-security-token", ""))
        else:
            credential = await self._credentials.find(access_key)
        if credential is None:
            raise Unauthenticated(
                "s3.invalid_access_key",
                "The AWS Access Key Id you provided does not exist in our records.",
                a_w_s_access_key_id=access_key[:128],
            )
        if credential.session is not None:  # lockouts and grants of a key hold for its sessions too
            request.credential, request.notes = credential.caller.access_key, credential.session.describe(access_key)
            await self._middleware.check_before_auth(request)
        return credential


def _record_caller(request: Request, credential: Credential, *, presigned: bool) -> None:
    caller = credential.caller
    request.who = credential.who or f"user/{caller.user}"
    request.role, request.presigned = "admin" if caller.admin else "user", presigned


def _attach_request_facts(caller: Caller, facts: RequestFacts) -> Caller:
    return Caller(
        user=caller.user,
        access_key=caller.access_key,
        admin=caller.admin,
        facts=facts,
        rights=caller.rights,
        session_keys=caller.session_keys,
    )


def _build_request_facts(
    head: RequestHead,
    sender: Sender,
    now_ms: int,
    region: str,
    *,
    auth_type: str = "",
    version: str = "",
    signed_at: str = "",
) -> RequestFacts:
    return RequestFacts(
        address=sender.address,
        tls_version=sender.proxy_tls_version or sender.tls_version,
        proxy_tls=sender.proxy_tls,
        is_address_unverified=sender.is_unverified,
        headers=head.headers,
        query=head.query,
        unix_ms=now_ms,
        region=region,
        auth_type=auth_type,
        signature_version=version,
        signed_at=signed_at,
    )
