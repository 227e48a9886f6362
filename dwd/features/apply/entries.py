"""Converts the entries of a cluster configuration file to and from JSON. An entry describes one resource.

Invariant: the output never contains a secret.
"""

import json
import re
from functools import cache
from hashlib import sha256
from typing import Any, get_args

from pydantic import SecretStr, TypeAdapter

from dwd.api.admin.kinds.handler import Entry, InvalidField
from dwd.base.cluster_file.problems import REFERENCE_HINT, SECRET
from dwd.base.cluster_file.spellings import normalize_spelling
from dwd.base.cluster_file.transfer import ENTRY_VALUES_MAX
from dwd.base.errors import InvalidArgument
from dwd.base.parse_limits import count_values

Fields = dict[str, str]


def require_small_entry(content: str) -> None:
    """Raises InvalidArgument if an entry's JSON has too many values to be validated in bounded memory."""
    if count_values(content) > ENTRY_VALUES_MAX:
        message = f"the entry has more than {ENTRY_VALUES_MAX:,} values"
        raise InvalidArgument("config.too_large", message, hint="shorten its lists")


class EntryFormat:
    def __init__(self, model: Any) -> None:
        self.adapter: TypeAdapter[Any] = TypeAdapter(model)
        self._model = model
        self._fields = getattr(model, "model_fields", {})
        self.secrets = [
            key for key, field in self._fields.items() if SecretStr in (field.annotation, *get_args(field.annotation))
        ]
        exempt = {"enabled", *self.secrets, *getattr(model, "never_reset", ())}
        self.resettable = [key for key, field in self._fields.items() if not (key in exempt or field.is_required())]
        """The fields that return to their defaults if they are null, or omitted from a file that is pruned."""

    def parse(self, value: Any, current: Any) -> Any:
        """Validates a JSON value as an entry whose secrets are given or stored. Raises as `validate` does."""
        entry = self.validate(value)
        self.require_secrets(entry, current)
        return entry

    def validate(self, value: Any) -> Any:
        """Validates a JSON value as an entry. Raises InvalidArgument or pydantic's ValidationError."""
        require_small_entry(json.dumps(value))
        if not (self._fields and isinstance(value, dict | None)):
            return self.adapter.validate_python(value)
        given = value or {}
        nulls = {key for key, item in given.items() if item is None and key in self.resettable}
        stated = {key: self._unwrap_secret(key, item) for key, item in given.items() if key not in nulls}
        entry = self.adapter.validate_python(normalize_spelling(self._model, stated))
        dependents = (key for key, others in entry.depends_on.items() if nulls.intersection(others))
        entry.model_fields_set.update(nulls, dependents)
        return entry

    def find_omitted(self, given: Any, current: Any) -> dict[str, Any]:
        """Returns the stored values that an entry keeps because it omits their fields, except the defaults."""

        def is_kept(key: str) -> bool:
            others = given.model_fields_set.intersection(given.depends_on.get(key, ()))
            return all(getattr(given, other) == getattr(current, other) for other in others)

        omitted = (key for key in self.resettable if key not in given.model_fields_set)
        return {key: old for key in omitted if (old := getattr(current, key)) != getattr(given, key) and is_kept(key)}

    def list_missing_secrets(self, entry: Any, current: Any) -> list[str]:
        """Returns the fields that ask to keep a stored secret, although `current` has none."""
        return [
            key
            for key in self.secrets
            if key in entry.model_fields_set and getattr(entry, key) is None and not getattr(current, key, None)
        ]

    def require_secrets(self, entry: Any, current: Any) -> None:
        for key in self.list_missing_secrets(entry, current):
            hint = "provide the variable or file that is named here"
            raise InvalidField(key, "the secret is missing, and the cluster has none stored", hint=hint)

    def export(self, section: str, name: str, entry: Any) -> Any:
        """Returns the entry as a JSON value. Each secret is replaced by a reference to an environment variable."""
        value = self._dump(entry)
        for key in getattr(entry, "always_exported", ()):
            default = self._fields[key].default
            value.setdefault(key, {} if isinstance(default, Entry) else default)
        for key in self.secrets:
            if getattr(entry, key):
                value[key] = {"from_env": _make_env_name(section, name, key), "keep_stored": True}
        return value

    def compare(self, current: Any, wanted: Any) -> tuple[Fields, Fields]:
        """Returns the fields that differ, before and after. Either entry can be None."""
        before, after = self._list_fields(current, "(stored secret)"), self._list_fields(wanted, "(new secret)")
        equal = {key for key in before if before[key] == after.get(key)}
        equal |= {key for key in self.secrets if getattr(current, key, None) == getattr(wanted, key, None)}
        old, new = (
            {key: json.dumps(value, ensure_ascii=False) for key, value in fields.items() if key not in equal}
            for fields in (before, after)
        )
        return old, new

    def _list_fields(self, entry: Any, mask: str) -> dict[str, Any]:
        if entry is None:
            return {}
        value = self._dump(entry)
        fields = value if isinstance(value, dict) else {"value": value}
        return fields | {key: mask for key in self.secrets if getattr(entry, key)}

    def _dump(self, entry: Any) -> Any:
        hidden = set(self.secrets) or None
        return self.adapter.dump_python(entry, mode="json", by_alias=True, exclude_defaults=True, exclude=hidden)

    def _unwrap_secret(self, key: str, value: Any) -> Any:
        if not (isinstance(value, dict) and SECRET in value):
            if key in self.secrets:
                raise InvalidField(key, "a secret must be a reference", hint=REFERENCE_HINT)
            return value
        if key in self._fields and key not in self.secrets:
            raise InvalidField(key, "only a secret can be a reference", hint="write the value itself")
        return value[SECRET]


find_format = cache(EntryFormat)


def _make_env_name(section: str, name: str, key: str) -> str:
    """Returns the name of the environment variable for a secret.

    Entry names such as a-b and a.b must not share a variable, so a name with unusual characters gets a hash suffix. The
    prefix DWD_ is avoided, because variables with that prefix configure the daemon.
    """
    is_plain = re.fullmatch("[A-Z0-9]+" if section == "keys" else "[a-z0-9-]+", name)
    suffix = "" if is_plain else f"_{sha256(name.encode()).hexdigest()[:6]}"
    return re.sub("[^A-Z0-9]", "_", f"{section}_{name}{suffix}_{key}".upper())
