"""After every change to the control state, each prepared answer equals the one that is computed from scratch."""

import json
import random  # noqa: TID251 - seeded, in a test
from contextlib import suppress
from copy import copy
from dataclasses import replace
from itertools import product
from types import SimpleNamespace

import pytest

from dwd.api.config import S3
from dwd.base.errors import DwError
from dwd.base.formats.classification import CLASSIFICATION, Classification, DataClass, Label, encode_classification
from dwd.base.ids import GroupId, NodeId, RegionId, hex_id
from dwd.base.json_form import to_json
from dwd.base.notifications import KIND as NOTIFICATIONS
from dwd.base.regions import FederationConfig, Region, RegionState
from dwd.blocks.placement.goals import policy_of
from dwd.features.audit.recording.quota import Limit
from dwd.features.audit.retention.guard import install_archive_guard
from dwd.features.audit.wiring import install_audit_hook
from dwd.features.compliance.classification.write_screen import WriteScreen
from dwd.features.compliance.startup import COMPLIANCE, install_checks
from dwd.meta.core.control import commands
from dwd.meta.core.control.job_rows import JobState
from dwd.meta.core.control.records.commands import SetRecord
from dwd.meta.core.control.replication.commands import LearnCharter
from dwd.meta.core.control.replication.federation_config import encode_charter
from dwd.meta.core.control.rows import Standing
from dwd.meta.core.versions import NEWEST
from dwd.meta.disk.shortages import KIND as SHORTAGE
from dwd.meta.disk.shortages import DiskShortage, DiskShortages
from dwd.meta.trash.marking import TrashMarker
from dwd.meta.view import ControlView
from dwd.net.keys.access_keys import encrypt_secret, new_access_key
from dwd.net.middleware.request import Effect, Interface, Request
from dwd.objects.access.actions import Action
from dwd.objects.access.stored_format import POLICY
from dwd.objects.access_rules import Rules
from dwd.objects.authorisation import load_bucket_access
from dwd.objects.context import policy_for
from dwd.objects.core.lifecycle_rules import LIFECYCLE
from dwd.objects.credentials import ControlCredentials
from dwd.objects.prepared_hooks import skip_idle_hooks
from dwd.objects.quotas import Quotas
from dwd.objects.values import ObjectHeaders
from tests.support.fakes.features import FakeContext
from tests.support.fakes.meta_nodes import soon
from tests.support.features.classification import start_restore
from tests.unit.features.compliance.enforcement.conftest import clinic  # noqa: F401

STEPS = 400
ARCHIVE = "dwd-audit-one"
BUCKETS = ("phi", "lobby", ARCHIVE)
USERS = ("clinic", "bob", ARCHIVE)
SETTINGS = {
    "audit.objects": ("writes", "all", "strict"),
    "compliance.hipaa": ("on",),
    "compliance.pci": ("on",),
    "compliance.soc2": ("on",),
    "objects.minio_compatible": ("on", "off"),
    "survival.goal": ("device", "node"),
    "trash.period": ("off", "1d"),
}


def build_policy(bucket, effect):
    statement = {"Effect": effect, "Principal": {"AWS": ["bob", "clinic"]}, "Action": "s3:GetObject"}
    return json.dumps({"Statement": [statement | {"Resource": f"arn:aws:s3:::{bucket}/*"}]}).encode()


def install_compliance(node):
    """Installs the checks as a daemon does, in front of the node's enforcer."""
    loaded = SimpleNamespace(enforcer=SimpleNamespace(check=node.middleware.checks.pop(0)))
    components = {S3: S3(), COMPLIANCE: loaded}
    install_checks(FakeContext(components=components, meta=node.meta, clock=node.clock, middleware=node.middleware))


