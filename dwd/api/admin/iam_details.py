"""Validates and stores paths, tags, inline policies and policy versions, for the IAM API and for cluster files."""

import json
import re
from collections.abc import Mapping
from dataclasses import asdict, field

from dwd.api.admin import iam
from dwd.api.admin.context import AdminContext
from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.seen import hash_seen
from dwd.base.units import KIB
from dwd.meta.core.control.iam import details as stored
from dwd.meta.core.control.iam.entities import DOCUMENT, YES, Attributes, Entity
from dwd.objects.access.document import check_policy_size

TAGS_MAX, INLINE_MAX, VERSIONS_MAX = 50, 20, 5
INLINE_BYTES_MAX = 64 * KIB
TAG_KEY_CHARACTERS_MAX, TAG_VALUE_CHARACTERS_MAX, DESCRIPTION_CHARACTERS_MAX = 128, 256, 1_000
FIRST_VERSION = "v1"
FIELDS = {
    Entity.POLICY: ("path", "tags", "description", "default_version", "versions"),
    Entity.GROUP: ("path", "inline_policies"),
    Entity.ROLE: ("path", "tags", "inline_policies", "description", "any_user"),
    Entity.USER: ("path", "tags", "inline_policies"),
}
_PATH = re.compile(r"/(?:(?!.*[:*])[!-~]{1,510}/)?")
_POLICY_NAME = re.compile(r"[\w+=,.@-]{1,128}", re.ASCII)
_VERSION_ID = re.compile(r"v[1-9][0-9]{0,8}")


@frozen
class Details:
    """An entity's details. The message IamDetails describes the fields."""

    path: str = "/"
    description: str = ""
    tags: Mapping[str, str] = field(default_factory=dict)
    inline_policies: Mapping[str, str] = field(default_factory=dict)
    default_version: str = FIRST_VERSION
    versions: Mapping[str, str] = field(default_factory=dict)
    any_user: bool = False


def decode_details(attributes: Attributes) -> Details:
    default = attributes.get(stored.DEFAULT_VERSION, FIRST_VERSION)
    versions = stored.select_prefixed(attributes, stored.POLICY_VERSION)
    versions.pop(default, None)  # two regions may have used the same ID
    return Details(
        path=attributes.get(stored.PATH, "/"),
        description=attributes.get(stored.DESCRIPTION, ""),
        tags=stored.read_tags(attributes),
        inline_policies=stored.select_prefixed(attributes, stored.INLINE),
        default_version=default,
        versions=versions,
        any_user=stored.ANY_USER in attributes,
    )


async def plan_details(
    kind: Entity, wanted: Details, attributes: Attributes, context: AdminContext | None = None
) -> dict[str, str]:
    """Returns the changes that give an entity with these attributes the wanted details. Raises InvalidArgument."""
    current, defaults = decode_details(attributes), asdict(Details())
    for name, value in asdict(wanted).items():
        _require(name in FIELDS[kind] or value == defaults[name], f"a {kind.label} has no {name}")
    _check_texts(wanted)
    _check_limits(wanted, current)
    old, new = _encode(current), _encode(wanted)
    changes = {key: new.get(key, "") for key in sorted({*old, *new}) if new.get(key, "") != old.get(key, "")}
    accepted = {attributes.get(DOCUMENT), *current.inline_policies.values(), *current.versions.values()}
    for key, document in new.items():
        if key.startswith((stored.INLINE, stored.POLICY_VERSION)) and document not in accepted:
            changes[key] = await validate_document(document, context)
    dated = stored.select_prefixed(attributes, stored.VERSION_CREATED).keys()
    gone = sorted(dated - {wanted.default_version, *wanted.versions})
    return changes | {stored.VERSION_CREATED + version: "" for version in gone}


async def validate_document(document: str, context: AdminContext | None = None) -> str:
    """Validates a policy, and returns it as given, except for leading whitespace. Raises InvalidArgument."""
    check_policy_size(len(document.encode()))
    await iam.validate_policy(document, context)
    text = document.lstrip()
    return text if text.rstrip(" \t\r\n").endswith("}") else text.rstrip()


def keep_wording(document: str, old: str) -> str:
    """Returns the stored text `old` if it is the same JSON value as `document`, and otherwise `document`."""
    return old if old and document and json.loads(old) == json.loads(document) else document


def format_seen(attributes: Attributes) -> str:
    """Returns the text of an entity's details that an edit states it has seen. It is empty if there are none."""
    encoded = sorted(pair for pair in _encode(decode_details(attributes)).items() if pair[1])
    return json.dumps(encoded) if encoded else ""


def hash_details(attributes: Attributes) -> str:
    text = format_seen({name: value for name, value in attributes.items() if value})
    return text and hash_seen(text)


def _encode(details: Details) -> dict[str, str]:
    return {
        stored.PATH: "" if details.path == "/" else details.path,
        stored.DESCRIPTION: details.description,
        stored.DEFAULT_VERSION: "" if details.default_version == FIRST_VERSION else details.default_version,
        stored.ANY_USER: YES if details.any_user else "",
        **{stored.TAG + key: stored.TAG_MARK + value for key, value in details.tags.items()},
        **{stored.INLINE + name: text for name, text in details.inline_policies.items()},
        **{stored.POLICY_VERSION + version: text for version, text in details.versions.items()},
    }


def _check_texts(details: Details) -> None:
    _require(
        _PATH.fullmatch(details.path),
        "a path starts and ends with /, and has up to 512 ASCII characters without space, colon or *",
    )
    text = details.description
    _require(
        len(text) <= DESCRIPTION_CHARACTERS_MAX and re.sub(r"[\t\r\n\xa0]", "", text).isprintable(),
        f"a description has up to {DESCRIPTION_CHARACTERS_MAX} printable characters",
    )
    for key, value in details.tags.items():
        fits = 0 < len(key) <= TAG_KEY_CHARACTERS_MAX and len(value) <= TAG_VALUE_CHARACTERS_MAX
        _require(
            fits and (key + value).isprintable(),
            f"a tag's key has 1 to {TAG_KEY_CHARACTERS_MAX} printable characters, "
            f"and its value up to {TAG_VALUE_CHARACTERS_MAX}",
        )
    for name in details.inline_policies:
        _require(_POLICY_NAME.fullmatch(name), "a policy's name has 1 to 128 letters, digits or characters of _+=,.@-")
    for version in (details.default_version, *details.versions):
        _require(_VERSION_ID.fullmatch(version), "a version's ID is v and a number, such as v2")
    _require(details.default_version not in details.versions, "the default version cannot be among the other versions")


def _check_limits(wanted: Details, current: Details) -> None:
    """Refuses growth beyond a limit. An entity that merged changes have taken beyond one can still shrink."""

    def measure(details: Details) -> list[tuple[int, int, str]]:
        inline = details.inline_policies
        return [
            (len(details.tags), TAGS_MAX, "tags"),
            (len(inline), INLINE_MAX, "inline policies"),
            (len("".join(inline.values()).encode()), INLINE_BYTES_MAX, "bytes of inline policies"),
            (len(details.versions) + 1, VERSIONS_MAX, "versions"),
        ]

    for (size, limit, what), (old_size, _, _) in zip(measure(wanted), measure(current), strict=True):
        if size > max(limit, old_size):
            raise InvalidArgument("iam.too_many", f"at most {limit} {what} are allowed", hint="remove some first")


def _require(holds: object, rule: str) -> None:
    if not holds:
        raise InvalidArgument("iam.invalid", rule, hint="change that value")
