"""Defines the interface through which a runbook calls the admin API on an operator's behalf."""

from collections.abc import Callable, Mapping
from contextlib import AbstractAsyncContextManager
from typing import Any, Protocol

from dwd.base.frozen import frozen
from dwd.meta.core.control.rows import Role


@frozen
class Method:
    """Describes a unary method of the admin API.

    `fields` and `answers` name the fields of its request and its response. `reads` is true if the method is read-only.
    """

    fields: frozenset[str]
    answers: frozenset[str]
    reads: bool
    validate: Callable[[Mapping[str, Any]], object]
    """Raises InvalidArgument unless the JSON is a valid request for the method."""


@frozen
class Verbs:
    """The job kinds ("node.drain") and API methods ("Admin/CreateBucket") that runbooks can use."""

    jobs: frozenset[str]
    methods: Mapping[str, Method]


@frozen
class Actor:
    """An operator or token. `person` is the operator responsible for it, or "" if that is no longer known."""

    name: str
    role: Role
    person: str


class AdminPort(Protocol):
    """Calls the admin API of this node."""

    @property
    def verbs(self) -> Verbs:
        """The job kinds and admin API methods that a runbook step can name."""
        ...

    async def identify(self, name: str, *, since: int | None = None) -> Actor:
        """Reads a caller's current role from the control Raft group.

        Raises PermissionDenied if the caller is inactive, or was created after the timestamp `since`.
        """
        ...

    def require(self, actor: Actor, verb: str) -> None:
        """Raises PermissionDenied unless the actor may start this kind of job, or call this method."""
        ...

    def starting(self, actor: Actor, kind: str, arguments: Mapping[str, str]) -> AbstractAsyncContextManager[None]:
        """Returns a context manager inside which the caller starts a job.

        It authorizes and audits the start like a StartJob call, and raises if the start is denied.
        """
        ...

    async def call(self, actor: Actor, method: str, request: Mapping[str, Any]) -> dict[str, Any]:
        """Calls an admin method as `actor`, and returns the response as JSON.

        Raises the errors of `require`, `Method.validate` and the method itself.
        """
        ...
