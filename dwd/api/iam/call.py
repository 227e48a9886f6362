"""Defines `Call`, through which an action finds, changes and lists entities."""

import asyncio
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from typing import Any

from dwd.api.admin import iam
from dwd.api.admin.context import AdminContext
from dwd.api.admin.iam_details import Details, decode_details, plan_details
from dwd.api.iam import access
from dwd.api.iam.names import PREDEFINED, format_arn, read_path
from dwd.api.iam.parameters import Parameters, validation_error
from dwd.base.errors import NotFound
from dwd.base.frozen import frozen
from dwd.meta.core.control.iam.entities import Attributes, Entity, IamEdit
from dwd.meta.core.control.state import NAME_CHARACTERS_MAX

ITEMS_DEFAULT, ITEMS_MAX = 100, 1_000
Result = Mapping[str, object]
"""The content of a response. Lists and mappings become nested elements, and None is left out."""


@frozen
class Stored(iam.Stored):
    @property
    def details(self) -> Details:
        return decode_details(self.attributes)


class Call:
    """One authorized request. The local replica has every change that was acknowledged before it."""

    def __init__(self, context: AdminContext, parameters: Parameters, user: str) -> None:
        self.context, self.view, self.parameters, self.user = context, context.meta.view, parameters, user

    def resolve(self, kind: Entity, name: str) -> str:
        """Returns the stored spelling of a name, or an empty string. Case matters only between similar names."""
        if len(name) > NAME_CHARACTERS_MAX or not name.isascii():
            return ""
        if not (self.view.user(name) if kind is Entity.USER else self.view.iam_attributes(kind, name)):
            similar = self.view.list_iam_page(kind, name.upper(), 1)
            name = similar[0] if similar and similar[0].lower() == name.lower() else ""
        return "" if access.is_hidden(kind, name) else name

    def find(self, kind: Entity, default: str = "") -> Stored:
        """Returns the entity that the request names. Raises NotFound or InvalidArgument."""
        if kind is Entity.POLICY:
            given = self.parameters.require("PolicyArn")
            names = filter(None, (*PREDEFINED, self.resolve(kind, given.rpartition("/")[2])))
            name = next((name for name in names if format_arn(self.view, kind, name).lower() == given.lower()), "")
        else:
            field = f"{kind.label.title()}Name"
            given = self.parameters.get(field, default) or self.parameters.require(field)
            name = self.resolve(kind, given)
        if not name:
            raise not_found_error(kind.label, given)
        return Stored(kind=kind, name=name, attributes=self.view.iam_attributes(kind, name))

    def find_changeable(self, kind: Entity, default: str = "") -> Stored:
        """Like `find`, but raises PermissionDenied for a protected entity."""
        entity = self.find(kind, default)
        access.require_changeable(self.view, kind, entity.name)
        return entity

    async def commit(self, *edits: IamEdit) -> None:
        await iam.commit_iam_edits(self.context, *edits)

    async def update(self, entity: Stored, attributes: Attributes | None = None, **details: Any) -> None:
        """Changes attributes and fields of `Details` in one step."""
        changes = await plan_details(entity.kind, replace(entity.details, **details), entity.attributes, self.context)
        await self.commit(entity.build_edit({**changes, **(attributes or {})}))

    def read_page_size(self) -> int:
        return self.parameters.read_number("MaxItems", ITEMS_DEFAULT, 1, ITEMS_MAX)

    def read_marker(self) -> str:
        """Returns the name with which the requested page starts."""
        try:
            return bytes.fromhex(self.parameters.get("Marker")).decode()
        except ValueError:
            raise validation_error("the Marker is not from an earlier response") from None

    def read_path_prefix(self) -> str:
        if not (prefix := self.parameters.get("PathPrefix", "/")).startswith("/"):
            raise validation_error("PathPrefix must start with /")
        return prefix

    def is_in_path(self, kind: Entity, name: str) -> bool:
        return (prefix := self.read_path_prefix()) == "/" or read_path(self.view, kind, name).startswith(prefix)

    def select_page(self, names: Iterable[str], order: Callable[[str], str] = str.lower) -> tuple[list[str], Result]:
        """Returns the requested page of the names, and the fields that lead to the next one."""
        start, size = self.read_marker(), self.read_page_size()
        keys = sorted((order(name), name) for name in names)
        rest = [key[1] for key in keys if not start or key >= (order(start), start)]
        marker = rest[size].encode().hex() if len(rest) > size else None
        return rest[:size], {"IsTruncated": marker is not None, "Marker": marker}

    async def list_page(self, field: str, names: Iterable[str], describe: Callable[[str], object] = str) -> Result:
        page, paging = self.select_page(names)
        members = []
        for name in page:
            members.append(describe(name))
            await asyncio.sleep(0)
        return {field: members, **paging}


def not_found_error(what: str, name: str) -> NotFound:
    return NotFound("iam.not_found", f"The {what} with name {name[:NAME_CHARACTERS_MAX]} cannot be found.")
