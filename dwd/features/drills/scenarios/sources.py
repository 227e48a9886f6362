"""Chooses the backup that a drill restores, and restores it into a temporary (scratch) cluster."""

import asyncio
import os
import secrets
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

from dwd.base.errors import DwError, InvalidArgument, NotFound
from dwd.base.frozen import frozen
from dwd.base.ids import Stamp, stamp_from_unix_ms, stamp_ms
from dwd.base.units import KIB, counted, format_bytes
from dwd.features.backup.capture.flush import flush_collected
from dwd.features.backup.catalogue.entries import policies, repos, runs
from dwd.features.backup.catalogue.lookup import advise_on_repo, offer_earlier_repo, open_named_repo, require_repo
from dwd.features.backup.context import DrContext
from dwd.features.backup.repository.core.values import Manifest
from dwd.features.backup.repository.identities import Identity
from dwd.features.backup.repository.reader import Reader
from dwd.features.backup.restore.core.sample import EXCESS, parse_sample
from dwd.features.backup.restore.core.spec import format_stamp_time, parse_at
from dwd.features.drills.core.report import Sample
from dwd.features.drills.core.spec import DrillSpec
from dwd.features.drills.drill_run import DrillRun
from dwd.features.drills.scratch.cluster import ScratchCluster
from dwd.net.http.egress_config import get_egress_config
from dwd.runtime import portable
from dwd.runtime.private_files import write_private

POINT_IN_TIME = "point-in-time"
VERSION_BYTES = 4 * KIB
"""The estimated disk space for the metadata of one object version."""
_BAD_REQUEST_CODES = frozenset({"repository.no_such_backup", "repository.not_covered", "restore.arguments"})


@frozen
class Source:
    """The state that a drill restores: a backup, plus the changes that were archived after it up to `stamp`."""

    manifest: Manifest
    stamp: Stamp


async def plan_restore_source(dr: DrContext, spec: DrillSpec) -> tuple[str, int]:
    """Returns the repository's name and the bytes of one restored copy or sample. Raises NotFound or InvalidArgument.

    A damaged or unreachable repository does not raise here. The drill should run, fail and report it.
    """
    names = [spec.repo] if spec.repo else [record.name async for record in repos(dr).each()]
    if len(names) != 1:
        hint = "specify one with --repo" if names else "add one with `dwctl backup repo add`"
        raise InvalidArgument(
            "drill.repository", f"the drill needs one repository, but the cluster has {len(names)}", hint=hint
        )
    repo = await require_repo(dr, names[0])
    if spec.scenario == POINT_IN_TIME and not spec.at and not repo.value.read_only:
        fitting = [record.value async for record in policies(dr).each() if spec.policy in {"", record.name}]
        if not any(policy.continuous and policy.repo == repo.name for policy in fitting):
            hint = "enable continuous backup with `dwctl backup policy set --continuous`"
            raise InvalidArgument(
                "drill.not_continuous", f"no matching policy archives continuously to {repo.name}", hint=hint
            )
    try:
        async with offer_earlier_repo(dr, repo.name):
            manifest = (await choose_restore_source(dr, repo.name, spec)).manifest
    except DwError as error:
        if error.code in _BAD_REQUEST_CODES:
            raise
        return repo.name, 0
    share = min(1.0, _find_share(spec, manifest) * (1 + EXCESS))
    return repo.name, int(share * (manifest.object_bytes + manifest.versions * VERSION_BYTES))


def _find_share(spec: DrillSpec, manifest: Manifest) -> float:
    """Returns the share of the backup that the drill restores. A sample as large as the backup is a full restore."""
    sample = parse_sample(spec.sample)
    return sample.share_of(manifest.object_bytes) if sample else 1.0


async def choose_restore_source(dr: DrContext, repo: str, spec: DrillSpec) -> Source:
    """Selects the state to restore, preferring a backup of the whole cluster.

    Raises DwError if the repository cannot be read, or lacks the newest backup that this cluster has on record.
    """
    reader = Reader(await open_named_repo(dr, repo))
    if (stamp := parse_at(spec.at)) is not None:
        try:
            view = await reader.view_at(stamp, policy=spec.policy)
        except NotFound as error:
            if error.code != "repository.not_covered":
                raise
            await flush_collected(dr, repo)  # the changes may wait for the archive interval
            view = await reader.view_at(stamp, policy=spec.policy)
        return Source(manifest=view.manifest, stamp=stamp)
    if spec.scenario == POINT_IN_TIME:
        manifest, reach = await reader.latest(policy=spec.policy)
        whole_ms = Stamp(stamp_from_unix_ms(stamp_ms(reach)) - 1)  # a time includes its whole millisecond
        return Source(manifest=manifest, stamp=max(manifest.cut, whole_ms))
    last_backups = {record.value.policy: record.value.backup async for record in runs(dr, repo).each()}
    manifests = await reader.manifests(spec.policy)
    for policy, number in last_backups.items():
        if spec.policy in {"", policy} and not any(
            backup.policy == policy and backup.number >= number for backup in manifests
        ):
            message = f"backup b{number}, the newest of policy {policy}, is missing or damaged"
            message = "; ".join(filter(None, (message, await advise_on_repo(dr, repo))))
            raise DwError("drill.backup_lost", message, hint=f"run `dwctl backup verify {repo}`")
    if not manifests:
        raise NotFound(
            "repository.no_such_backup", f"no matching backup found in {repo}", hint="run `dwctl backup run` first"
        )
    newest = max(manifests, key=lambda backup: (not backup.scope.bucket, backup.cut))
    return Source(manifest=newest, stamp=newest.cut)


