"""Defines the settings of a PostgreSQL session. SET accepts a value only if the server really honors it."""

import re
from collections.abc import Mapping

from dwd.base.frozen import frozen
from dwd.base.version import VERSION
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.statements import DIALECT_SETTING, Dialect

DATABASE, SCHEMA = "dwd", "public"
PURPOSE = "dwd.purpose"
INFER_TYPES = "dwd.infer_parameter_types"
SERVER_VERSION = f"15.0 (dwd {VERSION})"
"""The PostgreSQL version reported to clients. They use it to choose their catalog queries."""
VALUE_CHARACTERS_MAX = 256

_ON, _OFF = "on|true|yes|1", "off|false|no|0"
_DURATION = re.compile(r"(\d{1,9}) ?(ms|s|min|h|d|)")
_SECONDS = {"": 0.001, "ms": 0.001, "s": 1, "min": 60, "h": 3_600, "d": 86_400}
_OPTION = re.compile(r"\s*(?:-c\s*|--)([\w.-]+)=((?:[^\s\\]|\\.)*)\s*")
_OPTIONS = re.compile(rf"(?>{_OPTION.pattern})*+\s*")


@frozen
class SessionSetting:
    name: str
    default: str
    description: str
    accepts: str = ""
    """A case-insensitive regular expression for the values that SET accepts. If empty, the setting is read-only."""
    constant: bool = False
    """Whether a value that matches `accepts` is replaced with the default instead of being stored."""
    reported: bool = False
    """Whether the value is sent to the client at startup and after each change."""


def _define_fixed(
    name: str, value: str, description: str, accepts: str = "", *, reported: bool = False
) -> SessionSetting:
    return SessionSetting(
        name=name, default=value, description=description, accepts=accepts, constant=True, reported=reported
    )


def _define(name: str, default: str, description: str, accepts: str, *, reported: bool = False) -> SessionSetting:
    return SessionSetting(name=name, default=default, description=description, accepts=accepts, reported=reported)


_ALL = (
    _define("application_name", "", "Application name reported by the client.", ".*", reported=True),
    _define_fixed("bytea_output", "hex", "Binary values are output in hex.", "hex"),
    _define_fixed("client_encoding", "UTF8", "Text is sent as UTF8.", "'?utf-?8'?|unicode|sql_ascii", reported=True),
    _define("client_min_messages", "notice", "Has no effect.", r"debug\d?|log|notice|warning|error"),
    _define_fixed(
        "DateStyle", "ISO, MDY", "Dates are output in ISO 8601 format.", r"iso(, ?(mdy|dmy|ymd))?", reported=True
    ),
    _define_fixed("default_table_access_method", "heap", "Has no effect."),
    _define_fixed(
        "default_transaction_isolation",
        "read committed",
        "Each query sees the data as of its own execution.",
        "read (un)?committed",
    ),
    _define_fixed("default_transaction_read_only", "on", "Queries are read-only.", f"{_ON}|{_OFF}", reported=True),
    _define(DIALECT_SETTING, "postgres", "Either postgres, or duckdb as in dwd 1.1.", "postgres|duckdb"),
    _define(INFER_TYPES, "on", "If off, untyped parameters are described as text.", f"{_ON}|{_OFF}"),
    _define(PURPOSE, "", "Purpose for reading protected data: one word, such as treatment.", r"[\w-]*"),
    _define("extra_float_digits", "1", "Floats are always output with full precision.", r"-?\d{1,2}"),
    _define_fixed("in_hot_standby", "off", "All nodes behave the same.", reported=True),
    _define_fixed("integer_datetimes", "on", "Binary timestamps are integers.", reported=True),
    _define_fixed(
        "IntervalStyle", "postgres", "Intervals are output in the postgres style.", "postgres", reported=True
    ),
    _define_fixed("is_superuser", "off", "There are no superusers.", reported=True),
    _define_fixed("jit", "off", "Queries are not compiled to machine code.", _OFF),
    _define_fixed("lc_collate", "C", "Text is sorted in byte order."),
    _define("lock_timeout", "0", "Queries never wait for locks.", _DURATION.pattern),
    _define_fixed("max_identifier_length", "255", "Maximum length of an identifier, in characters."),
    _define_fixed("max_index_keys", "32", "There are no indexes."),
    _define_fixed("search_path", SCHEMA, "All tables are in the public schema.", rf".*\b{SCHEMA}\b.*"),
    _define_fixed("server_encoding", "UTF8", "Text is stored as UTF8.", reported=True),
    _define_fixed("server_version", SERVER_VERSION, "PostgreSQL version whose catalog is emulated.", reported=True),
    _define_fixed("server_version_num", "150000", "The server version as a number."),
    _define_fixed(
        "standard_conforming_strings", "on", "Backslashes in strings are treated literally.", _ON, reported=True
    ),
    _define(
        "statement_timeout", "0", "A duration such as 5s. It can only lower the cluster's limit.", _DURATION.pattern
    ),
    _define_fixed(
        "TimeZone",
        "UTC",
        "Time zone for displaying and parsing times: UTC, or a name such as Europe/Berlin.",
        r"(etc/)?(utc|gmt)|\+?0+(:00)?",
        reported=True,
    ),
    _define_fixed(
        "transaction_isolation",
        "read committed",
        "Each query sees the data as of its own execution.",
        "read (un)?committed",
    ),
    _define_fixed("transaction_read_only", "on", "Queries are read-only.", f"{_ON}|{_OFF}"),
)
SETTINGS = {setting.name.lower(): setting for setting in _ALL}
"""The settings by lowercase name. All mappings of settings use these keys."""
DEFAULTS: Mapping[str, str] = {name: setting.default for name, setting in SETTINGS.items()}


