"""Rewrites job arguments, such as rates and booleans, into the spellings that every release can parse.

A job stores its arguments as strings. Any node may have to run the job, even after a rollback to an older release.

Hazard: permission and compliance checks read a job's boolean arguments. If such an argument were rewritten after the
checks, the job could do something that was never checked. So call `normalize_arguments` before the checks. Afterward
only `normalize_values` is safe, because it leaves booleans unchanged.
"""

from collections.abc import Callable, Mapping
from functools import partial

from dwd.base.choices import match_spelling
from dwd.base.instants import normalize_restore_time, parse_time
from dwd.base.quantities import convert_to_unit, normalize_duration, normalize_rate
from dwd.base.units import format_instant

Rewrite = Callable[[str], str]


def _make_word_normalizer(*words: str) -> Rewrite:
    return partial(match_spelling, words=words)


def _normalize_choice(text: str) -> str:
    return text.strip().lower().replace("_", "-")


_YES, _TRUE, _SECONDS = (
    _make_word_normalizer("yes", "no"),
    _make_word_normalizer("true", "false"),
    partial(convert_to_unit, unit="seconds"),
)
_UPGRADE: Mapping[str, Rewrite] = {
    "method": _normalize_choice,
    "on_failure": _normalize_choice,
    **dict.fromkeys(("soak", "auto_finalize", "leave"), _SECONDS),
}
_VALUES: Mapping[str, Mapping[str, Rewrite]] = {
    "authority.rotate": {"operators_minutes": partial(convert_to_unit, unit="minutes")},
    "backup.restore": {"bandwidth": normalize_rate},
    "backup.verify": {"timeout": normalize_duration},
    "bucket.copy": {"rate": normalize_rate},
    "bucket.import": {"rate": normalize_rate},
    "bucket.mirror": {"rate": normalize_rate, "every": _SECONDS},
    "class.dispose": {"class": _normalize_choice},
    "drill.run": dict.fromkeys(("rto", "rpo", "timeout"), normalize_duration),
    "failover.node": {"drain": normalize_duration},
    "failover.zone": {"drain": normalize_duration},
    "upgrade.regions": {**_UPGRADE, "hold": _SECONDS},
    "upgrade.roll": _UPGRADE,
    "upgrade.rollback": _UPGRADE,
}
_WORDS: Mapping[str, Mapping[str, Rewrite]] = {
    "backup.restore": {
        "versions": _normalize_choice,
        **dict.fromkeys(("overwrite", "accounts", "connect", "instant", "fresh", "drill"), _TRUE),
    },
    "backup.run": {"full": _TRUE},
    "backup.take_over": {"discard": _TRUE},
    "backup.verify": {"depth": _normalize_choice},
    "bucket.empty": {"versions": _normalize_choice},
    "bucket.import": {
        "replace": _normalize_choice,
        "versions": _YES,
        "delete": _YES,
        "in_use": _YES,
        "best_effort": _YES,
    },
    "bucket.mirror": dict.fromkeys(("outward", "delete", "versions", "no_tags", "no_encryption", "empties"), _YES),
    "bucket.profile": {"tier": _normalize_choice, "criticality": _normalize_choice, "fallback": _YES, "convert": _YES},
    "bucket.undo": dict.fromkeys(("unattributed", "keep_settings", "no_backup", "check", "overwrite"), _TRUE),
    "cluster.verify": {"pages": _YES},
    "drill.run": {"scenario": _normalize_choice},
    "failover.node": {"return": _YES},
    "failover.zone": {"return": _YES},
    "object.delete": {"versions": _normalize_choice},
    "scrub": {"speed": _normalize_choice},
    "trash.purge": {"exact": _TRUE},
    "trash.restore": {"exact": _TRUE, "replace": _TRUE},
}


def normalize_arguments(kind: str, arguments: Mapping[str, str], now_unix_ms: int) -> dict[str, str]:
    """Applies `normalize_values` and then `normalize_choices`. Raises InvalidArgument."""
    return normalize_choices(kind, normalize_values(kind, arguments, now_unix_ms))


def normalize_choices(kind: str, arguments: Mapping[str, str]) -> dict[str, str]:
    """Converts boolean and choice arguments to the single spelling that the job accepts."""
    return _apply_rewrites(arguments, _WORDS.get(kind, {}))


def normalize_values(kind: str, arguments: Mapping[str, str], now_unix_ms: int) -> dict[str, str]:
    """Normalizes a job's rates, durations and times. Raises InvalidArgument.

    It also normalizes the few choice arguments that jobs already read case-insensitively.
    """
    rewrites = dict(_VALUES.get(kind, {}))
    if kind in {"backup.restore", "drill.run"}:
        rewrites["at"] = partial(normalize_restore_time, now_unix_ms=now_unix_ms)
    if kind == "bucket.undo":
        rewrites["since"] = lambda text: format_instant(parse_time(text, now_unix_ms, code="undo.arguments"))
    if kind == "trash.restore":
        rewrites["since"] = lambda text: format_instant(parse_time(text, now_unix_ms, code="trash.arguments"))
    return _apply_rewrites(arguments, rewrites)


def _apply_rewrites(arguments: Mapping[str, str], rewrites: Mapping[str, Rewrite]) -> dict[str, str]:
    return {name: text and rewrites.get(name, str)(text) for name, text in arguments.items()}
