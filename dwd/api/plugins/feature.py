"""The types with which a feature declares its services, jobs, workers and settings.

A declaration is plain data, so tools can read it without a running node. It refers to code by import path
(`dwd.runtime.lazy`), and the code is imported on first use. A `build` or `start` path names a callable that takes the
node's `FeatureContext`. The callable may be async, and runs once on each node.
"""

from collections.abc import Callable, Mapping
from dataclasses import field
from typing import Any

from dwd.api.plugins.access import Access, decode_access
from dwd.base.frozen import frozen
from dwd.base.settings.declaration import AnySetting
from dwd.meta.core.control.rows import Role
from dwd.meta.core.control.state import Part
from dwd.pb.admin.access import SERVICES
from dwd.runtime import lazy
from dwd.runtime.pacing import PACE_DEFAULT

Condition = Callable[[Any], bool]
"""A predicate on the node's context that says whether something is in use. It reads only state in memory."""


def always(_context: object) -> bool:
    return True


def has_records(*kinds: str) -> Condition:
    """Returns a condition that is true while the control Raft group stores a record of one of these kinds.

    Features keep their own state in such records, so this tells whether a feature is in use.
    """
    return lambda context: any(map(context.meta.view.has_records, kinds))


@frozen
class Service:
    """A service of the admin API. It is served over gRPC and REST, and to the console and to runbooks."""

    name: str
    proto: str
    """The file in proto/dwd/admin/v1 that defines the service, without the extension."""
    build: str
    access: Mapping[str, Access]
    """Who may call each method. Nobody may call a method that is not listed."""
    builds: Mapping[str, str] = field(default_factory=dict)
    """The import paths of separate servicer factories for individual methods, by method name.

    Calling such a method loads only its small servicer, not the full one in `build`.
    """


def declare_service(name: str, build: str, *, builds: Mapping[str, str] | None = None) -> Service:
    """Returns a service with the rights that its .proto file declares. Raises KeyError before `make proto` has run."""
    proto, options = SERVICES[name]
    access = {method: decode_access(option) for method, option in options.items()}
    return Service(name=name, proto=proto, build=build, access=access, builds=builds or {})


@frozen(kw_only=False)
class JobSpec:
    """A kind of job, and the roles that may start, pause, resume and cancel it."""

    name: str
    roles: frozenset[Role]
    build: str
    """The import path of a factory that returns job implementations, including the one for this kind."""
    endless: bool = False
    """Whether jobs of this kind mostly wait, and so do not count against a node's limit of running jobs."""
    costly_plan: bool = False
    """Whether planning is expensive. If so, only the roles that may start the job may plan it."""
    starts: Mapping[str, str] = field(default_factory=dict)
    """The job arguments that start a follow-up job, each with the kind of that job.

    A caller who passes such an argument needs permission for that kind too.
    """
    check_start: str = ""
    """The import path of a check that raises to refuse starting the job.

    It is an async function that takes the context and the caller's role.
    """
    check_change: str = ""
    """The import path of a check that raises to refuse pausing, resuming or canceling the job.

    It is an async function that takes the context, the caller's role and the job's stored `JobRow`.
    """


@frozen(kw_only=False)
class WorkerSpec:
    """A background worker. It is listed as idle until the condition `when` first holds, and runs from then on.

    It starts only after the node accepts connections and has a replica of the control group. At shutdown, it stops
    after the listeners have drained.
    """

    name: str
    build: str
    """The import path of a factory that returns workers, including this one."""
    when: Condition = always
    pace: float = PACE_DEFAULT
    wakes_on: frozenset[Part] = frozenset()
    exists: Condition = always
    """A condition that is tested once, when the node starts. If it is false, the worker is not even listed."""
    calls_listeners: bool = False
    """Whether the worker sends requests to its own node, and so must stop before the listeners drain."""


@frozen(kw_only=False)
class Extension:
    """One entry that a feature adds to an extension point. `reference` is the import path of the added object."""

    point: ExtensionPoint[Any]
    reference: str
    when: Condition


class ExtensionPoint[T]:
    """A list that features add to, such as console pages or alert rules. Entries are in registration order."""

    def __init__(self) -> None:
        self.registered: list[Extension] = []

    def add(self, reference: str, *, when: Condition = always) -> Extension:
        """Returns an entry for `Feature.extensions`. The entry takes effect only when its feature is registered."""
        return Extension(self, reference, when)

    async def load_active(self, context: object) -> list[T]:
        """Imports and returns the registered extensions whose `when` condition holds. Raises Unavailable."""
        return [await lazy.load(extension.reference) for extension in self.registered if extension.when(context)]

    def load_all(self) -> list[T]:
        """Imports all registered extensions on the calling thread, ignoring `when`. Raises Unavailable."""
        return [lazy.load_now(extension.reference) for extension in self.registered]


@frozen
class Feature:
    """Everything that one folder of `dwd.features` adds to a node."""

    name: str
    needs: tuple[str, ...] = ()
    """The features that this feature depends on. They start before it, and stop after it."""
    services: tuple[Service, ...] = ()
    jobs: tuple[JobSpec, ...] = ()
    workers: tuple[WorkerSpec, ...] = ()
    settings: tuple[AnySetting, ...] = ()
    admin_only: tuple[str, ...] = ()
    """Name prefixes of the settings and workers that only admins may change or pause."""
    audited_fields: str = ""
    """The text fields of this feature's requests that the audit log may record, separated by spaces.

    They are added to the built-in list of such fields. A listed name applies to the requests of all services, not only
    this feature's. So no service may use a field of that name for a secret.
    """
    audited_arguments: str = ""
    """The arguments of this feature's jobs that the audit log may record. The rules of `audited_fields` apply."""
    declared_fields: tuple[str, ...] = ()
    """The import paths of the feature's validated input fields, for `dwctl validate`.

    One path per module is enough, because importing a module registers all of its fields.
    """
    extensions: tuple[Extension, ...] = ()
    start: str = ""
    """The import path of a function that runs before the node accepts requests.

    It sets up anything that must already be in effect for the first request.
    """
    removes_protection: Mapping[str, bool] = field(default_factory=dict)
    """Whether each method that changes something (as "Service/Method"), job and setting can remove protection.

    If so, using it raises an alert and obeys `approvals.delay`. One that is left out alerts while a delay is set.
    """
