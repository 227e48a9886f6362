"""Tries new settings and mappings against the directory. Commands, the API and cluster files all come through here."""

from collections.abc import Collection
from contextlib import closing
from dataclasses import field
from functools import partial

from dwd.base.clock import Clock
from dwd.base.errors import InvalidArgument, Unavailable
from dwd.base.frozen import frozen
from dwd.base.units import join_first_few
from dwd.features.ldap.client import LdapClient
from dwd.features.ldap.groups import DISTRIBUTION, DYNAMIC, NOT_A_GROUP, NOT_FOUND, REPLACED, Survey
from dwd.features.ldap.reader import DirectoryReader
from dwd.features.ldap.store import LdapConfig

VERIFY_SECONDS, TRY_SECONDS = 20.0, 8.0
_HINTS = {
    NOT_FOUND: "check the DN and the group base, or create the group first",
    NOT_A_GROUP: "map a group; for one person, use `dwctl policy attach --user`",
    DYNAMIC: "map a group that lists its members",
    DISTRIBUTION: "map a security group, or change this group's type",
    REPLACED: "detach its mappings first, or pass them all to the new group with `dwctl ldap set --rebind DN`",
}


@frozen
class Findings:
    survey: Survey = field(default_factory=Survey)
    warnings: tuple[str, ...] = ()


async def verify_config(
    clock: Clock,
    config: LdapConfig,
    added: Collection[str],
    *,
    must_answer: bool = False,
    must_exist: bool = True,
    is_new_connection: bool = False,
) -> Findings:
    """Raises InvalidArgument if a mapping for one of the DNs in `added` would not bind the entry that has this DN.

    Without `must_answer`, a directory that cannot be read gives only a warning, so that it can be configured while it
    is down. Without `must_exist`, so does a missing group. The periodic check reports both until they are repaired.
    A new connection is also refused if it would not show that an account has ended.
    """
    with closing(
        LdapClient(clock, threads=1, timeout_seconds=VERIFY_SECONDS if must_answer else TRY_SECONDS)
    ) as client:
        survey = Survey()
        try:
            survey = await client.run(config, partial(_check_groups, added, must_exist=must_exist))
            if is_new_connection and (hidden := await client.run(config, DirectoryReader.explain_hidden_state)):
                raise InvalidArgument("ldap.unusable", hidden, hint="correct that in the directory, and try again")
            warnings = await client.run(config, list_warnings)
        except Unavailable as error:
            if must_answer:
                hint = "correct that, or pass --no-verify to save the settings anyway"
                raise InvalidArgument("ldap.unusable", error.message, hint=hint) from None
            warnings = [f"the directory and its mappings cannot be checked: {error.message}"]
    return Findings(survey=survey, warnings=tuple(warnings))


def list_warnings(reader: DirectoryReader) -> list[str]:
    """Reads the groups as the periodic check does, and returns what weakens that check. Raises Unavailable."""
    survey = reader.survey_groups()
    warnings = [survey.describe_problems(), *reader.list_blind_spots(reader.read_parents())]
    if moved := [f"{dn} is now {group.dn}" for dn, group in survey.groups.items() if group.has_moved]:
        warnings.append(f"mappings have followed their groups: {join_first_few(moved)}")
    if unbound := [dn for dn, group in survey.groups.items() if group.dn and not group.id]:
        warnings.append(f"groups without {reader.id_attribute} are known only by their DN: {join_first_few(unbound)}")
    if len(reader.config.settings.servers) > 1 and not reader.shows_change_times():
        warnings.append("modifyTimestamp is hidden, so a server that is behind can bring back a disabled account")
    return list(filter(None, warnings))


def _check_groups(added: Collection[str], reader: DirectoryReader, *, must_exist: bool) -> Survey:
    reader.require_people()
    reader.require_groups()
    survey = reader.survey_groups()
    for dn in sorted(added):
        group = survey.groups[dn]
        problem = REPLACED if group.has_moved and reader.read_group(dn).id not in {"", group.id} else group.problem
        problem = problem or (DISTRIBUTION if group.is_distribution else "")
        if problem and (must_exist or problem != NOT_FOUND):
            raise InvalidArgument("ldap.no_group", f"{dn} {problem}", hint=_HINTS[problem])
    return survey
