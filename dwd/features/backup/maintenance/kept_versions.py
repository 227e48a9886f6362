"""Finds the buckets on other S3 servers in which this cluster's deletions free no space, for `dwctl doctor`.

Repositories and mirrors never delete old versions, because those survive the theft of an access key. Remote tiers
delete them if they may.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from functools import partial

from dwd.base.errors import DwError
from dwd.base.ids import job_name
from dwd.blocks.placement.core.remote_tiers import is_remote_tier, parse_remote_tier
from dwd.features.backup.catalogue.entries import repos
from dwd.features.backup.catalogue.lookup import parse_location
from dwd.features.backup.context import DrContext, dr_context
from dwd.features.context import FeatureContext
from dwd.features.diagnosis.core.check import DoctorFinding, advice, check, warning
from dwd.features.diagnosis.core.facts import Facts
from dwd.objects.s3client.old_versions import keeps_versions_forever
from dwd.objects.transfer.mirrors import list_mirrors

SOURCE = "kept_versions"
ASK_SECONDS = 4.0
_RULE = "add a lifecycle rule there that expires only noncurrent versions, after 30 days or more"


async def describe_repository_versions(dr: DrContext, location: str) -> str:
    """Returns a warning if pruning frees no space at the location. Raises DwError."""
    remote, bucket, prefix = parse_location(location)
    folder = f"{prefix.strip('/')}/".lstrip("/")
    if remote and await keeps_versions_forever(await dr.remotes.bucket(remote, bucket), folder):
        rule = f"{_RULE}, plus the repository's --lock-days"
        return f"pruning frees no space at {location}, because the bucket keeps old versions; {rule}"
    return ""


async def gather_findings(context: FeatureContext) -> tuple[DoctorFinding, ...]:
    """Asks the server of each remote tier, writable repository and outward mirror."""
    dr, command = dr_context(context), "dwctl remote list # the rule is set with the server's own tools"

    async def describe_mirror(remote: str, bucket: str, prefix: str) -> str:
        is_kept = await keeps_versions_forever(await dr.remotes.bucket(remote, bucket), prefix)
        return f"replaced and deleted objects stay in {remote}/{bucket} as old versions; {_RULE}" if is_kept else ""

    async def ask(
        subject: str, describe: Callable[[], Awaitable[str]], rate: Callable[[str, str, str], DoctorFinding] = advice
    ) -> DoctorFinding | None:
        try:
            async with asyncio.timeout(ASK_SECONDS):
                return rate(subject, evidence, command) if (evidence := await describe()) else None
        except (DwError, TimeoutError) as error:
            why = error.message if isinstance(error, DwError) else "it did not respond in time"
            return advice(subject, f"cannot ask its server: {why}", "dwctl remote list")

    writable = [record async for record in repos(dr).each() if not record.value.read_only]
    tiers = [parse_remote_tier(row.value) for row in dr.meta.view.topology().settings if is_remote_tier(row.name)]
    pairs = {
        job_name(mirror.job.job): mirror.spec.between for mirror in list_mirrors(dr.meta.view) if mirror.spec.outward
    }
    findings = await asyncio.gather(
        *(ask(f"tier {tier}", partial(context.depots.describe_kept_versions, tier), warning) for tier in tiers),
        *(
            ask(f"repository {repo.name}", partial(describe_repository_versions, dr, repo.value.location))
            for repo in writable
        ),
        *(
            ask(f"mirror {job}", partial(describe_mirror, pair.remote, pair.there, pair.prefix))
            for job, pair in pairs.items()
        ),
    )
    return tuple(filter(None, findings))


@check(
    "kept-versions",
    "A bucket on another S3 server keeps what this cluster deletes",
    "Its size and its cost grow without limit.",
    SOURCE,
)
def kept_versions(facts: Facts) -> Iterator[DoctorFinding]:
    yield from facts.of_features.get(SOURCE, ())
