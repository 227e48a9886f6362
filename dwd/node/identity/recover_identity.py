"""Implements `dwd recover-identity`, which issues a one-day certificate after all nodes' certificates expired.

The nodes then cannot connect to each other, so no Raft group can start and the cluster cannot renew certificates. This
command signs offline instead. The node's private X25519 key (sealing.key) decrypts the cluster keyring. That keyring
decrypts the CA key, which is in this node's database of the control group, the Raft group for cluster-wide state.

A daemon that starts with an expired certificate does the same, unless the clock needs confirming. A node without
peers checks that before any Raft group starts. Log timestamps never decrease, so one entry from a clock that is ahead
would end retention periods early, even after the clock is corrected.

The new certificate is backdated to the start of the old one, so that machines with unset clocks accept it. Once a
quorum of nodes has restarted, each renews its certificate as usual (`dwd.node.identity.renewal`).

Invariants: nothing is signed while the daemon runs, for a removed node, or for a node with a valid certificate. A
recovery is recorded before it takes effect.
Hazard: a clock that is ahead makes every certificate look expired. The command reports its clock checks, but only the
operator can know that the clock is right.
Hazard: the local control database may lack the cluster's latest changes. It may be read only while the data directory
is locked.
"""

import asyncio
import getpass
import os
from datetime import UTC, datetime, timedelta

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, Corrupt, DwError, NotFound, SafetyRefused, Unauthenticated
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, ClusterId, Stamp, hex_id, stamp_ms
from dwd.meta.core.control import read
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.versions import KNOWN
from dwd.meta.store import database
from dwd.meta.store.database import SqliteTx, translate_db_errors
from dwd.meta.store.generations import Generations
from dwd.net.keys.keyring import decrypt_keyring
from dwd.net.pki import identity as identities
from dwd.net.pki.authority import Authority, decrypt_authority
from dwd.net.pki.credentials import certificate_pem, generate_key_and_csr
from dwd.net.pki.identity import Identity
from dwd.net.pki.peers import load_certificate
from dwd.net.pki.trust import authority_name, parse_ca_bundle
from dwd.node.config.check import EARLIEST, LATEST
from dwd.node.config.settings import Settings
from dwd.node.data_dir.paths import lock_data_dir, paths_of
from dwd.node.identity.recoveries import Recovery, record_recovery
from dwd.node.membership.removal import removed_self_error, require_not_removed
from dwd.runtime.clock import is_clock_synchronized
from dwd.runtime.config.paths import Paths
from dwd.runtime.files import Files

LASTS = timedelta(days=1)
BEHIND = timedelta(minutes=10)
"""How far the clock may be behind the control group's last change, to allow for clock skew."""
SILENT_MAX = timedelta(days=400)
"""The longest downtime that is accepted without the operator confirming that the clock is right."""
UNCHECKED_MAX = timedelta(days=30)
"""The longest downtime that needs neither peers nor a time service. A default certificate outlasts it anyway."""
SYNCHRONIZE_SECONDS = 30
"""How long a starting daemon waits for the time service. It must stay below the watchdog's timeout."""
NO_COPY = "use another node that has been a member of the cluster for some time"
_log = structlog.get_logger("dwd.node")


@frozen
class RecoveredIdentity:
    """The result of a recovery. `checked` describes the times that the clock was compared with."""

    identity: Identity
    recovery: Recovery
    checked: tuple[str, ...]


@frozen
class StoppedControl:
    """A stopped node's replica of the control group. `stamp` is the timestamp of the last change that it applied."""

    topology: Topology
    stamp: Stamp
    voters: int = 1


def recover_identity(
    settings: Settings, *, clock: Clock, files: Files, clock_is_right: bool = False, unattended: bool = False
) -> RecoveredIdentity:
    """Issues a one-day certificate for this node, whose own certificate has expired.

    Raises NotFound (no node, no data here), Conflict (the daemon runs, the certificate is valid), SafetyRefused (the
    node was removed, the clock looks wrong), Corrupt, VersionRefused, StorageFailed.
    """
    paths = paths_of(settings)
    identity = identities.load(paths.identity, clock=clock, although_expired=True)
    require_not_removed(files, paths, identity)
    if not files.exists(paths.data_marker):
        raise NotFound(
            "recover.no_data", f"{paths.data} contains no data of this node", hint="mount its disk, or use another node"
        )
    claim = lock_data_dir(files, paths, cluster=identity.cluster_id, node=identity.node_id)
    try:
        stopped = read_offline_control(paths, files, identity.cluster_id)
        _require_member(stopped.topology, identity, paths)
        checked = _require_expired_certificate(identity, stopped, clock, clock_is_right=clock_is_right)
        if unattended:
            _require_confirmed_clock(stopped, clock, checked)
        authority = _load_authority(identity, stopped.topology, files, paths)
        return _issue_certificate(identity, authority, stopped.topology, files, paths, clock, checked, clock_is_right)
    finally:
        claim.release()


