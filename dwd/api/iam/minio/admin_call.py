"""Defines `AdminCall`, through which a route reads its arguments and reaches the IAM API's actions."""

import json
from collections.abc import Mapping

from pydantic import BaseModel, ConfigDict, ValidationError
from pydantic.alias_generators import to_camel

from dwd.api.admin.context import AdminContext
from dwd.api.admin.rpc.middleware.fields import TEXT_CHARACTERS_MAX
from dwd.api.iam import access
from dwd.api.iam.call import Call, Stored
from dwd.api.iam.parameters import Parameters, validation_error
from dwd.api.s3.exchange import Exchange
from dwd.base.errors import NotFound
from dwd.base.parse_limits import list_errors
from dwd.base.redaction import REDACTED, redact_text
from dwd.meta.core.control.iam.entities import BUILT_IN_POLICIES, Entity
from dwd.meta.core.control.state import NAME_CHARACTERS_MAX
from dwd.objects.iam.stand_in import stands_in_for_minio

_ADMIN, _ORDINARY_ADMIN = "admin", "minio.admin"
"""In MinIO, admin is an ordinary name. Here that user owns the root key, so admin calls get another in its place."""
_REPEATABLE = frozenset({"user", "users", "group", "policy"})
_TARGETS = ("accessKey", "targetUser", "user", "group", "userOrGroup", "bucket", "name")
_WITHHELD = ("secretkey", "description", "comment")


class Body(BaseModel):
    """The JSON body of a call. Unknown fields are refused."""

    model_config = ConfigDict(extra="forbid", alias_generator=to_camel)


class AdminCall(Call):
    """One authorized admin call. Unlike in the IAM API, the case of names matters."""

    def __init__(self, context: AdminContext, exchange: Exchange) -> None:
        self._pairs, self.request = exchange.head.pairs, exchange.request
        pairs = [(name, exchange.head.query[name] if name in _REPEATABLE else value) for name, value in self._pairs]
        if not all(value.isprintable() for _, value in self._pairs):
            raise validation_error("a parameter has a character that is not printable")
        super().__init__(context, Parameters(pairs, b""), exchange.caller.user)
        self.access_key = exchange.caller.access_key
        self._is_admin_taken = stands_in_for_minio(self.view) and bool((row := self.view.user(_ADMIN)) and row.admin)
        self.body = b""
        self._audited: dict[str, str] = {}

    def list_values(self, parameter: str) -> list[str]:
        return list(dict.fromkeys(value for name, value in self._pairs if name == parameter and value))

    def parse_body[B: Body](self, model: type[B]) -> B:
        """Returns the body, and adds it to the audit record. Raises InvalidArgument, which quotes no value."""
        try:
            fields = {name: value for name, value in json.loads(self.body).items() if value not in (None, "")}
            body = model.model_validate_json(json.dumps(fields), strict=True)
        except ValidationError as error:
            problem = list_errors(error)[0]
            place = ".".join(map(str, problem["loc"]))[:NAME_CHARACTERS_MAX] or "the body"
            raise validation_error(f"{place}: {problem['msg']}", "correct it, or leave it out") from None
        except ValueError, AttributeError, RecursionError:
            raise validation_error("the body is not a JSON object") from None
        self.audit(fields)
        return body

    def audit(self, fields: Mapping[str, object]) -> None:
        """Adds arguments to the audit record, without secrets and free text."""
        for name, value in fields.items():
            text = (value if isinstance(value, str) else json.dumps(value))[:TEXT_CHARACTERS_MAX]
            self._audited[name] = REDACTED if name.lower().endswith(_WITHHELD) else redact_text(text)[0]
        self.request.fields = json.dumps(self._audited, ensure_ascii=False, separators=(",", ":"))
        self.request.target = next((self._audited[name] for name in _TARGETS if name in self._audited), "")

    def build_iam_call(self, **parameters: str) -> Call:
        return Call(self.context, Parameters(parameters.items(), b""), self.user)

    def to_stored_name(self, kind: Entity, name: str) -> str:
        return _ORDINARY_ADMIN if self._is_admin_taken and (kind, name) == (Entity.USER, _ADMIN) else name

    def to_shown_name(self, kind: Entity, name: str) -> str:
        return _ADMIN if self._is_admin_taken and (kind, name) == (Entity.USER, _ORDINARY_ADMIN) else name

    def list_holders(self, kind: Entity, reference: str) -> list[str]:
        return [self.to_shown_name(kind, name) for name in self.view.iam_names(kind, reference)]

    def exists(self, kind: Entity, name: str) -> bool:
        name = self.to_stored_name(kind, name)
        is_built_in = kind is Entity.POLICY and name in BUILT_IN_POLICIES
        return is_built_in or (bool(name) and self.resolve(kind, name) == name)

    def read(self, kind: Entity, name: str) -> Stored:
        """Returns an entity. Raises NotFound."""
        if not self.exists(kind, name):
            raise missing_error(kind.label, name)
        name = self.to_stored_name(kind, name)
        return Stored(kind=kind, name=name, attributes=self.view.iam_attributes(kind, name))

    def read_changeable(self, kind: Entity, name: str) -> Stored:
        """Like `read`, but raises PermissionDenied for a protected entity."""
        entity = self.read(kind, name)
        access.require_changeable(self.view, kind, entity.name)
        return entity

    def read_status(self) -> bool:
        """Returns whether the parameter `status` asks to enable something."""
        self.parameters.require("status")
        return self.parameters.choose("status", "enabled", "disabled") == "enabled"


def missing_error(what: str, name: str) -> NotFound:
    """Returns the error for a missing entity. Scripts search for MinIO's wording."""
    message = f"The specified {what} does not exist: {name[:NAME_CHARACTERS_MAX]}"
    if what == "service account":  # Terraform's provider compares the whole message
        message = "The specified service account is not found (Specified service account does not exist)"
    return NotFound("iam.not_found", message, entity=what)
