"""`frozen` makes classes that behave like the standard library's frozen dataclasses."""

import copy
import gc
import inspect
import pickle
import pkgutil
import weakref
from dataclasses import MISSING, FrozenInstanceError, dataclass, field, fields, is_dataclass, replace
from importlib import import_module
from itertools import product
from typing import Any, ClassVar

import pytest

import dwctl
import dwd
from dwd.base.frozen import fast_dataclass, frozen

STANDARD = dataclass(frozen=True, slots=True, kw_only=True)


def plain(names: str, **members: object) -> Any:
    return type("Row", (), {"__annotations__": dict.fromkeys(names, int), **members})


@pytest.mark.parametrize("names", ["", "a", "ab", "abc"])
@pytest.mark.parametrize("options", [{}, {"repr": False}, {"compare": False}, {"hash": False}])
@pytest.mark.parametrize("decorator", [frozen, fast_dataclass])
def test_values_print_compare_hash_and_copy_as_standard_ones_do(names: str, options: Any, decorator: Any) -> None:
    def observed(declare: Any) -> object:
        kind = declare(plain(names, **{name: field(**options) for name in names[:1]}))
        rows = [kind(**dict(zip(names, values, strict=True))) for values in product((0, 1), repeat=len(names))]
        others = [*map(replace, rows), *map(copy.deepcopy, rows), declare(plain(names))(**dict.fromkeys(names, 0))]
        return [(repr(row), hash(row), [row == other for other in others]) for row in rows]

    assert observed(decorator) == observed(STANDARD)


@pytest.mark.parametrize("kw_only", [True, False])
@pytest.mark.parametrize("init", [True, False])
@pytest.mark.parametrize("options", [{}, {"default": 7}, {"default_factory": list}])
@pytest.mark.parametrize("given", [{}, {"self": 1}, {"self": 1, "b": 2}, {"self": 1, "c": 3}])
def test_constructor_takes_what_a_standard_one_takes(kw_only, init, options, given) -> None:
    def observed(declare: Any) -> object:
        kind = declare(plain(["self", "b"], b=field(init=init, **options)))
        parameters = [(one.name, one.kind, one.annotation) for one in inspect.signature(kind).parameters.values()]
        try:
            first, second = kind(**given), kind(**given)
        except TypeError as error:
            return parameters, str(error).partition("()")[2]
        values = [getattr(row, "b", None) for row in (first, second)]
        return parameters, first.self, values, values[0] is values[1]

    assert observed(frozen(kw_only=kw_only)) == observed(dataclass(frozen=True, slots=True, kw_only=kw_only))


@pytest.mark.parametrize("decorator", [frozen, fast_dataclass])
def test_classes_of_one_shape_keep_their_own_names_and_defaults(decorator: Any) -> None:
    first = decorator(plain(["a", "b"], a=1, b=field(default_factory=list)))
    second = decorator(plain(["field_1", "set_0"], field_1=2, set_0=field(default_factory=dict)))
    assert list(map(repr, (first(), second(), second(field_1=3, set_0=4)))) == [
        "Row(a=1, b=[])",
        "Row(field_1=2, set_0={})",
        "Row(field_1=3, set_0=4)",
    ]


def test_field_can_be_neither_set_nor_deleted() -> None:
    row = frozen(plain("a"))(a=1)
    with pytest.raises(FrozenInstanceError):
        row.a = 2
    with pytest.raises(FrozenInstanceError):
        del row.a


def test_methods_are_kept_when_the_class_defines_them() -> None:
    kind = frozen(plain("a", __repr__=lambda _: "masked", __eq__=lambda *_: True))
    assert (repr(kind(a=1)), kind(a=1), hash(kind(a=1))) == ("masked", kind(a=2), hash((1,)))


@pytest.mark.parametrize(("above", "below"), [(frozen, frozen), (frozen, STANDARD), (STANDARD, frozen)])
def test_subclass_compares_inherited_and_own_fields(above: Any, below: Any) -> None:
    kind = below(type("Child", (above(plain("a")),), {"__annotations__": {"b": int}}))
    assert kind(a=0, b=1) != kind(a=1, b=1) == kind(a=1, b=1) != kind(a=1, b=0)


def test_first_copy_of_the_class_is_freed() -> None:
    kind = plain("a")
    first, kind = weakref.ref(kind), frozen(kind)
    gc.collect()
    assert first() is None


@frozen(kw_only=False)
class Point:
    limit: ClassVar[int] = 9
    x: int
    y: int = 2
    seen: tuple[int, ...] = field(default_factory=tuple, kw_only=True)

    def __post_init__(self) -> None:
        if self.x > self.limit:
            raise ValueError("too far")


@frozen
class Labelled(Point):
    label: str = ""


def test_positional_fields_defaults_and_checks_are_inherited() -> None:
    assert list(inspect.signature(Labelled).parameters) == ["x", "y", "seen", "label"]
    assert (Labelled.__match_args__, Labelled.__slots__) == (("x", "y"), ("label",))
    assert pickle.loads(pickle.dumps(Labelled(1, label="a"))) == Labelled(1, 2, seen=(), label="a")
    with pytest.raises(ValueError, match="too far"):
        Labelled(10)


def test_nothing_is_compiled_before_it_is_used() -> None:
    kind = frozen(plain("a"))
    assert not inspect.isfunction(vars(kind)["__init__"])
    kind(a=1)
    assert [inspect.isfunction(vars(kind)[name]) for name in ("__init__", "__repr__")] == [True, False]
    assert not isinstance(vars(kind)["__dataclass_fields__"], dict)


def test_members_are_generated_although_the_garbage_collector_runs_meanwhile(monkeypatch: pytest.MonkeyPatch) -> None:
    def collect_after_vars(kind: type) -> object:
        members = vars(kind)
        del kind
        gc.collect()
        return members

    kind = frozen(plain("a"))
    monkeypatch.setattr("dwd.base.frozen.vars", collect_after_vars, raising=False)
    assert [spec.name for spec in fields(kind)] == ["a"]


def test_wrong_declaration_is_refused_when_its_fields_are_read() -> None:
    kind = frozen(plain("a", a=[]))
    with pytest.raises(ValueError, match="mutable default"):
        fields(kind)


@pytest.mark.slow
def test_every_class_of_the_product_is_declared_rightly() -> None:
    found = (one.name for top in (dwd, dwctl) for one in pkgutil.walk_packages(top.__path__, f"{top.__name__}."))
    modules = [import_module(name) for name in found if not name.endswith("__main__")]
    kinds = {one for module in modules for one in vars(module).values() if isinstance(one, type) and is_dataclass(one)}
    assert len(kinds) > 1000
    for kind in kinds:
        parameters = inspect.signature(kind.__init__).parameters
        specs = [spec for spec in fields(kind) if spec.init]
        if "__declaration__" in vars(kind) and kind.__init__.__code__.co_filename == "<string>":
            specs.sort(key=lambda spec: spec.kw_only)
            assert list(parameters)[1:] == [spec.name for spec in specs], kind
            required = [spec.name for spec in specs if spec.default is spec.default_factory is MISSING]
            assert [name for name, one in parameters.items() if one.default is one.empty][1:] == required, kind


def test_field_may_name_its_own_class_and_annotations_may_be_text():
    @frozen
    class Link:
        limit: "ClassVar[int]" = 9  # noqa: UP037
        following: Link | None = None

    assert [spec.name for spec in fields(Link)] == ["following"]
    assert Link(following=Link()).following.limit == 9