class Changes:
    """Each public method makes one random change to the control state."""

    def __init__(self, node, rng):
        self._node, self._rng, self._revision = node, rng, 0
        self.keys = {user: new_access_key() for user in USERS}

    async def _send(self, command):
        return await self._node.meta.control(command, deadline=soon())

    async def bucket(self):
        name = self._rng.choice(BUCKETS)
        if self._node.meta.view.bucket(name) and self._rng.random() < 0.5:
            await self._node.meta.delete_bucket(name, deadline=soon())
        else:
            owner = ARCHIVE if name == ARCHIVE else self._rng.choice(USERS)
            await self._send(commands.CreateBucket(name=name, owner=owner, profile="auto"))

    async def document(self):
        bucket = self._rng.choice(BUCKETS)
        labels = (Label(data_class=self._rng.choice(list(DataClass))),)
        kind, document = self._rng.choice(
            [
                (POLICY, build_policy(bucket, self._rng.choice(("Allow", "Deny")))),
                (CLASSIFICATION, encode_classification(Classification(labels=labels))),
                (LIFECYCLE, b"{}"),
                (NOTIFICATIONS, b"{}"),
            ]
        )
        document = self._rng.choice((document, document, b""))
        await self._send(commands.SetBucketDocument(bucket=bucket, kind=kind, document=document))

    async def setting(self):
        stored = [row.name for row in self._node.meta.view.topology().settings if row.name.startswith(tuple(SETTINGS))]
        if stored and self._rng.random() < 0.5:
            await self._send(commands.SetSetting(name=self._rng.choice(stored), value=""))
            return
        name = self._rng.choice(list(SETTINGS))
        key = name + self._rng.choice(("", *(f"@bucket/{bucket}" for bucket in BUCKETS)))
        await self._send(commands.SetSetting(name=key, value=self._rng.choice(SETTINGS[name])))

    async def credential(self):
        user, standing = self._rng.choice(USERS), self._rng.choice(list(Standing))
        key = self.keys[user]
        sealed = encrypt_secret(self._node.dr.ring, key)
        create = commands.CreateAccessKey(access_key=key.id, user=user, sealed_secret=sealed)
        others = (
            commands.SetAccessKeyState(access_key=key.id, standing=standing),
            commands.SetUserState(name=user, standing=standing),
            commands.DeleteAccessKey(access_key=key.id),
        )
        await self._send(self._rng.choice((create, create, *others)))

    async def quota(self):
        holder, names = self._rng.choice(((commands.Holder.BUCKET, BUCKETS), (commands.Holder.USER, USERS)))
        quota, everywhere = commands.Quota(objects=self._rng.choice((0, 0, 5))), self._rng.random() < 0.5
        await self._send(
            commands.SetQuota(holder=holder, name=self._rng.choice(names), quota=quota, all_regions=everywhere)
        )

    async def federation(self):
        self._revision += 1
        own = Region(number=RegionId(1), name="eu", state=self._rng.choice((RegionState.ACTIVE, RegionState.FENCED)))
        charter = encode_charter(FederationConfig(identity="f", revision=self._revision, regions=(own,)))
        await self._send(
            LearnCharter(federation="f", own=own.number, witness=False, revision=self._revision, charter=charter)
        )

    async def restore(self):
        if not (jobs := self._node.meta.view.live_jobs()):
            await start_restore(self._node)
            return
        await self._send(commands.LeaseJob(job=jobs[0].job, node=NodeId(1), lease_ms=60_000))
        epoch = self._node.meta.view.job(jobs[0].job).epoch
        await self._send(commands.FinishJob(job=jobs[0].job, epoch=epoch, state=JobState.DONE))

    async def shortage(self):
        body = to_json(DiskShortage(is_full=True, full_shards=self._rng.choice(((), (1,)))))
        await self._send(SetRecord(path=f"{SHORTAGE}/{hex_id(1)}", body=body))


