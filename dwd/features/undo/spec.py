"""Parses the arguments of an undo."""

from collections.abc import Mapping

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.ids import Stamp, stamp_from_unix_ms, stamp_ms
from dwd.base.instants import parse_since
from dwd.base.numbers import parse_number
from dwd.base.units import format_instant
from dwd.base.writers import Writer
from dwd.objects.bulk_delete.core.spec import PACE_DEFAULT, PACE_MAX
from dwd.objects.core.names import BUCKET_NAME, KEY

KIND = "bucket.undo"
UNDO_USER = "dwd/undo"
"""The user that an undo records as the writer of its versions."""
NAME_CHARACTERS_MAX = 255
_CODE = "undo.arguments"
_FLAGS = ("unattributed", "keep_settings", "no_backup", "check", "overwrite")
_TEXTS = ("bucket", "since", "prefix", "access_key", "user", "repo", "pace")


@frozen
class UndoSpec:
    """What to undo. docs/jobs.md describes the fields."""

    bucket: str
    since: Stamp
    prefix: str
    access_key: str
    user: str
    repo: str
    pace: int
    unattributed: bool
    keep_settings: bool
    no_backup: bool
    check: bool
    overwrite: bool

    def selects(self, writer: Writer) -> bool:
        """Returns whether this writer's changes are undone."""
        if not writer.user:
            return self.unattributed or not (self.access_key or self.user)
        return self.access_key in {"", writer.key} and self.user in {"", writer.user}

    @property
    def description(self) -> str:
        who = f"key {self.access_key}" if self.access_key else f"user {self.user}" if self.user else "anybody"
        under = f" under {self.prefix!r}" if self.prefix else ""
        return f"what {who} did in bucket {self.bucket}{under} since {format_instant(stamp_ms(self.since))}"

    def describe_no_match(self) -> str:
        options = {"--since": self.since, "--key": self.access_key, "--user": self.user, "--prefix": self.prefix}
        given = " and ".join(name for name, value in options.items() if value)
        return f"no change of an object matches {self.description}: check {given}"


def parse_spec(arguments: Mapping[str, str], now_unix_ms: int) -> UndoSpec:
    """Parses a job's arguments. Raises InvalidArgument."""
    if unknown := sorted(arguments.keys() - {*_FLAGS, *_TEXTS}):
        raise _build_error(f"unknown undo argument {unknown[0][:40]!r}")
    values = dict.fromkeys((*_FLAGS, *_TEXTS), "") | dict(arguments)
    BUCKET_NAME.check(values["bucket"])
    if values["prefix"]:
        KEY.check(values["prefix"])
    if not values["since"]:
        raise _build_error("an undo requires the time from which on to undo")
    for name in arguments.keys() & {"access_key", "user"}:  # a script's unset variable must not select everybody
        if not 0 < len(values[name]) <= NAME_CHARACTERS_MAX or not values[name].isprintable():
            raise _build_error(f"the {name.replace('_', ' ')} is empty or invalid")
    if values["access_key"] and values["user"]:
        raise _build_error("specify an access key or a user, not both")
    if any(values[name] not in {"", "true", "false"} for name in _FLAGS):
        raise _build_error(f"{', '.join(_FLAGS)} must each be true or false")
    if values["repo"] and values["no_backup"] == "true":
        raise _build_error("specify a repository or no backup, not both")
    pace = parse_number(values["pace"] or str(PACE_DEFAULT))
    if pace is None or not 0 <= pace <= PACE_MAX:
        raise _build_error(f"the pace must be a whole number from 0 to {PACE_MAX}")
    return UndoSpec(
        bucket=values["bucket"],
        since=stamp_from_unix_ms(parse_since(values["since"], now_unix_ms, code=_CODE)),
        prefix=values["prefix"],
        access_key=values["access_key"],
        user=values["user"].removeprefix("user/"),  # as alerts and the audit log name users
        repo=values["repo"],
        pace=pace,
        **{name: values[name] == "true" for name in _FLAGS},
    )


def _build_error(message: str) -> InvalidArgument:
    return InvalidArgument(_CODE, message, hint="see `dwctl undo --help`")
