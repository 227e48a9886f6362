"""Determines which compliance checks apply to each bucket, and builds the errors for refused requests."""

from collections.abc import Iterable, Mapping
from functools import cache

from dwd.base.errors import PermissionDenied
from dwd.base.formats.compliance import REFUSAL, CheckId, Framework, Scope
from dwd.base.settings.frameworks import ENABLED, parse_framework_key
from dwd.base.settings.proposal import Texts
from dwd.features.compliance.enforcement.core.catalogue import checks_of

SCOPES_MAX = 200
"""The maximum number of scopes (a framework on a bucket or the cluster), since each is assessed separately.

To cover more buckets, enable the framework for the whole cluster.
"""

Guard = Mapping[CheckId, Framework]
"""The checks that apply to a bucket or the cluster, each with the first framework that requires it."""


class Switches:
    """The frameworks and checks that the stored settings enable, for the cluster and for each bucket."""

    def __init__(self, texts: Mapping[str, str]) -> None:
        stored = Texts(texts)
        named = dict.fromkeys(filter(None, map(parse_framework_key, sorted(texts))))
        self.scopes = tuple(
            scope for scope in named if ENABLED[scope.framework].effective_value(stored, bucket=scope.bucket)
        )
        self.anywhere = _collect_checks(frozenset(scope.framework for scope in self.scopes))
        self.cluster = _collect_checks(self.frameworks(""))
        self._buckets = {scope.bucket: _collect_checks(self.frameworks(scope.bucket)) for scope in self.scopes}

    def frameworks(self, bucket: str) -> frozenset[Framework]:
        return frozenset(scope.framework for scope in self.scopes if scope.bucket in {"", bucket})

    def checks_for(self, bucket: str) -> Guard:
        return self._buckets.get(bucket, self.cluster)

    def scopes_requiring(self, check: CheckId) -> Iterable[Scope]:
        """Yields the enabled scopes whose framework requires the check."""
        return (scope for scope in self.scopes if check in checks_of(scope.framework))


def is_framework_setting(key: str) -> bool:
    return parse_framework_key(key) is not None


def refusal(check: CheckId, framework: Framework | None, what: str, *, hint: str) -> PermissionDenied:
    """Builds the error for a refused request. `framework` is None for anonymous callers, to hide it from them."""
    control = f"{framework.label}, {check}" if framework else check
    return PermissionDenied(REFUSAL + check, f"{control}: {what}", hint=hint, check=check.value)


def describe_scope(scope: Scope) -> str:
    return f"bucket {scope.bucket}" if scope.bucket else "the cluster"


@cache
def _collect_checks(frameworks: frozenset[Framework]) -> Guard:
    return {
        check: framework
        for framework in reversed(Framework)
        if framework in frameworks
        for check in checks_of(framework)
    }