class Answers:
    """Asks everything that is prepared. A new instance on a new view has nothing cached."""

    def __init__(self, node, view, middleware):
        meta = copy(node.meta)
        meta.view = view
        self._view, self._middleware = view, middleware
        self._objects = replace(node.dr.objects, meta=meta, rules=Rules(meta), quotas=Quotas(meta, node.clock))
        self._credentials = ControlCredentials(view, meta.freshness, node.dr.ring)
        self._shortages = DiskShortages(view)
        self._trash = TrashMarker(view, self._shortages)
        self._screen = WriteScreen(meta=meta, threads=None, tasks=None, clock=node.clock, rng=None)

    async def collect(self, keys):
        view, callers = self._view, []
        answers = {"topology": view.topology(), "federation": view.federation(), "jobs": view.live_jobs()}
        answers["shortages"] = self._shortages.by_node()
        for user, key in keys.items():
            credential = await self._credentials.find(key.id)
            answers["credential", user] = credential and credential.caller
            callers += [credential.caller] if credential else []
        for name in BUCKETS:
            answers["bucket", name] = view.bucket(name), view.documents(name), view.classification(name)
            answers["screen", name] = self._screen_write(name)
            for effect, is_v2 in product((Effect.READ, Effect.WRITE), (False, True)):
                answers["admit", name, effect, is_v2] = await self._admit(name, effect, is_v2)
            if row := view.bucket(name):
                answers |= await self._collect_for_bucket(row, callers)
        return answers

    async def _collect_for_bucket(self, row, callers):
        objects = self._objects
        assert policy_for(objects, row, "") == policy_of(row, self._view.topology())
        answers = {
            ("quota", row.name): objects.quotas.is_limited(row),
            ("minio", row.name): objects.rules.is_minio_compatible(row.name),
            ("trash", row.name): self._trash.choose_mark(GroupId(1), row),
        }
        for caller in callers:
            access = await load_bucket_access(objects, caller, row.name, deadline=soon())
            answers["access", row.name, caller.user] = access.decide(Action.GET_OBJECT, "k")
        return answers

    def _screen_write(self, bucket):
        try:
            return self._screen.admit(bucket, "k", ObjectHeaders())
        except DwError as error:
            return error.code

    async def _admit(self, bucket, effect, is_v2):
        request = Request(door=Interface.S3, who="user/bob", role="user", bucket=bucket, key="k", effect=effect)
        request.signature_v2, request.tls_version = is_v2, "1.3"
        try:
            await self._middleware.admit(request)
        except DwError as error:
            return error.code
        return request.audit


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
async def test_prepared_answers_equal_full_ones_after_every_change(clinic, seed):  # noqa: F811
    rng, view, middleware = random.Random(seed), clinic.meta.view, clinic.middleware
    changes = Changes(clinic, rng)
    kinds = [changes.bucket, changes.document, changes.setting, changes.credential, changes.quota] * 4
    kinds += [changes.federation, changes.restore, changes.shortage]
    for user in USERS[1:]:
        await clinic.meta.control(commands.CreateUser(name=user), deadline=soon())
    (row,) = view.topology().nodes
    update = commands.UpdateNode(node=row.node, addresses=row.addresses, domain=row.domain, version_newest=NEWEST)
    await clinic.meta.control(update, deadline=soon())  # only a recent release reports shortages
    unwatched = SimpleNamespace(readers=clinic.meta._databases.readers, on_changed=lambda _: None)
    with install_audit_hook(middleware, clinic.trail, view, clinic.clock, lambda: Limit.NONE):
        install_archive_guard(middleware, view)
        install_compliance(clinic)
        every_hook = copy(middleware)
        skip_idle_hooks(middleware, view)
        assert len(middleware.idle_hooks["lobby"]) == len(middleware.checks + middleware.demands)
        prepared, before, changed = Answers(clinic, view, middleware), {}, set()
        for step in range(STEPS):
            change = rng.choice(kinds)
            with suppress(DwError):  # for example, the bucket does not exist
                await change()
            answers = await prepared.collect(changes.keys)
            full = await Answers(clinic, ControlView(unwatched), every_hook).collect(changes.keys)
            assert answers == full, f"step {step} changed a {change.__name__}"
            changed |= {name if isinstance(name, str) else name[0] for name in before if before[name] != full.get(name)}
            before = answers
    assert changed == {name if isinstance(name, str) else name[0] for name in before} | {"access"}