def get_session_setting(name: str) -> SessionSetting:
    """Returns the setting's definition. Raises NotFound."""
    if name not in SETTINGS:
        raise Failure.NO_SUCH_SETTING.error(f"unknown session setting {name[:64]!r}")
    return SETTINGS[name]


def validate_setting(name: str, value: str) -> str:
    """Validates a new value and returns the effective value. Raises NotFound or InvalidArgument."""
    setting = get_session_setting(name)
    if not setting.accepts:
        raise Failure.FIXED_SETTING.error(f"{setting.name} cannot be changed")
    if len(value) > VALUE_CHARACTERS_MAX or not re.fullmatch(setting.accepts, value, re.IGNORECASE):
        raise Failure.INVALID_PARAMETER.error(f"invalid value for {setting.name}", hint=setting.description)
    return setting.default if setting.constant else value


def initial_settings(
    parameters: Mapping[str, str],
    time_zones: Mapping[str, str] | None = None,
    *,
    infer_types: bool = True,
    dialect: Dialect = Dialect.POSTGRES,
) -> dict[str, str]:
    """Returns the settings with which a session begins. Raises NotFound and InvalidArgument.

    The `timezone` startup parameter is ignored, because drivers fill it with their machine's zone by default. Only a
    zone in the `options` parameter applies.
    """
    if parameters.get("database", "") != DATABASE:
        raise Failure.NO_SUCH_DATABASE.error(f"the only database is {DATABASE}")
    given = {name.lower(): value for name, value in parameters.items() if not name.startswith("_pq_.")}
    options = _parse_options(given.get("options", ""))
    zone = (time_zones or {}).get(options.get("timezone", "").lower(), DEFAULTS["timezone"])
    wanted = {INFER_TYPES: "on" if infer_types else "off", DIALECT_SETTING: dialect.value, **options, **given}
    skipped = {"user", "database", "options", "timezone"}
    chosen = {name: validate_setting(name, value) for name, value in wanted.items() if name not in skipped}
    return {**DEFAULTS, **chosen, "timezone": zone}


def infers_types(changed: Mapping[str, str]) -> bool:
    return not re.fullmatch(_OFF, changed.get(INFER_TYPES, ""), re.IGNORECASE)


def timeout_seconds(settings: Mapping[str, str]) -> float | None:
    match = _DURATION.fullmatch(settings["statement_timeout"].lower())
    return (int(match[1]) * _SECONDS[match[2]] or None) if match else None


def _parse_options(text: str) -> dict[str, str]:
    """Parses "-c name=value --name=value", where a backslash escapes a space."""
    if not _OPTIONS.fullmatch(text):
        raise Failure.INVALID_PARAMETER.error("cannot parse the connection options", hint="use the form: -c name=value")
    return {
        name.lower().replace("-", "_"): re.sub(r"\\(.)", r"\1", value) for name, value in _OPTION.findall(text.lstrip())
    }
