"""Provides two dataclass decorators that speed up imports. `fast_dataclass` also speeds up instantiation.

`dataclasses` compiles six methods for each class. A daemon defines over a thousand classes and never uses most of them,
so both decorators delay generating each method until its first use.

Hazard: an invalid declaration, such as a mutable default, is detected only by `dataclasses.fields`. A test therefore
calls that for every class. `InitVar`, `KW_ONLY`, `__hash__ = None` and `copy.replace` are not supported.
"""

from annotationlib import Format, get_annotations
from collections.abc import Callable, Mapping
from dataclasses import MISSING, Field, FrozenInstanceError, dataclass, field, fields, is_dataclass
from enum import Enum
from functools import cache, partial
from types import CodeType, FunctionType
from typing import Any, ClassVar, cast, dataclass_transform, get_origin, overload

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


@dataclass_transform(frozen_default=True, kw_only_default=True, field_specifiers=(field,))
def fast_dataclass[T](kind: type[T]) -> type[T]:
    """Makes a dataclass with slots and keyword-only fields, which is compared and hashed by its fields.

    Use it for values that every request creates. Only the type checker enforces that it is frozen. That makes an
    instance twice as fast to create as with `frozen`.
    """
    return _rebuild_with_slots(kind, kw_only=True, is_frozen=False)


def _rebuild_with_slots[T](kind: type[T], *, kw_only: bool, is_frozen: bool = True) -> type[T]:
    annotations = get_annotations(kind, format=Format.FORWARDREF)  # a field may name its own class, or a later one
    types = {name: one for name, one in annotations.items() if not _is_class_variable(one)}
    body = dict(vars(kind))
    for name in ("__dict__", "__weakref__"):
        body.pop(name, None)
    defaults = {name: body.pop(name) for name in types if name in body}
    declaration = _Declaration(types, defaults, kw_only=kw_only, is_frozen=is_frozen)
    inherited = {slot for base in kind.__mro__[1:] for slot in vars(base).get("__slots__", ())}
    for name in ("__init__", *_OPTIONS_BY_MEMBER):
        if body.get(name) is None:
            body[name] = _DeferredMember(name, declaration)
    body["__declaration__"] = declaration
    body["__slots__"] = tuple(name for name in types if name not in inherited)
    body["__qualname__"] = kind.__qualname__
    if is_frozen:
        body["__setattr__"] = body["__delattr__"] = _refuse_change
    declaration.kind = type(cast("Any", kind))(kind.__name__, kind.__bases__, body)
    return cast("type[T]", declaration.kind)


def _is_class_variable(annotation: object) -> bool:
    """The annotation is text in a module with `from __future__ import annotations`."""
    return "ClassVar[" in annotation if isinstance(annotation, str) else get_origin(annotation) is ClassVar


class _Declaration:
    """The fields that one class declares itself, and the options of its decorator."""

    __slots__ = ("defaults", "is_frozen", "kind", "kw_only", "types")
    kind: type

    def __init__(
        self, types: dict[str, Any], defaults: Mapping[str, object], *, kw_only: bool, is_frozen: bool
    ) -> None:
        self.types, self.defaults, self.kw_only, self.is_frozen = types, defaults, kw_only, is_frozen

    def list_fields(self) -> dict[str, Field[Any]]:
        """Returns the fields by name, with inherited ones. Unlike `fields`, it neither builds nor checks a class."""
        specs: dict[str, Field[Any]] = {}
        for base in self.kind.__mro__[:0:-1]:
            if (declaration := vars(base).get("__declaration__")) is not None:
                specs |= declaration.list_fields()
            elif "__dataclass_fields__" in vars(base):
                specs |= {spec.name: spec for spec in fields(base)}
        for name, annotation in self.types.items():
            default = self.defaults.get(name, MISSING)
            spec = specs[name] = default if isinstance(default, Field) else cast("Field[Any]", field(default=default))
            spec.name, spec.type = name, annotation
            if spec.kw_only is MISSING:
                spec.kw_only = self.kw_only
        return specs

    def build_template_class(self) -> type:
        """Builds a plain class with the same fields. It has no bases, so it is not listed among their subclasses."""
        kind = self.kind
        inherited = {spec.name: spec for base in kind.__mro__[:0:-1] if is_dataclass(base) for spec in fields(base)}
        body: dict[str, object] = {name: spec for name, spec in inherited.items() if name not in self.types}
        body |= self.defaults
        body["__annotations__"] = {name: spec.type for name, spec in inherited.items()} | self.types
        # Without a docstring, `dataclass` would take the time to write one.
        body |= {"__module__": kind.__module__, "__qualname__": kind.__qualname__, "__doc__": kind.__name__}
        return type(kind.__name__, (), body)


