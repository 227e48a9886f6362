"""Rehearses the recovery from a locked repository that somebody damaged with the cluster's and the target's keys."""

import asyncio
import re
from collections.abc import Mapping
from contextlib import suppress

from dwd.base.errors import Corrupt, DwError
from dwd.base.units import KIB
from dwd.features.backup.repository.chain import replace_with_stub
from dwd.features.backup.repository.core.values import numbered_path
from dwd.features.backup.repository.identities import Identity, new_identity
from dwd.features.backup.repository.repository import Repository, open_repository
from dwd.features.backup.repository.targets.as_of import AS_OF
from dwd.features.backup.repository.targets.s3 import S3Target
from dwd.features.drills.core.spec import DrillSpec
from dwd.features.drills.drill_run import UNTOUCHED, DrillPlan, DrillRun
from dwd.features.drills.scenarios.probes import BUCKET, Probes
from dwd.features.drills.scratch.cluster import ScratchCluster
from dwd.features.drills.scratch.directory import DAEMON_BYTES
from dwd.objects.s3client.bucket import HttpBucket
from dwd.objects.s3client.core.requests import Request
from dwd.objects.s3client.old_versions import delete_all_versions
from dwd.runtime.private_files import write_private

OBJECTS = 12
VAULT, PREFIX = "dwd-drill-vault", "repo"
TICK_SECONDS = 1.0
"""The resolution of the times in an S3 listing."""


class BackupAttack:
    """The scenario that damages a locked repository on a scratch node, and restores a second node from it."""

    async def outline(self, spec: DrillSpec) -> DrillPlan:
        """Returns the drill's plan, which leaves the real cluster and its repositories untouched."""
        del spec
        does = "the files of a locked scratch repository are deleted, overwritten and forged; a new node restores it"
        return DrillPlan(scope=(does, f"no real repository is used, and {UNTOUCHED}"), scratch_bytes=3 * DAEMON_BYTES)

    async def play(self, drill: DrillRun, scratch: ScratchCluster) -> None:
        """Takes a backup, damages it, and restores from the location that the first attempt's error offers."""
        await drill.job.report(blocker="a scratch cluster")
        await scratch.up("--nodes", "1")
        await scratch.dwctl("bucket", "create", BUCKET)
        probes, identity, vault = Probes(drill, 64 * KIB), new_identity(), scratch.bucket(VAULT)
        await probes.write(scratch.bucket(BUCKET), OBJECTS)
        variables = await _back_up(scratch, vault, identity)
        await drill.note(f"{OBJECTS} objects were backed up to a repository with object lock")
        await asyncio.sleep(TICK_SECONDS)
        await forge_files(await open_repository(S3Target(vault, PREFIX), identity, scratch=scratch.root))
        await drill.note("with the repository's key, the backup was pruned, and the owner and recipient were replaced")
        await destroy_files(vault, PREFIX)
        await drill.note("all unlocked versions were deleted, and all files were overwritten", then="the restore")
        drill.start_rto_clock()
        await asyncio.to_thread(write_private, key := scratch.root / "vault.key", identity.text().encode())
        options, refusal = ("--nodes=1", f"--identity={key}", "--drill"), "the restore succeeded"
        try:
            await scratch.beside("first").up(*options, f"--from-backup=s3://{VAULT}/{PREFIX}", variables=variables)
        except DwError as error:
            refusal = error.message
        offer = re.search(rf"s3://\S+{AS_OF}\S+Z", refusal)
        drill.check("the present state is refused, and a time is offered", bool(offer), offer[0] if offer else refusal)
        if offer:
            restored = scratch.beside("restored")
            await restored.up(*options, f"--from-backup={offer[0]}", variables=variables)
            lost = await probes.verify_objects(restored.bucket(BUCKET), "a new node serves every object")
            probes.record_rpo(lost, newest=OBJECTS - 1)
            drill.record_rto("from the end of the attack until a new node served every object")
            await drill.note("a new node was restored from the locked versions")


async def forge_files(repository: Repository) -> None:
    """Does what the repository's key allows: prunes b1, condemns its packs, and replaces the owner and recipients."""
    await replace_with_stub(repository, 1)
    await repository.store(numbered_path("ended", 1), b"")
    async for file in repository.target.files("packs/"):
        await repository.mark_unusable(file.path)
    await repository.take_over("intruder")
    recipients = repository.config.recipients
    await repository.add_recipient(new_identity().recipient)
    for entry in recipients:
        await repository.remove_recipient(entry.recipient)


async def destroy_files(bucket: HttpBucket, prefix: str) -> None:
    """Does what the target's key allows: deletes every unlocked version, hides and overwrites the rest, and adds junk.

    The forged files are written again afterward. It is meant for a repository of a few files.
    """
    target, forged = S3Target(bucket, prefix), dict[str, bytes]()
    paths = sorted({version.key async for version in target.iter_versions("")})
    for path in paths:
        if path.startswith(("config/", "stubs/", "ended/", "condemned/")):
            with suppress(Corrupt):
                forged[path] = await target.get(path)
    await delete_all_versions(bucket, [f"{prefix}/{path}" for path in paths])
    for path in (*paths, *(numbered_path(folder, 99) for folder in ("config", "manifests", "stubs"))):
        await target.overwrite(path, forged.get(path, b"junk"))


async def _back_up(scratch: ScratchCluster, vault: HttpBucket, identity: Identity) -> Mapping[str, str]:
    """Backs the test objects up to a locked bucket of the same node. Returns the variables that give access to it."""
    s3, secret = scratch.document["s3"], scratch.root / "vault.secret"
    endpoint = s3["endpoints"][0]
    await vault.executor.send_command(Request(method="PUT", headers={"x-amz-bucket-object-lock-enabled": "true"}))
    await asyncio.to_thread(write_private, secret, s3["secret_key"].encode())
    keys = (f"--access-key={s3['access_key']}", f"--secret-file={secret}")
    await scratch.dwctl("remote", "add", "target", f"--endpoint={endpoint}", f"--region={s3['region']}", *keys)
    options = (f"--recipient={identity.recipient}", "--lock-days=1")
    await scratch.dwctl("backup", "repo", "add", "vault", f"target:{VAULT}/{PREFIX}", *options)
    await scratch.dwctl("backup", "policy", "set", "drill", "--repo=vault", f"--bucket={BUCKET}")
    await scratch.dwctl("backup", "run", "drill")
    return {
        "AWS_ACCESS_KEY_ID": s3["access_key"],
        "AWS_SECRET_ACCESS_KEY": s3["secret_key"],
        "AWS_SESSION_TOKEN": "",
        "AWS_ENDPOINT_URL_S3": endpoint,
        "AWS_REGION": s3["region"],
        "AWS_CA_BUNDLE": "",
    }
