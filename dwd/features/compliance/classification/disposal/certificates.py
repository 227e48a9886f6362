"""Defines, signs and stores disposal certificates, which attest that data was permanently deleted."""

from collections.abc import AsyncIterator
from typing import Protocol

from dwd.base.clock import Clock
from dwd.base.errors import NotFound
from dwd.base.formats.signed_reports import sign_report_body_async
from dwd.base.frozen import frozen
from dwd.base.reports.bodies import json_body
from dwd.meta.core.fencing import Fence
from dwd.meta.records import RecordBackend, Records

KIND = "class.certificate"


class Signer(Protocol):
    """Signs certificates of disposal.

    The audit log implements this interface, so an assessor needs only one public key for the log and the certificates.
    """

    async def sign(self, message: bytes) -> bytes: ...

    async def public_key(self) -> bytes: ...


@frozen
class Statement:
    """The content of a certificate. It names no object, because an object's key can be as secret as its data."""

    format: str = "dwd certificate of disposal 1"
    cluster: str
    job: str
    requested_by: str
    reason: str
    bucket: str
    prefix: str
    data_class: str
    """The disposed data class, or an empty string if data of all classes was disposed of."""
    written_until: str
    issued: str
    versions: int
    size: int
    """The total size of the deleted versions, in bytes."""
    inventory: str
    """A chained SHA-256 hash over the key, version ID and ETag of every deleted version, in listing order."""
    complete: bool
    """Whether this region's disks hold none of the content. Backups and other regions do not count."""
    proven: tuple[str, ...]
    remains: tuple[str, ...]


@frozen
class Certificate:
    """A disposal certificate. `text` is its statement as signed JSON."""

    job: str
    issued_unix_ms: int
    text: str

    @property
    def file(self) -> bytes:
        return self.text.encode()


async def certify(statement: Statement, signer: Signer, now_unix_ms: int) -> Certificate:
    body = json_body(statement, (await signer.public_key()).hex())
    file = await sign_report_body_async(body, "json", signer.sign)
    return Certificate(job=statement.job, issued_unix_ms=now_unix_ms, text=file.decode())


class Certificates:
    """Stores disposal certificates forever."""

    def __init__(self, meta: RecordBackend, clock: Clock) -> None:
        self._records = Records(KIND, Certificate, meta=meta, clock=clock)

    async def keep(self, certificate: Certificate, fence: Fence) -> None:
        """Stores the certificate under its job's name."""
        await self._records.put(certificate.job, certificate, fence=fence)

    async def require(self, job: str) -> Certificate:
        """Returns the job's certificate. Raises NotFound disposal.no_certificate."""
        if (record := await self._records.find(job[:32])) is None:
            message = f"job {job[:32]!r} has no disposal certificate"
            raise NotFound("disposal.no_certificate", message, hint="see `dwctl compliance certificate list`")
        return record.value

    async def each(self) -> AsyncIterator[Certificate]:
        async for record in self._records.each():
            yield record.value
