"""Updates a bucket's auto-convert setting to match the `convert` option of a `bucket.profile` job.

That job changes the bucket's erasure-coding profile, and `convert` says whether it also re-encodes the existing blocks.
Background repair would re-encode them too, unless the auto-convert setting is off. A job that must not convert existing
blocks therefore turns the setting off.
"""

from __future__ import annotations

from dwd.base.policy import Policy
from dwd.blocks.placement.core.conversion import is_auto
from dwd.blocks.placement.settings import AUTO_CONVERT
from dwd.meta.client import MetaClient
from dwd.meta.core.control.settings.commands import ChangeSettings, SettingEdit
from dwd.meta.jobs.kinds import RunningJob


def list_warnings(meta: MetaClient, bucket: str, policy: Policy, *, convert: bool) -> tuple[str, ...]:
    """Returns a warning to show the operator if the job will change the bucket's auto-convert setting."""
    if is_auto(policy) and not convert:
        return (f"the bucket's {AUTO_CONVERT.name} is turned off: stored objects gain no protection from new devices",)
    if is_auto(policy) and _is_auto_convert_off(meta, bucket):
        return (f"the bucket's {AUTO_CONVERT.name} returns from off to the cluster's value",)
    return ()


async def disable_auto_convert(job: RunningJob) -> None:
    await _write_setting(job, "off")


async def reset_auto_convert(meta: MetaClient, job: RunningJob) -> None:
    """Returns the bucket's auto-convert setting to the cluster's value, if the bucket has it turned off."""
    if _is_auto_convert_off(meta, job.arguments["bucket"]):
        await _write_setting(job, "")


def _is_auto_convert_off(meta: MetaClient, bucket: str) -> bool:
    return meta.view.topology().setting(AUTO_CONVERT.key(bucket=bucket)) == "off"


async def _write_setting(job: RunningJob, value: str) -> None:
    edit = SettingEdit(key=AUTO_CONVERT.key(bucket=job.arguments["bucket"]), value=value)
    await job.control(ChangeSettings(edits=(edit,), by="bucket.profile"))