async def restore_into(
    drill: DrillRun, scratch: ScratchCluster, *, nodes: int = 1, identity: Identity | None = None
) -> Source:
    """Restores a backup into the scratch cluster, and records the verification checks.

    Without `identity`, it uses the repository key stored in this cluster.
    """
    dr, name = drill.dr, drill.spec.repo
    async with offer_earlier_repo(dr, name):
        source, repo = await choose_restore_source(dr, name, drill.spec), await require_repo(dr, name)
    manifest, replays = source.manifest, source.stamp > source.manifest.cut
    scope = f"{manifest.scope.bucket}/{manifest.scope.prefix}" if manifest.scope.bucket else "all buckets"
    chosen = f"backup {manifest.id} of {scope}{' with the changes archived after it' if replays else ''}"
    if sampling := _choose_sample(drill, manifest):
        chosen = f"{drill.report.sample} from {chosen}"
    await drill.note(f"selected {chosen}: state as of {format_stamp_time(source.stamp)}", then="the restore")
    which = (
        (f"--at={format_stamp_time(source.stamp)}", f"--policy={manifest.policy}")
        if replays
        else (f"--backup={manifest.id}",)
    )
    location, variables = await _resolve_repository_access(dr, repo.value.location, scratch.root.parent)
    with os.fdopen(
        portable.create_memory_file("identity"), "wb", buffering=0
    ) as memory:  # the identity touches no disk
        memory.write((identity or Identity(secret=repos(dr).decrypt_secret(repo))).text().encode())
        key = f"--identity=/proc/{os.getpid()}/fd/{memory.fileno()}"
        await scratch.up(
            f"--nodes={nodes}", f"--from-backup={location}", key, "--drill", *which, *sampling, variables=variables
        )
    record = scratch.document["restore"]
    if sample := drill.report.sample:
        _check_sample(drill, sample, manifest, record)
    else:
        _check_whole(drill, manifest, record["proof"], replays=replays)
    await drill.note("; ".join(("a new scratch cluster was restored and read back", *record["notes"])))
    return source


def _choose_sample(drill: DrillRun, manifest: Manifest) -> tuple[str, ...]:
    """Adds the drill's sample, if any, to its report. Returns the options that restore the sample."""
    if _find_share(drill.spec, manifest) >= 1:
        return ()
    sample = Sample(
        size=drill.spec.sample.strip(),
        seed=drill.spec.seed or secrets.token_hex(4),
        backup_versions=manifest.versions,
        backup_bytes=manifest.object_bytes,
    )
    drill.report = replace(drill.report, sample=sample)
    return f"--sample={sample.size}", f"--seed={sample.seed}"


def _check_sample(drill: DrillRun, sample: Sample, manifest: Manifest, record: Mapping[str, Any]) -> None:
    proof, seconds = record["proof"], max(0, record["ended_unix_ms"] - record["settled_unix_ms"]) / 1000
    sample = replace(sample, versions=proof["proven"], object_bytes=proof["proven_bytes"], seconds=seconds)
    drill.report = replace(drill.report, sample=sample)
    drill.check(
        "every version of the sample, read back from the devices, matches its checksum in the backup",
        bool(proof["proven"]) and not (proof["spared"] or proof["kept"]),
        str(sample) if proof["proven"] else "no version fits into the sample: pass a larger --sample",
    )
    if not proof["left_out"]:
        matches = proof["restored_root"] == proof["saved_root"]
        drill.check("the restored content root matches the sample's", matches, proof["restored_root"])
    drill.check(
        "the backup has the data of all its versions",
        not manifest.unsaved,
        f"versions that were unreadable at backup time: {manifest.unsaved:,}",
    )


def _check_whole(drill: DrillRun, manifest: Manifest, proof: Mapping[str, Any], *, replays: bool) -> None:
    left_out = (
        f"; {counted(proof['left_out'], 'conflict record is', 'conflict records are', commas=True)} not restored"
        if proof["left_out"]
        else ""
    )
    drill.check(
        "every version read back from the devices matches its checksum in the backup",
        not (proof["spared"] or proof["kept"])
        and (replays or proof["proven"] + proof["left_out"] == manifest.versions),
        f"{counted(proof['proven'], 'version', commas=True)}, {format_bytes(proof['proven_bytes'])}{left_out}",
    )
    if not left_out:
        whose, root = ("archive's", proof["saved_root"]) if replays else ("manifest's", manifest.content_root)
        drill.check(
            f"the restored content root matches the {whose}", proof["restored_root"] == root, proof["restored_root"]
        )


async def _resolve_repository_access(dr: DrContext, location: str, folder: Path) -> tuple[str, dict[str, str]]:
    """Returns the location and the environment variables that a standalone process needs to open the repository."""
    if location.startswith("/"):
        return location, {}
    remote, _, path = location.partition(":")
    row = dr.remotes.require_remote_row(remote)
    keys, bundle = await dr.remotes.credentials(row).keys(), folder / "authority.pem"
    await asyncio.to_thread(write_private, bundle, row.authority + b"\n" + get_egress_config().authority)
    return f"s3://{path}", {
        "AWS_ACCESS_KEY_ID": keys.access_key,
        "AWS_SECRET_ACCESS_KEY": keys.secret_key,
        "AWS_SESSION_TOKEN": keys.session_token,
        "AWS_ENDPOINT_URL": row.endpoint,
        "AWS_ENDPOINT_URL_S3": row.endpoint,
        "AWS_REGION": row.region,
        "AWS_CA_BUNDLE": str(bundle) if row.authority else "",
    }
