"""Stores the attributes of IAM entities in the control Raft group, from its schema version 19 on.

The table `iam` has one row per attribute, with the key (entity kind, entity name, attribute).

Hazard: references between entities are checked only for changes made in this region. After changes from another region
are merged, an entity may refer to one that no longer exists.
"""

from dwd.base.errors import AlreadyExists, Busy, Conflict, NotFound
from dwd.base.migrations import Scope
from dwd.base.units import join_first_few
from dwd.meta.core.control.api_tokens import disable_sso_provider
from dwd.meta.core.control.iam.details import PATH, compute_digest
from dwd.meta.core.control.iam.entities import (
    BUILT_IN_POLICIES,
    CREATED,
    ISSUER,
    KEYS,
    LDAP_LOGIN,
    VERSION,
    Attributes,
    Entity,
    IamEdit,
    Verb,
)
from dwd.meta.core.control.state import Control, Part, check_blob, check_name
from dwd.meta.core.migrations.migration import Migration
from dwd.meta.core.tx import Reader, has_version

ENTITIES_MAX = 5_000
"""The maximum number of entities of each kind, except users and keys."""
REFERENCES_MAX = {Entity.POLICY: 20, Entity.PROVIDER: 1, Entity.GROUP: 20, Entity.ROLE: 100}
_TABLE = """
CREATE TABLE iam (
    kind INTEGER NOT NULL,
    name TEXT NOT NULL,
    attribute TEXT NOT NULL,
    value TEXT NOT NULL,
    PRIMARY KEY (kind, name, attribute)
) STRICT, WITHOUT ROWID
"""
_REQUIRE_EMPTY = (
    "CREATE TABLE iam_rows (number INTEGER CHECK (number = 0))",
    "INSERT INTO iam_rows SELECT count(*) FROM iam",
    "DROP TABLE iam_rows",
)
"""SQL statements that fail if any IAM row exists, and thereby block a downgrade.

An earlier version would give a restricted access key all the rights of its user.
"""
_PAGE = """
SELECT name FROM (
    SELECT name FROM users WHERE ?1 = ?2 UNION ALL SELECT name FROM iam WHERE kind = ?1 AND attribute = ?3
) AS entity
WHERE (name COLLATE NOCASE, name) >= (?4, ?4) AND (?5 = '/' OR EXISTS (
    SELECT 1 FROM iam WHERE kind = ?1 AND name = entity.name AND attribute = ?6 AND instr(value, ?5) = 1
))
ORDER BY name COLLATE NOCASE, name LIMIT ?7
"""

MIGRATION = Migration(
    number=3,
    name="iam-entities",
    version=VERSION,
    scopes=(Scope.CONTROL,),
    forward=(_TABLE, "CREATE INDEX iam_attribute ON iam (attribute)"),
    holds="NOT EXISTS (SELECT 1 FROM iam)",
    backward=(*_REQUIRE_EMPTY, "DROP TABLE iam"),
)


def is_supported(reader: Reader) -> bool:
    return has_version(reader, VERSION)


def read_attributes(reader: Reader, kind: Entity, name: str) -> dict[str, str]:
    """Returns an entity's attributes, or an empty dict if it does not exist."""
    statement = "SELECT attribute, value FROM iam WHERE kind = ? AND name = ? ORDER BY 1"
    return {key: value for key, value in reader.rows(statement, (kind, name))} if is_supported(reader) else {}  # noqa: C416


def list_names(reader: Reader, kind: Entity, attribute: str = CREATED) -> list[str]:
    """Returns the names of the entities of one kind that have the attribute."""
    statement = "SELECT name FROM iam WHERE attribute = ? AND kind = ? ORDER BY 1"
    return [name for (name,) in reader.rows(statement, (attribute, kind))] if is_supported(reader) else []


def group_users_by_login(reader: Reader) -> dict[str, list[str]]:
    """Returns the directory's users by their case-folded login."""
    statement = "SELECT name, value FROM iam WHERE attribute = ? AND kind = ? ORDER BY 1"
    users: dict[str, list[str]] = {}
    for name, login in reader.rows(statement, (LDAP_LOGIN, Entity.USER)) if is_supported(reader) else ():
        users.setdefault(login.casefold(), []).append(name)
    return users


def list_with_prefix(reader: Reader, prefix: str, only: Entity | None = None) -> list[tuple[Entity, str]]:
    """Returns the entities, of all kinds or `only` of one, that have an attribute whose name starts with `prefix`."""
    statement = (
        "SELECT DISTINCT kind, name FROM iam WHERE attribute >= ? AND attribute < ? AND kind = coalesce(?, kind) "
        "ORDER BY 1, 2"
    )
    rows = reader.rows(statement, (prefix, prefix + "\U0010ffff", only)) if is_supported(reader) else ()
    return [(Entity(kind), name) for kind, name in rows]


