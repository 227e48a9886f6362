"""The codes of errors, each with the exit code that it gives."""

import ast
import re
from collections.abc import Iterator

from tools.surface.places import Place
from tools.surface.sources import Sources

CODE = r"[a-z][a-z0-9_]*(?:\.[a-z0-9_]+)+"
INPUT_ERROR = "InvalidArgument"
"""It is raised for a `code=` that is given to a rule or a parser."""
_CONSTANT = re.compile(rf'^(_?[A-Z][A-Z0-9_]*) = "({CODE})"', re.MULTILINE)
_CLASS = re.compile(r"^class (\w+)\((\w+)\):", re.MULTILINE)
_CALL = re.compile(rf'\b([A-Z]\w+)\(\s*(?:"({CODE})"|(?:(\w+)\.)?(_?[A-Z][A-Z0-9_]*)),')


def lines(sources: Sources) -> Iterator[str]:
    exits = _exit_codes(sources)
    for kind, code in (*_written_out(sources, exits), *_passed_on(sources, exits)):
        yield f"error {code} exits {exits[kind]}"


def _exit_codes(sources: Sources) -> dict[str, int]:
    """Returns the exit code of each class of errors, by its name."""
    exit_of, found, waiting = Place.EXIT_OF_ERROR.get(), {}, [Place.BASE_ERROR.get()]
    while waiting:
        kind = waiting.pop()
        found[kind.__name__] = int(exit_of(kind.__new__(kind)))
        waiting += kind.__subclasses__()
    for text in sources.texts.values():  # classes in modules that are not imported
        found |= {name: found[parent] for name, parent in _CLASS.findall(text) if parent in found and name not in found}
    return found


def _written_out(sources: Sources, exits: dict[str, int]) -> Iterator[tuple[str, str]]:
    """Yields the class and the code of each error whose code is a literal or a constant."""
    constants = {module: dict(_CONSTANT.findall(text)) for module, text in sources.texts.items()}
    for module, text in sources.texts.items():
        for kind, literal, holder, constant in _CALL.findall(text):
            if kind not in exits:
                continue
            code = literal or (not holder and constants[module].get(constant))
            if not code:
                origin, original = sources.imports(module).get(holder or constant, ("", ""))
                code = constants.get(f"{origin}.{original}" if holder else origin, {}).get(constant)
            if code:
                yield kind, code


def _passed_on(sources: Sources, exits: dict[str, int]) -> Iterator[tuple[str, str]]:
    """Does the same for codes that a function gets, whole or in part, from its callers."""
    makers = list(_makers(sources, exits))
    for module, function, kind, _ in makers:  # a default of the parameter that is a constant
        constants = dict(_CONSTANT.findall(sources.texts[module]))
        defaults = (getattr(one, "id", "") for one in function.args.kw_defaults)
        yield from ((kind, constants[name]) for name in defaults if name in constants)
    names = {function.name for _, function, _, _ in makers}
    importing = sources.matching(rf'import (\([^)]*|.*)\b({"|".join(names)})\b|\bcode="')
    for module in {*importing, *(one[0] for one in makers)}:
        for call in (node for node in ast.walk(sources.parsed(module)) if isinstance(node, ast.Call)):
            name = getattr(call.func, "id", None) or getattr(call.func, "attr", "")
            origin = sources.imports(module).get(name, (module, ""))[0] if name in names else ""
            called = [one[1:] for one in makers if (one[0], one[1].name) == (origin, name)]
            for function, kind, template in called:
                values = _literal_arguments(function, call)
                if re.fullmatch(CODE, code := re.sub(r"\{(\w+)\}", lambda at, v=values: v.get(at[1], "?"), template)):
                    yield kind, code
            for keyword in () if called else call.keywords:
                if keyword.arg == "code" and re.fullmatch(CODE, code := str(getattr(keyword.value, "value", ""))):
                    yield INPUT_ERROR, code


def _makers(sources: Sources, exits: dict[str, int]) -> Iterator[tuple[str, ast.FunctionDef, str, str]]:
    """Yields module, function, class and template for each error whose code is like `code` or `f"{what}.missing"`."""
    for module in sources.matching(rf'\b({"|".join(exits)})\(\s*(code,|f"[\w.{{}}]+",)'):
        for function in (node for node in ast.walk(sources.parsed(module)) if isinstance(node, ast.FunctionDef)):
            for call in ast.walk(function):
                match call:
                    case ast.Call(func=ast.Name(id=kind), args=[ast.Name(id=name), *_]) if kind in exits:
                        yield module, function, kind, f"{{{name}}}"
                    case ast.Call(func=ast.Name(id=kind), args=[ast.JoinedStr() as text, *_]) if kind in exits:
                        yield module, function, kind, ast.unparse(text)[2:-1]


def _literal_arguments(function: ast.FunctionDef, call: ast.Call) -> dict[str, str]:
    given = dict(zip((one.arg for one in function.args.kwonlyargs), function.args.kw_defaults, strict=True))
    given |= zip((one.arg for one in function.args.args if one.arg != "self"), call.args, strict=False)
    given |= {one.arg: one.value for one in call.keywords}
    return {name: str(value.value) for name, value in given.items() if isinstance(value, ast.Constant)}