class _DeferredMember:
    """A descriptor that, on first access, replaces itself with the member that `dataclass` would generate."""

    __slots__ = ("_declaration", "_name")

    def __init__(self, name: str, declaration: _Declaration) -> None:
        self._name, self._declaration = name, declaration

    def __get__(self, instance: object, owner: type) -> object:
        declaration = self._declaration
        if self._name == "__init__":
            member = _build_init(declaration)
        else:
            options = {"init": False, "repr": False, "eq": False} | dict.fromkeys(_OPTIONS_BY_MEMBER[self._name], True)
            template: type = dataclass(kw_only=declaration.kw_only, **options)(declaration.build_template_class())
            member = vars(template)[self._name]  # without a reference, the garbage collector could empty the class
        setattr(declaration.kind, self._name, member)
        return member.__get__(instance, owner) if isinstance(member, FunctionType) else member


class _Source(Enum):
    """The expression from which `__init__` takes the value of the field with a number."""

    ARGUMENT = "field_{0}"
    ARGUMENT_OR_FACTORY = "default_{0}() if field_{0} is from_factory else field_{0}"
    FACTORY = "default_{0}()"
    DEFAULT = "default_{0}"


def _build_init(declaration: _Declaration) -> object:
    """Returns the class's `__init__`. Classes whose fields differ only in names and defaults share a compilation."""
    kind = declaration.kind
    specs = [
        spec
        for spec in declaration.list_fields().values()
        if spec.init or spec.default is not MISSING or spec.default_factory is not MISSING
    ]
    scope: dict[str, Any] = {"__name__": kind.__module__, "from_factory": _FROM_FACTORY}
    names = {"self": "__self__" if any(spec.name == "self" for spec in specs) else "self"}
    shape, defaults = list[tuple[_Source, bool]](), dict[str, object]()
    for number, spec in enumerate(specs):
        names[f"field_{number}"], scope[f"set_{number}"] = spec.name, getattr(kind, spec.name).__set__
        if spec.default_factory is not MISSING:
            source = _Source.ARGUMENT_OR_FACTORY if spec.init else _Source.FACTORY
            scope[f"default_{number}"], defaults[spec.name] = spec.default_factory, _FROM_FACTORY
        else:
            source = _Source.ARGUMENT if spec.init else _Source.DEFAULT
            scope[f"default_{number}"] = defaults[spec.name] = spec.default
        shape.append((source, bool(spec.kw_only)))
    template = _compile_init(tuple(shape), is_frozen=declaration.is_frozen, has_check=hasattr(kind, "__post_init__"))
    code = template.replace(
        co_varnames=tuple(names[name] for name in template.co_varnames),
        co_names=tuple(names.get(name, name) for name in template.co_names),
        co_qualname=f"{kind.__qualname__}.__init__",
    )
    optional = [spec for spec in specs if spec.init and defaults[spec.name] is not MISSING]
    method = FunctionType(code, scope)
    method.__defaults__ = tuple(defaults[spec.name] for spec in optional if not spec.kw_only)
    method.__kwdefaults__ = {spec.name: defaults[spec.name] for spec in optional if spec.kw_only}
    method.__annotations__ = {spec.name: spec.type for spec in specs if spec.init} | {"return": None}
    return method


@cache
def _compile_init(shape: tuple[tuple[_Source, bool], ...], *, is_frozen: bool, has_check: bool) -> CodeType:
    """Compiles an `__init__` for numbered fields. `shape` gives each one's source, and whether it is keyword-only."""
    positional, keywords, lines = ["self"], list[str](), list[str]()
    for number, (source, kw_only) in enumerate(shape):
        if source in {_Source.ARGUMENT, _Source.ARGUMENT_OR_FACTORY}:
            (keywords if kw_only else positional).append(f"field_{number}")
        value = source.value.format(number)
        lines.append(f"set_{number}(self, {value})" if is_frozen else f"self.field_{number} = {value}")
    lines.append("self.__post_init__()" if has_check else "pass")
    parameters = ", ".join((*positional, "*", *keywords) if keywords else positional)
    module = compile(f"def __init__({parameters}): {'; '.join(lines)}", "<string>", "exec")
    return next(constant for constant in module.co_consts if isinstance(constant, CodeType))


def _refuse_change(_self: object, name: str, _value: object = None) -> None:
    raise FrozenInstanceError(f"cannot change field {name!r}")