def list_page(reader: Reader, kind: Entity, start: str, path_prefix: str, limit: int) -> list[str]:
    """Returns names from `start` on. They are sorted without regard to case, and then with upper case first."""
    parameters = kind, Entity.USER, CREATED, start, path_prefix, PATH, limit
    return [name for (name,) in reader.rows(_PAGE, parameters)]


def describe_entities(reader: Reader) -> list[str]:
    """Returns the kind and name of every entity that has attributes."""
    rows = reader.rows("SELECT DISTINCT kind, name FROM iam ORDER BY 1, 2") if is_supported(reader) else ()
    return [f"{Entity(kind).label} {name}" for kind, name in rows]


def write(control: Control, kind: Entity, name: str, wanted: Attributes) -> None:
    """Replaces all attributes of an entity.

    If that removes or replaces an identity provider, the operators who signed in through it are signed out.
    """
    if is_supported(control.tx):
        old = read_attributes(control.tx, kind, name) if kind is Entity.PROVIDER else {}
        if old and (any(wanted.get(key) != old.get(key) for key in (CREATED, ISSUER)) or wanted.get(KEYS)):
            disable_sso_provider(control, name)
        control.tx.run("DELETE FROM iam WHERE kind = ? AND name = ?", (kind, name))
        control.tx.run_many("INSERT INTO iam VALUES (?, ?, ?, ?)", [(kind, name, *item) for item in wanted.items()])
        control.touched.add(Part.USERS)


def apply_edit(control: Control, edit: IamEdit) -> None:
    """Applies one edit. Raises the errors that ChangeIam documents."""
    tx, kind, name = control.tx, edit.kind, edit.name
    check_name(name, f"the name of a {kind.label}")
    if edit.verb is Verb.CREATE:
        _require_creatable(tx, kind, name)
    elif not _exists(tx, kind, name):
        raise not_found_error(kind, name)
    if edit.expected and edit.expected != compute_digest(read_attributes(tx, kind, name)):
        raise Conflict("iam.changed", f"{kind.label} {name} was changed at the same time", hint="try again")
    if edit.verb is Verb.DELETE:
        _require_unused(tx, kind, name)
        write(control, kind, name, {})
        return
    changes = {change.name: change.value for change in edit.attributes}
    wanted = {key: value for key, value in (read_attributes(tx, kind, name) | changes).items() if value}
    check_blob("".join(wanted.values()).encode())
    for target_kind, limit in REFERENCES_MAX.items():
        for target in target_kind.list_referenced({key: value for key, value in changes.items() if value}):
            if not _exists(tx, target_kind, target) and not _is_built_in(target_kind, target):
                raise not_found_error(target_kind, target)
        if len(target_kind.list_referenced(wanted)) > limit:
            raise Busy("iam.limit", f"a {kind.label} can refer to at most {limit} of the kind {target_kind.label}")
    write(control, kind, name, wanted)


def not_found_error(kind: Entity, name: str) -> NotFound:
    noun = "oidc" if kind is Entity.PROVIDER else kind.label
    return NotFound("iam.not_found", f"{kind.label} {name[:128]!r} not found", hint=f"see `dwctl {noun} list`")


def _exists(reader: Reader, kind: Entity, name: str) -> bool:
    if kind is Entity.USER:
        return reader.row("SELECT 1 FROM users WHERE name = ?", (name,)) is not None
    if kind is Entity.KEY:
        return reader.row("SELECT 1 FROM access_keys WHERE access_key = ?", (name,)) is not None
    return bool(read_attributes(reader, kind, name))


def _is_built_in(kind: Entity, name: str) -> bool:
    return kind is Entity.POLICY and name in BUILT_IN_POLICIES


def _require_creatable(reader: Reader, kind: Entity, name: str) -> None:
    if kind.has_own_table or _exists(reader, kind, name) or _is_built_in(kind, name):
        raise AlreadyExists("iam.exists", f"{kind.label} {name} already exists", hint="choose another name")
    if len(list_names(reader, kind)) >= ENTITIES_MAX:
        raise Busy("iam.limit", f"a cluster can have at most {ENTITIES_MAX} of the kind {kind.label}")


def _require_unused(reader: Reader, kind: Entity, name: str) -> None:
    if holders := [
        f"{entity.label} {label}" for entity in Entity for label in list_names(reader, entity, kind.reference(name))
    ]:
        message = f"{kind.label} {name} is in use by {join_first_few(holders)}"
        raise Conflict("iam.in_use", message, hint="remove it from those first")
