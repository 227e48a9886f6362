"""Provides two dataclass decorators: `frozen` speeds up imports, and `fast_dataclass` speeds up instantiation.

`dataclasses` compiles six methods for each class. A daemon defines over a thousand classes and never uses most of them,
so `frozen` delays generating each method until its first use.

Hazard: an invalid declaration, such as a mutable default, is also detected only at first use. A test therefore uses
every class. `InitVar`, `__hash__ = None` and `copy.replace` are not supported.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import MISSING, FrozenInstanceError, dataclass, field, fields, is_dataclass
from functools import partial
from types import FunctionType
from typing import Any, cast, dataclass_transform, overload

_OPTIONS_BY_MEMBER: Mapping[str, tuple[str, ...]] = {
    "__repr__": ("repr",),
    "__eq__": ("eq",),
    "__hash__": ("unsafe_hash",),
    "__getstate__": ("frozen", "slots"),
    "__setstate__": ("frozen", "slots"),
    "__match_args__": (),
    "__dataclass_fields__": (),
    "__dataclass_params__": ("frozen",),
}
"""Maps each member that `dataclass` generates to the options that are needed for it."""
_FROM_FACTORY = object()


@overload
def frozen[T](kind: type[T], /) -> type[T]: ...
@overload
def frozen[T](*, kw_only: bool) -> Callable[[type[T]], type[T]]: ...
@dataclass_transform(frozen_default=True, kw_only_default=True, field_specifiers=(field,))
def frozen[T](kind: type[T] | None = None, /, *, kw_only: bool = True) -> type[T] | Callable[[type[T]], type[T]]:
    """Behaves like `dataclass(frozen=True, slots=True, kw_only=True)`. Methods that the class defines are kept."""
    return partial(_rebuild_with_slots, kw_only=kw_only) if kind is None else _rebuild_with_slots(kind, kw_only=kw_only)


def _rebuild_with_slots[T](kind: type[T], *, kw_only: bool) -> type[T]:
    names = [name for name, annotation in kind.__annotations__.items() if "ClassVar[" not in str(annotation)]
    body = {name: value for name, value in vars(kind).items() if name not in {"__dict__", "__weakref__"}}
    defaults = {name: body.pop(name) for name in names if name in body}
    inherited = {slot for base in kind.__mro__[1:] for slot in vars(base).get("__slots__", ())}
    missing = [name for name in ("__init__", *_OPTIONS_BY_MEMBER) if body.get(name) is None]
    body |= {name: _DeferredMember(defaults, kw_only=kw_only) for name in missing}
    body["__slots__"] = tuple(name for name in names if name not in inherited)
    body["__qualname__"] = kind.__qualname__
    body["__setattr__"] = body["__delattr__"] = _refuse_change
    return cast("type[T]", type(cast("Any", kind))(kind.__name__, kind.__bases__, body))


class _DeferredMember:
    """A descriptor that, on first access, replaces itself with the member that `dataclass` would generate."""

    __slots__ = ("_defaults", "_kind", "_kw_only", "_name")

    def __init__(self, defaults: Mapping[str, object], *, kw_only: bool) -> None:
        self._defaults, self._kw_only = defaults, kw_only

    def __set_name__(self, kind: type, name: str) -> None:
        self._kind, self._name = kind, name

    def __get__(self, instance: object, owner: type) -> object:
        if self._name == "__init__":
            member = _compile_init(self._kind)
        else:
            options = {"init": False, "repr": False, "eq": False} | dict.fromkeys(_OPTIONS_BY_MEMBER[self._name], True)
            template: type = dataclass(kw_only=self._kw_only, **options)(self._build_template_class())
            member = vars(template)[self._name]  # without a reference, the garbage collector could empty the class
        setattr(self._kind, self._name, member)
        return member.__get__(instance, owner) if isinstance(member, FunctionType) else member

    def _build_template_class(self) -> type:
        """Builds a plain class with the same fields. It has no bases, so it is not listed among their subclasses."""
        kind = self._kind
        inherited = {spec.name: spec for base in kind.__mro__[:0:-1] if is_dataclass(base) for spec in fields(base)}
        body: dict[str, object] = {name: spec for name, spec in inherited.items() if name not in kind.__annotations__}
        body |= self._defaults
        body["__annotations__"] = {name: spec.type for name, spec in inherited.items()} | kind.__annotations__
        # Without a docstring, `dataclass` would take the time to write one.
        body |= {"__module__": kind.__module__, "__qualname__": kind.__qualname__, "__doc__": kind.__name__}
        return type(kind.__name__, (), body)


def _compile_init(kind: type) -> object:
    """Returns the `__init__` of a frozen dataclass. To generate it, `dataclass` would compile two more methods."""
    scope: dict[str, Any] = {"__name__": kind.__module__, "__set__": object.__setattr__, "__factory__": _FROM_FACTORY}
    specs, keywords, lines = fields(kind), list[str](), list[str]()
    positional = [own := "__self__" if any(spec.name == "self" for spec in specs) else "self"]
    for spec in specs:
        name = parameter = value = spec.name
        default = f"__default_{name}__"
        if spec.default_factory is not MISSING:
            scope[default], parameter = spec.default_factory, f"{name}=__factory__"
            value = f"{default}() if {name} is __factory__ else {name}" if spec.init else f"{default}()"
        elif spec.default is not MISSING:
            scope[default], parameter = spec.default, f"{name}={default}"
            value = name if spec.init else default
        elif not spec.init:
            continue
        if spec.init:
            (keywords if spec.kw_only else positional).append(parameter)
        lines.append(f"__set__({own}, {name!r}, {value})")
    lines.append(f"{own}.__post_init__()" if hasattr(kind, "__post_init__") else "pass")
    parameters = ", ".join((*positional, "*", *keywords) if keywords else positional)
    # nosemgrep: eval - the text holds only the names of the fields that the class declares
    exec(f"def __init__({parameters}): {'; '.join(lines)}", scope)  # noqa: S102 - as dataclasses does
    method = scope["__init__"]
    method.__qualname__ = f"{kind.__qualname__}.__init__"
    method.__annotations__ = {spec.name: spec.type for spec in specs if spec.init} | {"return": None}
    return method


@dataclass_transform(frozen_default=True, kw_only_default=True, field_specifiers=(field,))
def fast_dataclass[T](kind: type[T]) -> type[T]:
    """Makes a dataclass with slots and keyword-only fields, which is compared and hashed by its fields.

    Use it for values that every request creates. Only the type checker enforces that it is frozen. That makes an
    instance twice as fast to create as with `frozen`.
    """
    return dataclass(slots=True, kw_only=True, unsafe_hash=True)(kind)


def _refuse_change(_self: object, name: str, _value: object = None) -> None:
    raise FrozenInstanceError(f"cannot change field {name!r}")
