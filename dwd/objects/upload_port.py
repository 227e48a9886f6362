"""What gateways know of uploads: the bytes of one, and objects that come in parts."""

from __future__ import annotations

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
    """Bytes of an upload as they arrive; the gateway verifies transport checksums while they pass."""

    @property
    def length(self) -> int | None:
        """Bytes that will come, where the client said so."""
        ...

    def chunks(self) -> AsyncGenerator[Buffer, None]:
        """A buffer that was yielded is the consumer's: it is never changed or used again. Raises InvalidArgument at the
        end when length, signature or declared checksum does not hold: then the put must fail and leave nothing behind.
        To be closed by whoever stops early: it may hold what others wait for.
        """
        ...

    def checksum(self) -> Checksum | None:
        """The verified checksum to keep with the object; known once `chunks` is exhausted."""
        ...


def get_verified_md5(body: Body) -> bytes | None:
    """Returns the body's optional `verified_md5`: an MD5 that its bytes must have, or else `chunks` raises."""
    return getattr(body, "verified_md5", None)


class Uploads(Protocol):
    """Objects made of parts. What is raised besides what a method names stands at `dwd.objects.ports.Objects`."""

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
        """`encryption` must be that of the upload; None: nothing is said of it. Raises InvalidArgument
        objects.part_encryption; as `open` does where the customer's key of the upload is wanted.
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
        """Raises InvalidArgument objects.invalid_part, objects.invalid_part_order, objects.part_too_small, and where
        the claim does not hold objects.checksum_mismatch, objects.checksum_not_combinable, objects.size_mismatch or as
        `open` does.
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
