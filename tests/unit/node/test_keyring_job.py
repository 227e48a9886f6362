"""The cluster's keys are rotated once, whatever happens to the node that does it, and every key opens afterwards."""

from collections.abc import Sequence
from typing import Any
from weakref import WeakKeyDictionary

import pytest

from dwd.base.errors import Busy, Conflict, Corrupt, VersionRefused
from dwd.base.ids import CONTROL_GROUP, ClusterId, NodeId
from dwd.meta.core.control import keyring_version, keys, read
from dwd.meta.core.control.commands import (
    CreateAccessKey,
    CreateBucket,
    CreateNamedKey,
    CreateUser,
    InitialiseCluster,
    RetireKeys,
    SetRemote,
)
from dwd.meta.core.control.job_rows import JobRow
from dwd.meta.core.control.presplit import initial_shards
from dwd.meta.core.control.queries import ListBoxes
from dwd.meta.core.control.records import table as records
from dwd.meta.core.control.records.commands import SetRecord
from dwd.meta.core.control.rows import BoxKind, KeySource
from dwd.meta.core.migrations.commands import SetVersion
from dwd.meta.core.versions import OLDEST
from dwd.meta.jobs.kinds import JobKind
from dwd.net.keys.access_keys import PURPOSE, AccessKey, decrypt_secret, encrypt_secret
from dwd.net.keys.boxes import box_version
from dwd.net.keys.data_keys import BUCKET_PURPOSE, NAMED_PURPOSE, OpenedKeys, WrappingKey, new_named_key
from dwd.net.keys.keyring import Keyring, decrypt_keyring, encrypt_keyring
from dwd.net.keys.node_encryption import NodeKeyPair, key_pair_of
from dwd.net.keys.remote_keys import encrypt_remote_keys
from dwd.net.pki import authority
from dwd.net.pki.authority import create_authority, decrypt_authority, encrypt_authority_key
from dwd.net.pki.rewrap import RECORD_PURPOSE
from dwd.node.identity.keyring_job import RotateKind
from dwd.runtime.clock import SystemClock
from tests.support.fakes.job_cluster import JobCluster, JobNode
from tests.support.jobs.harness import Scenario, survive

FIRST = {1: bytes(range(32))}
CLUSTER = ClusterId("ab" * 16)
ADMIN = NodeId(0)
BUCKETS, SECRET = 3, "s" * 40
AUTHORITY = create_authority(CLUSTER, clock=SystemClock())
WRAPPED = b"a data key of thirty-two bytes.."
_rings: WeakKeyDictionary[JobCluster, dict[NodeId, Keyring]] = WeakKeyDictionary()


class Asked:
    def __init__(self, cluster: JobCluster) -> None:
        self._cluster = cluster

    async def read(self, query: Any, *, deadline: float) -> Any:
        return read.run_query(self._cluster.machines[CONTROL_GROUP].tx, query)


def pair(node: NodeId) -> NodeKeyPair:
    return key_pair_of(bytes([int(node)]) * 32)


def ring_of(node: JobNode) -> Keyring:
    """As KeyringKeeper keeps it, from what control has for the node."""
    rings = _rings.setdefault(node.cluster, {})
    if node.id not in rings:
        ring = rings[node.id] = Keyring(FIRST, active=1)

        def refresh() -> None:
            row = node.topology().node(node.id)
            assert row is not None
            found = decrypt_keyring(pair(node.id), row.sealed_keyring)
            if found.active_version >= ring.active_version:
                ring.replace_keys(found)

        ring.set_refresh_callback(refresh)
    return rings[node.id]


def kinds(node: JobNode) -> Sequence[JobKind]:
    return (RotateKind(node=node.id, meta=Asked(node.cluster), ring=ring_of(node), clock=node.clock),)


def prepare(cluster: JobCluster) -> None:
    ring, tx = Keyring(FIRST, active=1), cluster.machines[CONTROL_GROUP].tx
    for node in cluster.nodes:
        public = pair(node).public
        tx.run(
            "UPDATE nodes SET sealing_key = ?, sealed_keyring = ? WHERE node = ?",
            (public, encrypt_keyring(ring, public), node),
        )
    buckets = OpenedKeys(ring, purpose=BUCKET_PURPOSE)
    for command in (
        *(SetVersion(version=version) for version in range(OLDEST + 1, records.VERSION + 1)),
        InitialiseCluster(
            cluster=CLUSTER,
            name="c",
            authority_certificate=AUTHORITY.certificate,
            sealed_authority_key=encrypt_authority_key(ring, AUTHORITY),
            keyring_version=1,
            shards=initial_shards(1),
        ),
        CreateUser(name="u"),
        CreateAccessKey(access_key="A", user="u", sealed_secret=encrypt_secret(ring, AccessKey(id="A", secret=SECRET))),
        SetRecord(path="r", body=b"{}", sealed=ring.for_purpose(RECORD_PURPOSE).seal(WRAPPED, context=b"r")),
        SetRemote(
            name="aws",
            endpoint="",
            region="us-east-1",
            virtual_host=False,
            authority=b"",
            source=KeySource.STORED,
            profile="",
            access_key="A",
            sealed_keys=encrypt_remote_keys(ring, "aws", secret_key=SECRET, session_token=""),
            changed_by="test",
        ),
        CreateNamedKey(name="payroll", sealed_key=new_named_key(ring, "payroll")),
        *(
            CreateBucket(name=f"b{n}", owner="u", profile="", sealed_key=buckets.encrypt_key(f"b{n}", bytes([n]) * 32))
            for n in range(BUCKETS)
        ),
    ):
        cluster.apply(ADMIN, CONTROL_GROUP, command, None)


