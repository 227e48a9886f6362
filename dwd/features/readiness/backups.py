"""Lists what this region backs up automatically, and which of those backups do not work."""

from dwd.features.backup.api.backups import describe_policies
from dwd.features.backup.catalogue.entries import repos
from dwd.features.backup.catalogue.lookup import parse_location
from dwd.features.backup.context import dr_context
from dwd.features.context import FeatureContext
from dwd.regions.failover.core.facts import Weakness


async def list_automatic_scopes(context: FeatureContext) -> list[str]:
    """Returns the scope of each scheduled or continuous backup policy: BUCKET/PREFIX, or "" for the whole cluster."""
    policies = [info.settings for info in await describe_policies(dr_context(context))]
    return [
        policy.bucket and f"{policy.bucket}/{policy.prefix}"
        for policy in policies
        if policy.schedule or policy.continuous
    ]


async def find_backup_weaknesses(context: FeatureContext) -> list[Weakness]:
    """Returns the alarms of the automatic backup policies, and the policies whose repository is in another region."""
    weaknesses = []
    for info in await describe_policies(dr_context(context)):
        if not (info.settings.schedule or info.settings.continuous):
            continue
        if info.alarms:
            problem = f"backups need attention: {'; '.join(info.alarms)}"
            weaknesses.append(Weakness(check="backups", problem=problem, command="dwctl backup policy list"))
        if region := await _find_hosting_region(context, info.settings.repo):
            problem = f"backup policy {info.name} writes to a repository in {region}"
            command = f"dwctl backup policy set {info.name} --repo REPOSITORY"
            weaknesses.append(Weakness(check="backups", problem=problem, command=command, without=region))
    return weaknesses


async def _find_hosting_region(context: FeatureContext, repo: str) -> str:
    """Returns the other region whose S3 URL is the repository's endpoint, or an empty string."""
    view, record = context.meta.view, await repos(dr_context(context)).find(repo)
    remote = view.remote(parse_location(record.value.location)[0]) if record else None
    if remote is None or not remote.endpoint or (federation := view.federation()) is None:
        return ""
    return next((peer.name for peer in federation.peers() if peer.s3_url == remote.endpoint.removesuffix("/")), "")
