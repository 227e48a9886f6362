"""Reports a restore that ended with a loss, and keeps it in the cluster's status until that is made up for."""

import textwrap
from collections.abc import Iterator
from dataclasses import replace

from dwd.base.errors import Corrupt, DwError
from dwd.base.ids import Stamp, job_name, stamp_from_unix_ms
from dwd.base.units import counted
from dwd.features.backup.catalogue.lookup import advise_on_repo, read_written_stamps
from dwd.features.backup.context import DrContext
from dwd.features.backup.repository.salvage.reader import SalvageReader
from dwd.features.backup.repository.salvage.view import SalvageView
from dwd.features.backup.restore.core.spec import (
    RestoreSpec,
    VersionChoice,
    format_abandon_command,
    format_stamp_time,
    parse_spec,
)
from dwd.features.backup.restore.history import (
    Incomplete,
    Proof,
    Restoration,
    find_local_record,
    incomplete_restores,
    list_incomplete_restores,
    restorations,
)
from dwd.meta.core.fencing import Fence
from dwd.meta.records import zero_padded_name

PERIODS_MAX = 8
NEEDS_REVIEW = "users and settings need a review"
REMARKS_CHARACTERS_MAX = 1_200
"""How much of the notes an error repeats. A job's error is cut at 4 KiB, and its hint comes last."""


def has_loss(record: Restoration, proof: Proof) -> bool:
    """Returns whether something that the restore should have restored is missing, or may be."""
    return bool(proof.missing or proof.unsaved or proof.damage.has_lost_names or record.lost_changes or record.doubts)


async def describe_lost_changes(dr: DrContext, spec: RestoreSpec, reader: SalvageReader, view: SalvageView) -> str:
    """Says why any key may be missing, if the backup has a gap, or if the latest state is needed and lost."""
    if view.manifest.gap and spec.versions is not VersionChoice.NONE and not spec.damaged:
        return view.manifest.describe_gap()
    if not spec.restores_latest or spec.versions is VersionChoice.NONE:
        return ""
    if view.later_damage:
        return view.describe_later_damage()
    for last, written in (await read_written_stamps(dr, spec.repo, reader)).items():
        is_later = last.policy == view.manifest.policy and written > max(view.stamp, last.cut)
        if is_later and (await reader.find_end(last, written))[0] < written:
            return f"the newest files are missing, so the changes after {format_stamp_time(view.stamp)} are lost"
    return ""


async def update_status(dr: DrContext, fence: Fence, record: Restoration, proof: Proof, spec: RestoreSpec) -> None:
    """Records an incomplete restore, and removes those whose whole scope this restore has gone through again."""
    if spec.is_selective:  # it covers no scope, and the status reports the unreadable blocks that it leaves
        return
    earlier = [record.value async for record in incomplete_restores(dr).each()]
    periods = (
        *(period for entry in earlier for period in entry.without_settings),
        (record.started, stamp_from_unix_ms(record.ended_unix_ms + 1)),
    )
    if spec.versions is not VersionChoice.CONFLICTS and not spec.sample:
        await dismiss_incomplete(dr, fence, spec, None if spec.versions is VersionChoice.NONE else record.recovered)
    if has_loss(record, proof):
        entry = Incomplete(
            job=record.job,
            repo=record.repo,
            target=spec.target,
            only_latest=spec.versions is VersionChoice.LATEST,
            summary="; ".join(_summarize(record, proof)),
            outdated_until=record.recovered if proof.damage.has_lost_names or record.lost_changes else 0,
            without_settings=periods[-PERIODS_MAX:] if record.doubts else (),
        )
        await incomplete_restores(dr).put(zero_padded_name(record.job), entry, fence=fence)


async def dismiss_incomplete(dr: DrContext, fence: Fence, spec: RestoreSpec, recovered: Stamp | None = None) -> None:
    """Removes the incomplete restores within the destination of this one from the status.

    One stays if `recovered` is older than its state, or newer than its start. That backup may lack what it missed.
    """
    for record in [record async for record in incomplete_restores(dr).each()]:
        earlier = await restorations(dr).find(record.name)
        is_whole = recovered is None or earlier is None or earlier.value.recovered <= recovered < earlier.value.started
        if is_covered(record.value, spec) and is_whole:
            await incomplete_restores(dr).remove(record.name, fence=fence)