async def recover_if_expired(settings: Settings, *, clock: Clock, files: Files) -> None:
    """Lets a starting daemon recover its own identity. Raises Unauthenticated if that needs an operator."""
    try:
        identities.load(paths_of(settings).identity, clock=clock)
    except Unauthenticated as expired:
        try:
            recovered = await _recover_unattended(settings, clock, files)
        except DwError as error:
            if error.code == "recover.still_valid":  # the time service has set the clock back
                return
            message = f"{expired.message}; it was not renewed: {error.message}"
            hint = error.hint if error.code == "recover.clock_unconfirmed" else expired.hint
            raise Unauthenticated(expired.code, message, hint=hint) from error
        _log.info("renewed an expired certificate", checked=recovered.checked)


async def _recover_unattended(settings: Settings, clock: Clock, files: Files) -> RecoveredIdentity:
    try:
        return recover_identity(settings, clock=clock, files=files, unattended=True)
    except SafetyRefused as error:
        if error.code != "recover.clock_unconfirmed":
            raise
        _log.warning("waiting for the clock to be synchronized", reason=error.message, hint=error.hint)
    for _ in range(SYNCHRONIZE_SECONDS):
        if is_clock_synchronized():
            break
        await asyncio.sleep(1)
    return recover_identity(settings, clock=clock, files=files, unattended=True)


def _require_confirmed_clock(stopped: StoppedControl, clock: Clock, checked: tuple[str, ...]) -> None:
    """Raises SafetyRefused if nothing tells a long downtime from a clock that is ahead."""
    downtime = timedelta(milliseconds=clock.unix_ms() - stamp_ms(stopped.stamp))
    if stopped.voters <= 1 and downtime > UNCHECKED_MAX and not is_clock_synchronized():
        raise SafetyRefused(
            "recover.clock_unconfirmed",
            "the clock is not synchronized, and a wrong one would delete data early: " + "; ".join(checked),
            hint="enable NTP, or check the date and run `dwd recover-identity --clock-is-right --config FILE` "
            "with this node's dwd.toml; then start dwd again",
        )


def read_offline_control(paths: Paths, files: Files, cluster: ClusterId) -> StoppedControl:
    """Reads the local control group replica while the daemon is stopped.

    Raises NotFound (no replica), Corrupt (damaged or quarantined), VersionRefused or StorageFailed.
    """
    generations = Generations(paths.groups / f"group-{hex_id(CONTROL_GROUP)}", files)
    live = generations.live()
    if live is None:
        raise NotFound("recover.no_control", f"{paths.groups} contains no replica of the control group", hint=NO_COPY)
    reason = generations.read_quarantine_reason()
    if reason is not None:
        raise Corrupt(
            "recover.quarantined", f"the local replica of the control group cannot be trusted: {reason}", hint=NO_COPY
        )
    with translate_db_errors("reading the control group"):
        connection = database.connect_reader(live, vfs="")
        try:
            database.validate_database(connection, cluster=cluster, group=CONTROL_GROUP, versions=KNOWN)
            connection.execute("BEGIN")
            topology = read.topology(SqliteTx(connection))
            position = database.read_position(connection)
            connection.execute("COMMIT")
        finally:
            connection.close()
    return StoppedControl(topology=topology, stamp=position.stamp, voters=len(position.configuration.voters()))


def _require_member(topology: Topology, identity: Identity, paths: Paths) -> None:
    if topology.cluster is None or not topology.nodes:
        raise NotFound(
            "recover.no_cluster",
            "the local replica of the control group has no cluster state yet",
            hint="use another node",
        )
    if topology.node(identity.node_id) is None:
        raise removed_self_error(identity.node_id, paths)


