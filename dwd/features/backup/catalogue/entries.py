"""Defines the records that the control Raft group stores about backups, and the kind name of each record type.

Only the repository's own files determine what can be restored. These records say what should be there, so comparing the
two reveals lost backups.
"""

import re
from dataclasses import field
from enum import StrEnum

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.ids import JobId, Stamp
from dwd.base.units import GIB
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.retention import Retention
from dwd.features.backup.core.saved import Scope
from dwd.meta.records import Records

REPO_KIND = "backup.repo"
POLICY_KIND = "backup.policy"
PRUNE_KIND = "backup.prune"
HOLD_BYTES_DEFAULT = 8 * GIB
_NAME = re.compile(r"[a-z0-9][a-z0-9_-]{0,47}")


@frozen
class Repo:
    """A registered repository. The record's secret is its decryption key."""

    location: str
    read_only: bool = False
    added_unix_ms: int = 0
    added_by: str = ""
    remote_class: str = ""
    """The remote's storage class for packs, or "" for its default."""


@frozen
class Policy:
    """Says what is backed up, where to, and for how long. Its schedule is the one named "backup/POLICY"."""

    repo: str
    scope: Scope = field(default_factory=Scope)
    continuous: bool = False
    retention: Retention = field(default_factory=Retention)
    urgent: bool = False
    """Whether its runs keep their full speed while clients are busy."""
    bytes_per_second: int = 0
    hold_bytes: int = HOLD_BYTES_DEFAULT
    """The maximum bytes that each shard retains for changes that are not yet backed up."""
    hold_bytes_fixed: bool = False
    """Whether `hold_bytes` is the limit even if it has its default value. Otherwise the free space decides."""
    rpo_seconds: int = 0
    """The recovery point objective. An alarm is raised if a change is not backed up within this time."""
    archive_interval_seconds: int = 1
    """How long a continuous policy collects changes before it archives them. 0 means that this follows the RPO."""

    @property
    def is_hold_adaptive(self) -> bool:
        """Whether the limit for changes that are not yet backed up follows the free space."""
        return self.hold_bytes == HOLD_BYTES_DEFAULT and not self.hold_bytes_fixed


@frozen
class Shortfall:
    """What the cluster itself lacked of a backup's scope at its cut."""

    gap: str = ""
    """Why the backup may lack objects that exist. The job then fails."""
    note: str = ""
    """A sentence for the job's result, about objects that another run would lack too."""


@frozen
class Run:
    """A backup whose manifest was written. `backup` and `digest` are the manifest's number and hash."""

    backup: int
    digest: bytes
    policy: str
    cut: Stamp
    job: JobId | None = None
    started_unix_ms: int = 0
    ended_unix_ms: int = 0
    added_bytes: int = 0
    shortfall: Shortfall | None = None


@frozen
class Gap:
    """A period to which a continuous policy cannot restore. It ends with the policy's next backup."""

    policy: str
    since: Stamp
    reason: str


@frozen
class TargetLock:
    """Records that the repository's S3 server (the target) has confirmed a legal hold on all files of a backup."""

    files: int


class Depth(StrEnum):
    CATALOGUE = "catalogue"
    CONTENT = "content"
    RESTORE = "restore"


class Outcome(StrEnum):
    SUCCESSFUL = "SUCCESSFUL"
    FAILED = "FAILED"
    TIMED_OUT = "TIMED_OUT"


@frozen
class VerifyResult:
    """The result of the last verification at one `Depth`. Each of `findings` names one problem."""

    outcome: Outcome
    job: JobId
    started_unix_ms: int
    ended_unix_ms: int
    summary: str
    findings: tuple[str, ...] = ()
    sample: str = ""
    """How much of the backup was restored, if only a sample was."""
    read_through: str = ""
    """The last file whose content was read within the budget. The next verification continues after it."""
    damaged_files: tuple[str, ...] = ()
    """The files in which that reading found damage. The next verification reads them again."""


def repos(dr: DrContext) -> Records[Repo]:
    """Returns the repositories, by name."""
    return dr.records(REPO_KIND, Repo)


def policies(dr: DrContext) -> Records[Policy]:
    """Returns the policies, by name."""
    return dr.records(POLICY_KIND, Policy)


def runs(dr: DrContext, repo: str) -> Records[Run]:
    """Returns the records of a repository's completed backups.

    Each record is named `zero_padded_name(run.backup)`. Pruning removes old records.
    """
    return dr.records(f"backup.run/{repo}", Run)


async def read_manifest_digests(dr: DrContext, repo: str) -> dict[int, str]:
    """Returns the digests of the manifests that this cluster wrote and has not pruned, by their numbers."""
    return {record.value.backup: record.value.digest.hex() async for record in runs(dr, repo).each()}


def gaps(dr: DrContext, repo: str) -> Records[Gap]:
    """Returns the records of the gaps in a repository's archives.

    Each record's name is "POLICY/" followed by `zero_padded_name(gap.since)`. Pruning removes old records.
    """
    return dr.records(f"backup.gap/{repo}", Gap)


def verification_records(dr: DrContext, repo: str) -> Records[VerifyResult]:
    """Returns a repository's last verification result at each depth, and the result of its last prune."""
    return dr.records(f"backup.verdict/{repo}", VerifyResult)


def target_locks(dr: DrContext, repo: str) -> Records[TargetLock]:
    """Returns the legal holds that this cluster has applied to the target, by backup number."""
    return dr.records(f"backup.locked/{repo}", TargetLock)


def prune_schedule_name(repo: str) -> str:
    """Returns the name of the schedule that prunes a repository."""
    return f"prune/{repo}"


def check_name(name: str, what: str) -> None:
    """Raises InvalidArgument unless a repository or a policy may have this name."""
    if _NAME.fullmatch(name) is None:
        hint = "use at most 48 lowercase letters, digits, - and _"
        raise InvalidArgument("backup.name", f"invalid {what} name {name[:64]!r}", hint=hint)
