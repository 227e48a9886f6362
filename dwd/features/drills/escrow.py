"""Passes an escrow identity, the offline key of a backup repository, from an operator to the node running a drill.

That node publishes a temporary public key, and keeps the private key only in memory. The identity is encrypted to that
public key, and sent through the control Raft group. A copy remains in the Raft log, but the private key is gone after
the drill. The copy therefore cannot be decrypted later, even with the cluster's keys.
"""

import asyncio
from dataclasses import replace

from cryptography.hazmat.primitives import hpke
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey

from dwd.base.errors import Conflict, InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.ids import JobId, job_name
from dwd.features.backup.context import DrContext
from dwd.features.drills.drill_run import POLL_SECONDS, DrillRun

IDENTITY_BYTES_MAX = 4_096
_KIND, _RECORD_NAME = "drill.envelope", "current"
_SUITE = hpke.Suite(hpke.KEM.X25519, hpke.KDF.HKDF_SHA256, hpke.AEAD.AES_128_GCM)


@frozen
class Envelope:
    job: JobId
    public: bytes
    sealed: bytes = b""


async def receive_identity(drill: DrillRun) -> bytes:
    """Waits for the identity, and returns it."""
    envelopes, key, job = drill.dr.records(_KIND, Envelope), X25519PrivateKey.generate(), drill.job
    await envelopes.put(_RECORD_NAME, Envelope(job=job.id, public=key.public_key().public_bytes_raw()), fence=job.fence)

    async def read_sealed() -> bytes:
        return record.value.sealed if (record := await envelopes.find(_RECORD_NAME)) else b""

    sealed = await drill.poll_until("the escrow identity: `dwctl drill run key-loss --identity FILE`", read_sealed)
    await envelopes.remove(_RECORD_NAME, fence=job.fence)
    return _SUITE.decrypt(sealed, key)


async def send_identity(dr: DrContext, job: JobId, identity: bytes, *, deadline: float) -> None:
    """Waits until the drill asks for the escrow identity, and then sends it encrypted.

    Raises InvalidArgument, NotFound, Conflict.
    """
    if not 0 < len(identity) <= IDENTITY_BYTES_MAX:
        raise InvalidArgument("drill.identity", "invalid identity", hint="pass a file created by `dwctl backup keygen`")
    envelopes = dr.records(_KIND, Envelope)
    while (record := await envelopes.find(_RECORD_NAME)) is None or record.value.job != job:
        if (await dr.jobs.get(job, deadline=dr.deadline())).is_finished or dr.clock.monotonic() > deadline:
            name = job_name(job)
            raise Conflict(
                "drill.not_asking", f"{name} is not waiting for an identity", hint=f"see `dwctl job show {name}`"
            )
        await asyncio.sleep(POLL_SECONDS)
    sealed = _SUITE.encrypt(identity, X25519PublicKey.from_public_bytes(record.value.public))
    await envelopes.put(_RECORD_NAME, replace(record.value, sealed=sealed), expected=record.revision)