def _require_expired_certificate(
    identity: Identity, stopped: StoppedControl, clock: Clock, *, clock_is_right: bool
) -> tuple[str, ...]:
    """Checks that the certificate has really expired, and describes the times that were compared.

    Raises Conflict if it is still valid, and SafetyRefused if the clock looks wrong.
    """
    certificate = load_certificate(identity.credential.certificate)
    now = datetime.fromtimestamp(clock.unix_ms() / 1000, UTC)
    begins, ends = certificate.not_valid_before_utc, certificate.not_valid_after_utc
    last = datetime.fromtimestamp(stamp_ms(stopped.stamp) / 1000, UTC)
    checked = (
        f"the clock shows {_format_time(now)}",
        f"this node's certificate was valid from {_format_time(begins)} to {_format_time(ends)}",
        f"its replica of the control group was last changed at {_format_time(last)}",
    )
    if not EARLIEST <= now < LATEST or now < last - BEHIND or now < begins:
        raise _wrong_clock_error("is not set, or is behind this node's last recorded time", checked)
    if now < ends:
        raise Conflict(
            "recover.still_valid",
            f"this node's certificate is valid until {_format_time(ends)}: nothing to recover",
            hint="start the daemon; it renews the certificate automatically",
        )
    if now > max(last, ends) + SILENT_MAX and not clock_is_right:
        raise _wrong_clock_error(f"is more than {SILENT_MAX.days} days after this node's last recorded time", checked)
    return checked


def _wrong_clock_error(what: str, checked: tuple[str, ...]) -> SafetyRefused:
    return SafetyRefused(
        "recover.clock",
        f"this machine's clock {what}: " + "; ".join(checked),
        hint="correct the clock and enable NTP; if the machine really was off for that long, pass --clock-is-right",
    )


def _load_authority(identity: Identity, topology: Topology, files: Files, paths: Paths) -> Authority:
    """Decrypts the CA key with the keyring in identity_dir, or else with this node's keyring in the control group."""
    cluster, row = topology.cluster, topology.node(identity.node_id)
    if cluster is None or row is None:
        raise NotFound("recover.no_cluster", "the local replica of the control group has no cluster state yet")
    boxes = ([files.read(paths.keyring)] if files.exists(paths.keyring) else []) + [row.sealed_keyring]
    last_error: DwError | None = None
    for box in boxes:
        try:
            return decrypt_authority(
                decrypt_keyring(identity.sealing, box),
                cluster.cluster,
                certificate=cluster.authority_certificate,
                sealed_key=cluster.sealed_authority_key,
            )
        except DwError as error:
            last_error = error
    reason = last_error.message if last_error is not None else ""
    raise Corrupt("recover.no_authority", f"cannot decrypt the CA key on this node: {reason}", hint=NO_COPY)


def _issue_certificate(
    identity: Identity,
    authority: Authority,
    topology: Topology,
    files: Files,
    paths: Paths,
    clock: Clock,
    checked: tuple[str, ...],
    clock_is_right: bool,
) -> RecoveredIdentity:
    before, row = load_certificate(identity.credential.certificate), topology.node(identity.node_id)
    host = row.addresses.grpc.rpartition(":")[0].strip("[]") if row is not None else ""
    csr = generate_key_and_csr()
    signed = authority.sign_node(
        csr.request,
        identity.node_id,
        clock=clock,
        names=(host,) if host else (),
        lasting=LASTS,
        since=before.not_valid_before_utc,
    )
    certificate = load_certificate(signed)
    recovery = Recovery(
        unix_ms=clock.unix_ms(),
        user=_get_user_name(),
        expired_unix_ms=int(before.not_valid_after_utc.timestamp() * 1000),
        until_unix_ms=int(certificate.not_valid_after_utc.timestamp() * 1000),
        authority=authority_name(authority.certificate),
        serial=f"{certificate.serial_number:x}",
        clock_trusted=clock_is_right,
    )
    record_recovery(files, paths, recovery)
    present = [certificate_pem(ca) for ca in parse_ca_bundle(identity.credential.authority)]
    trusting = identities.set_trusted_authorities(paths.identity, identity, (*topology.authorities(), *present))
    renewed = identities.renew(paths.identity, trusting, certificate=signed, key=csr.key, clock=clock)
    return RecoveredIdentity(identity=renewed, recovery=recovery, checked=checked)


def _get_user_name() -> str:
    """Returns the name of the user who ran the command, or who called sudo."""
    sudo_user = os.environ.get("SUDO_USER", "")
    try:
        return sudo_user or getpass.getuser()
    except KeyError, OSError:
        return f"user {os.getuid()}"


def _format_time(moment: datetime) -> str:
    return f"{moment:%Y-%m-%d %H:%M:%S} UTC"
