"""Holds the declarations of all features, by name. `dwd.node.features` registers them, once in each process.

Invariants:
* Calls to an unregistered method are refused.
* Only admins may manage jobs of an unregistered kind.
"""

from collections.abc import Iterable
from typing import Any

from dwd.api.plugins.access import ADMINS, PREFIX, Access, make_role_error
from dwd.api.plugins.feature import Feature, JobSpec, Service
from dwd.base.errors import InvariantViolation
from dwd.base.settings.declaration import AnySetting
from dwd.meta.core.control.rows import Role
from dwd.runtime import lazy

REGISTERED: dict[str, Feature] = {}
SERVICES: dict[str, Service] = {}
METHODS: dict[str, Access] = {}
"""Who may call each method, by the method's gRPC path."""
BUILDS: dict[str, str] = {}
"""The import path of each servicer's factory. The key is a service name, or a method such as "Admin/NodeStatus"."""
AUDITED_FIELDS: set[str] = set()
AUDITED_JOB_ARGUMENTS: set[str] = set()
JOBS: dict[str, JobSpec] = {}
CATALOGUE: dict[str, AnySetting] = {}
"""The cluster settings, sorted by name."""


def register(*features: Feature) -> None:
    """Registers features. Raises InvariantViolation for a duplicate name or an unregistered dependency."""
    for feature in features:
        if missing := set(feature.needs) - REGISTERED.keys():
            raise InvariantViolation(f"the feature {feature.name} must come after {', '.join(sorted(missing))}")
        _add(REGISTERED, (feature,))
        _add(SERVICES, feature.services)
        _add(JOBS, feature.jobs)
        _add(CATALOGUE, feature.settings)
        AUDITED_FIELDS.update(feature.audited_fields.split())
        AUDITED_JOB_ARGUMENTS.update(feature.audited_arguments.split())
        for service in feature.services:
            BUILDS[service.name] = service.build
            BUILDS.update((f"{service.name}/{method}", build) for method, build in service.builds.items())
            METHODS.update((f"{PREFIX}{service.name}/{method}", access) for method, access in service.access.items())
        for extension in feature.extensions:
            extension.point.registered.append(extension)
    for name in sorted(CATALOGUE):
        CATALOGUE[name] = CATALOGUE.pop(name)


def service_descriptor(name: str) -> Any:
    """Returns the protobuf descriptor of a service such as "Jobs". Raises KeyError, Unavailable."""
    return lazy.load_now(f"dwd.pb.admin.v1.{SERVICES[name].proto}_pb2:DESCRIPTOR").services_by_name[name]


def method_descriptor(method: str) -> Any:
    """Returns the protobuf descriptor of a method such as "Jobs/StartJob"."""
    service, _, name = method.partition("/")
    return service_descriptor(service).methods_by_name[name]


def require_may_call(role: Role, method: str) -> None:
    """Raises PermissionDenied unless an operator with this role may call the method."""
    roles = METHODS[method].roles
    if role not in roles:
        raise make_role_error(role, f"is not allowed to call {method.rpartition('/')[2]}", roles)


def job_roles(kind: str) -> frozenset[Role]:
    """Returns who may start, pause, resume and cancel jobs of this kind."""
    return JOBS[kind].roles if kind in JOBS else ADMINS


def _add(table: dict[str, Any], declared: Iterable[Any]) -> None:
    for entry in declared:
        if table.setdefault(entry.name, entry) is not entry:
            raise InvariantViolation(f"{entry.name} is declared twice")