def check(cluster: JobCluster, _row: JobRow) -> None:
    tx = cluster.machines[CONTROL_GROUP].tx
    present = keyring_version.read_keyring_version(tx)
    assert present == 2
    topology = read.topology(tx)
    for node in cluster.nodes:
        row = topology.node(node)
        assert row is not None
        ring = decrypt_keyring(pair(node), row.sealed_keyring)
        assert ring.versions == (2,)
        assert topology.cluster is not None
        opened = decrypt_authority(
            ring, CLUSTER, certificate=AUTHORITY.certificate, sealed_key=topology.cluster.sealed_authority_key
        )
        assert opened.key == AUTHORITY.key
        secret = read.access_key(tx, "A").key
        assert secret is not None
        assert decrypt_secret(ring.for_purpose(PURPOSE), "A", secret.sealed_secret) == SECRET
        buckets = OpenedKeys(ring, purpose=BUCKET_PURPOSE)
        for number in range(BUCKETS):
            bucket = read.bucket(tx, f"b{number}")
            assert bucket is not None
            box = WrappingKey(bytes([number]) * 32).wrap(WRAPPED, b"owner")
            assert buckets.open(bucket.name, bucket.sealed_key).unwrap(box, b"owner") == WRAPPED
        OpenedKeys(ring, purpose=NAMED_PURPOSE).open("payroll", keys.named_keys(tx)[0].sealed_key)
        (secret,) = keys.list_secrets(tx, ListBoxes(kind=BoxKind.RECORD)).boxes
        assert ring.for_purpose(RECORD_PURPOSE).open(secret.box, context=b"r") == WRAPPED
    for kind in BoxKind:
        assert {box_version(one.box) for one in keys.list_secrets(tx, ListBoxes(kind=kind)).boxes} == {2}


@pytest.mark.slow
@pytest.mark.sampled
def test_keys_are_rotated_once_when_the_runner_dies_or_sleeps_at_any_moment() -> None:
    assert survive(Scenario(kinds=kinds, kind="keyring.rotate", prepare=prepare, check=check)) > 30


def rotated(cluster: JobCluster) -> Keyring:
    ring = Keyring(FIRST, active=1).with_new_key()
    from dwd.meta.core.control.commands import RotateKeyring  # noqa: PLC0415
    from dwd.meta.core.control.rows import SealedRing  # noqa: PLC0415

    rings = tuple(SealedRing(node=node, box=encrypt_keyring(ring, pair(node).public)) for node in cluster.nodes)
    cluster.apply(ADMIN, CONTROL_GROUP, RotateKeyring(version=2, rings=rings), None)
    return ring


def run(scenario: Any) -> None:
    from tests.support.fakes.virtual_time import run_mortally  # noqa: PLC0415

    async def go() -> None:
        cluster = JobCluster(kinds)
        prepare(cluster)
        await scenario(cluster)

    run_mortally(go())


def test_old_boxes_are_refused_and_old_keys_stay_when_something_names_them() -> None:
    async def scenario(cluster: JobCluster) -> None:
        new = rotated(cluster)
        with pytest.raises(Busy) as caught:
            cluster.apply(
                ADMIN,
                CONTROL_GROUP,
                CreateNamedKey(name="late", sealed_key=new_named_key(Keyring(FIRST, active=1), "late")),
                None,
            )
        assert caught.value.code == "meta.keyring_stale"
        cluster.apply(ADMIN, CONTROL_GROUP, CreateNamedKey(name="x", sealed_key=new_named_key(new, "x")), None)
        with pytest.raises(Conflict) as refused:
            cluster.apply(ADMIN, CONTROL_GROUP, RetireKeys(version=2, rings=()), None)
        assert refused.value.code == "meta.keyring_in_use"

    run(scenario)


def test_views_follow_and_old_boxes_open_until_the_old_key_is_retired() -> None:
    ring = Keyring(FIRST, active=1)
    view = ring.for_purpose("x")
    old = view.seal(b"plain", context=b"c")
    newer = ring.with_new_key()
    ring.replace_keys(newer)
    assert box_version(view.seal(b"y", context=b"c")) == 2
    assert view.open(old, context=b"c") == b"plain"
    fresh = Keyring(FIRST, active=1).for_purpose("x")
    with pytest.raises(VersionRefused):
        fresh.open(view.seal(b"z", context=b"c"), context=b"c")
    fresh.set_refresh_callback(lambda: fresh.replace_keys(newer))
    assert fresh.open(view.seal(b"z", context=b"c"), context=b"c") == b"z"
    alone = newer.without_old_keys().for_purpose("x")
    with pytest.raises(VersionRefused):
        alone.open(old, context=b"c")
    with pytest.raises(Corrupt):
        view.open(old, context=b"d")
    assert authority.PURPOSE not in {PURPOSE, BUCKET_PURPOSE, NAMED_PURPOSE}
