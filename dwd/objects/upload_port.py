"""Defines request bodies and the multipart upload API for gateways."""

from collections.abc import AsyncGenerator
from typing import Protocol

from dwd.objects.access.acl import AclSpec
from dwd.objects.core.ranges import RangeRequest
from dwd.objects.encryption import Encryption
from dwd.objects.values import (
    NO_CLAIM,
    NO_CONDITION,
    Caller,
    Checksum,
    ChecksumKind,
    Claim,
    CompletedPart,
    CopySource,
    ObjectHeaders,
    ObjectInfo,
    PartInfo,
    PartPage,
    Precondition,
    UploadInfo,
    UploadPage,
)
from dwd.runtime.files import Buffer


class Body(Protocol):
    """A streaming request body. The gateway verifies its transport checksums as it is read."""

    @property
    def length(self) -> int | None:
        """The declared length in bytes, or None if unknown."""
        ...

    def chunks(self) -> AsyncGenerator[Buffer]:
        """Yields the data. The consumer owns each buffer, which is never modified or reused.

        Raises InvalidArgument at the end if the length, signature or checksum is wrong. The put must then fail and
        leave nothing behind. A consumer that stops early must close the generator, because it may hold shared
        resources.
        """
        ...

    def checksum(self) -> Checksum | None:
        """Returns the verified checksum to store with the object, once `chunks` is exhausted."""
        ...


def get_verified_md5(body: Body) -> bytes | None:
    """Returns the MD5 against which the body verifies itself, or None.

    The caller can trust this digest, because reading the body raises an error if the data does not match.
    """
    return getattr(body, "verified_md5", None)


class Uploads(Protocol):
    """The multipart upload API. See `dwd.objects.ports.Objects` for the errors that all methods share."""

    async def create_upload(
        self,
        caller: Caller,
        bucket: str,
        key: str,
        *,
        headers: ObjectHeaders,
        checksum_kind: ChecksumKind | None,
        checksum_composite: bool = True,
        encryption: Encryption | None = None,
        acl: AclSpec | None = None,
        deadline: float,
    ) -> UploadInfo: ...

    async def put_part(
        self,
        caller: Caller,
        bucket: str,
        key: str,
        upload_id: str,
        number: int,
        body: Body,
        *,
        encryption: Encryption | None = None,
        deadline: float,
    ) -> PartInfo:
        """Stores one part. `encryption`, if given, must match the upload's.

        Raises InvalidArgument objects.invalid_part or objects.part_encryption, and NotFound objects.no_such_upload.
        Also raises the SSE-C errors of `Objects.open` and the errors of `Quotas.require_room_for_part`.
        """
        ...

    async def copy_part(
        self,
        caller: Caller,
        source: CopySource,
        wanted: RangeRequest | None,
        bucket: str,
        key: str,
        upload_id: str,
        number: int,
        *,
        customer_key: bytes = b"",
        deadline: float,
    ) -> PartInfo: ...

    async def complete_upload(
        self,
        caller: Caller,
        bucket: str,
        key: str,
        upload_id: str,
        parts: tuple[CompletedPart, ...],
        *,
        claim: Claim = NO_CLAIM,
        precondition: Precondition = NO_CONDITION,
        deadline: float,
    ) -> ObjectInfo:
        """Assembles the listed parts into an object.

        Raises InvalidArgument objects.invalid_part, objects.invalid_part_order or objects.part_too_small. A wrong
        `claim` raises objects.checksum_mismatch, objects.checksum_not_combinable, objects.size_mismatch or an SSE-C
        error of `Objects.open`. Also raises NotFound objects.no_such_upload and Conflict objects.precondition_failed.
        """
        ...

    async def abort_upload(self, caller: Caller, bucket: str, key: str, upload_id: str, *, deadline: float) -> None: ...

    async def list_parts(
        self,
        caller: Caller,
        bucket: str,
        key: str,
        upload_id: str,
        *,
        after: int = 0,
        limit: int = 1_000,
        customer_key: bytes = b"",
        deadline: float,
    ) -> PartPage: ...

    async def list_uploads(
        self,
        caller: Caller,
        bucket: str,
        *,
        prefix: str = "",
        delimiter: str = "",
        after_key: str = "",
        after_upload: str = "",
        limit: int = 1_000,
        deadline: float,
    ) -> UploadPage: ...