async def rename_repo(dr: DrContext, fence: Fence, old: str, new: str) -> None:
    """Makes the incomplete restores from a repository refer to its new name, so that their losses stay known."""
    for entry in [entry async for entry in incomplete_restores(dr).each() if entry.value.repo == old]:
        await incomplete_restores(dr).put(entry.name, replace(entry.value, repo=new), fence=fence)


def is_covered(entry: Incomplete, spec: RestoreSpec) -> bool:
    """Returns whether a restore goes through all that an incomplete one went through, or accepts its loss."""
    has_versions = entry.only_latest or spec.versions is not VersionChoice.LATEST
    return has_versions and not spec.is_selective and spec.target.covers(entry.target.bucket, entry.target.prefix)


def describe_incomplete_restores(dr: DrContext) -> Iterator[str]:
    """Yields a line for the cluster's status about each incomplete restore."""
    for entry in list_incomplete_restores(dr):
        job, place = job_name(entry.job), {"bucket": entry.target.bucket, "prefix": entry.target.prefix}
        record = find_local_record(dr, entry.job)
        accept = format_abandon_command({**(record.arguments if record else place), "repo": entry.repo})
        yield (
            f"{job} is incomplete ({entry.summary}); run `dwctl backup missing {job}`, and restore the rest from a "
            f"good copy, or accept the loss with `{accept}`"
        )


async def make_incomplete_error(dr: DrContext, record: Restoration, proof: Proof) -> DwError:
    """Builds the error of a restore that has restored all that it could."""
    counts = {
        "restored and verified": proof.proven,
        "MISSING": proof.missing + proof.unsaved,
        "changed by clients": proof.spared,
        "existing versions kept": proof.kept,
        "conflict records skipped": proof.left_out,
    }
    parts = [
        f"the restore as of {format_stamp_time(record.recovered)} is incomplete: of "
        f"{counted(sum(counts.values()), 'version', commas=True)}, "
        + ", ".join(f"{label}: {count:,}" for label, count in counts.items() if count or label.startswith("restored"))
    ]
    damage = proof.damage
    if proof.missing:
        such = f", such as {', '.join(damage.names)}" if damage.names else ""
        parts.append(f"damaged in the repository: {proof.missing:,}{such}")
    if proof.unsaved and parse_spec(record.arguments).is_selective:
        parts.append(f"not in backup {record.backup}: {proof.unsaved:,}")
    elif proof.unsaved:
        parts.append(f"unreadable at backup time: {proof.unsaved:,}, such as {', '.join(proof.unsaved_names)}")
    if damage.has_lost_names:
        parts.append("in some key ranges the names are unreadable, so MORE VERSIONS MAY BE MISSING there")
    if proof.outdated:
        parts.append(f"restored versions that MAY BE OUTDATED: {proof.outdated:,}")
    if damage.files:
        parts.append(f"the damaged files include {', '.join(damage.files)}")
    parts += filter(None, (record.lost_changes, *record.doubts))
    parts += filter(None, [await advise_on_repo(dr, record.repo, next(iter(damage.files), ""))])
    if record.arguments.get("drill") == "true":  # its cluster is thrown away, and must never take over
        hint = "run `dwctl backup verify --depth content` on the repository to find all damage"
        return Corrupt("restore.incomplete", "; ".join(parts), hint=hint)
    if remarks := "; ".join((*record.notes, *(f"TO DO: {task}" for task in record.remaining))):
        parts.append(textwrap.shorten(remarks, REMARKS_CHARACTERS_MAX, placeholder=" ..."))
    job = job_name(record.job)
    hint = (
        f"`dwctl backup missing {job}` lists what is missing, and `dwctl backup proof {job}` what else to do; attach a "
        "good copy of the repository and restore again, or restore those keys from another backup (pass --overwrite "
        "if delete markers hide them)"
    )
    return Corrupt("restore.incomplete", "; ".join(parts), hint=hint)


def _summarize(record: Restoration, proof: Proof) -> Iterator[str]:
    if missing := proof.missing + proof.unsaved:
        yield f"missing versions: {missing:,}"
    if proof.damage.has_lost_names:
        yield "some key ranges may lack objects or have outdated ones"
    if record.lost_changes:
        yield record.lost_changes
    if record.doubts:
        yield NEEDS_REVIEW
