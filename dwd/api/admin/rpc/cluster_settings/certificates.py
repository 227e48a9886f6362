"""Stores and lists the certificates for the S3 listener."""

import hashlib
import ssl
from collections.abc import Callable
from functools import partial

from cryptography import x509

from dwd.api.admin.context import AdminContext
from dwd.api.admin.s3_certificates import CERTIFICATE_ID, S3_CERTIFICATES, S3Certificate, find_certificate
from dwd.api.admin.settings.changes import Plan, make_plan, plan_edits
from dwd.base.errors import InvalidArgument
from dwd.base.units import KIB
from dwd.meta.core.control.settings.commands import SettingEdit
from dwd.meta.replicated.records import ReplicatedRecords
from dwd.net.http.tls import load_chain_and_key, new_server_context
from dwd.net.pki.credentials import certificate_pem
from dwd.net.pki.host_names import explain_invalid_period, list_host_names
from dwd.net.pki.renewal import get_validity_period
from dwd.pb.admin.v1 import settings_pb2 as pb

ID_BYTES = 8
PEM_CHARACTERS_MAX = 32 * KIB
CERTIFICATES_MAX = 64
"""Beyond this number, those that expire first are deleted."""


async def store_certificate(
    context: AdminContext, request: pb.StoreTlsCertificateRequest, describe: Callable[[Plan], pb.SettingsChange]
) -> pb.StoredS3Certificate:
    """Stores the certificate if S3 can serve it, and returns the change that does. Raises as `plan_edits` does."""
    chain = _parse_chain(request, context.clock.unix_ms())
    pem = b"".join(map(certificate_pem, chain))  # leaves out a key that the same file may hold
    name = hashlib.sha256(pem).digest()[:ID_BYTES].hex()
    wishes = {CERTIFICATE_ID: name} | ({"tls.s3_plain_too": "true"} if context.s3().scheme == "http" else {})
    edits = [SettingEdit(key=key, value=value) for key, value in wishes.items()]
    plan = await make_plan(context, partial(plan_edits, context, edits, new_chain=pem.decode()))
    reply = pb.StoredS3Certificate(
        id=name, wishes=[pb.SettingWish(name=key, value=value) for key, value in wishes.items()], plan=describe(plan)
    )
    if request.dry_run:
        return reply
    records = ReplicatedRecords(S3_CERTIFICATES, meta=context.meta, clock=context.clock, ring=context.keyring())
    await records.put(name, S3Certificate(chain=pem.decode()), secret=request.private_key.encode())
    for old in list_certificates(context).certificates[CERTIFICATES_MAX:]:
        if not old.in_use and old.id != name:
            await records.remove(old.id)
    return reply


def list_certificates(context: AdminContext) -> pb.ListTlsCertificatesReply:
    """Lists the certificates, first those that expire last."""
    view = context.meta.view
    certificates = (
        pb.S3CertificateInfo(
            id=name,
            names=list_host_names(certificate),
            ends_unix_ms=get_validity_period(certificate).ends_unix_ms,
            in_use=name == view.topology().setting(CERTIFICATE_ID),
        )
        for name in S3_CERTIFICATES.list_names(view)
        if (certificate := find_certificate(view, name))
    )
    return pb.ListTlsCertificatesReply(certificates=sorted(certificates, key=lambda each: -each.ends_unix_ms))


def _parse_chain(request: pb.StoreTlsCertificateRequest, now_unix_ms: int) -> list[x509.Certificate]:
    """Raises InvalidArgument unless a listener can serve the chain with the key now."""
    if max(len(request.chain), len(request.private_key)) > PEM_CHARACTERS_MAX:
        raise _build_error(f"the chain or the key is longer than {PEM_CHARACTERS_MAX} characters")
    try:
        chain = x509.load_pem_x509_certificates(request.chain.encode())
    except ValueError:
        raise _build_error("the chain is not a list of certificates in PEM") from None
    try:
        load_chain_and_key(new_server_context(), b"".join(map(certificate_pem, chain)), request.private_key.encode())
    except ssl.SSLError as error:
        cause = (
            "it belongs to another certificate" if "MISMATCH" in str(error) else "it is encrypted, too weak or not PEM"
        )
        raise _build_error(f"the key cannot be used: {cause}") from None
    if cause := explain_invalid_period(chain[0], now_unix_ms):
        raise _build_error(cause)
    return chain


def _build_error(message: str) -> InvalidArgument:
    hint = "pass a valid chain with the server's certificate first, and then its key"
    return InvalidArgument("certificate.unusable", message, hint=hint)
