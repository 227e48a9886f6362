"""Generate `dwd/pb` from `proto/`: messages, services and their type stubs. `--check` fails when it is stale.

`proto/dwd/raft/v1/raft.proto` becomes `dwd/pb/raft/v1/raft_pb2.py` (and `_grpc`, and `.pyi`): the generated
imports are moved under `dwd.pb`, so that hand-written and generated code never share a package.

What the comments of the admin API say goes into `dwd/pb/comments.py`: the REST API tells its callers. Generated
messages do not have it. `dwd/pb/admin/methods.py` holds the methods of the Python client. `access.py` and
`stubs.py` beside it say who may call each method, and give dwctl its stubs.
"""

import filecmp
import re
import shutil
import sys
import tempfile
from pathlib import Path
from typing import Any

from google.api import annotations_pb2
from google.protobuf import descriptor_pb2
from grpc_tools import _proto, protoc

from tools.admin_declarations import render_access, render_stubs
from tools.client_methods import render_module

ROOT = Path(__file__).resolve().parent.parent
SOURCES = ROOT / "proto"
TARGET = ROOT / "dwd" / "pb"
COMMENTED = "dwd/admin/"
SYNTAX = [descriptor_pb2.FileDescriptorProto.SYNTAX_FIELD_NUMBER]
"""Where the first comment of a file stands."""
DOCSTRING = '"""Generated from proto/ by `make proto`; do not edit."""\n'
IMPORT = re.compile(r"^(from|import) dwd\.(?!pb\.)", re.MULTILINE)
QUALIFIED = re.compile(r"(?<![\w.'\"/])dwd\.(?=[a-z]+\.v\d+\.[a-z_]+_pb2)")


def generate(target: Path) -> None:
    protos = sorted(str(p.relative_to(SOURCES)) for p in SOURCES.rglob("*.proto"))
    with tempfile.TemporaryDirectory() as scratch:
        well_known = Path(next(iter(_proto.__path__)))
        outs = ("python", "grpc_python", "mypy", "mypy_grpc")
        plugins = [f"--plugin=protoc-gen-{n}={Path(sys.executable).parent / f'protoc-gen-{n}'}" for n in outs[2:]]
        arguments = [
            "protoc",
            f"-I{SOURCES}",
            f"-I{well_known}",
            f"-I{Path(annotations_pb2.__file__).parents[2]}",
            *plugins,
            *(f"--{n}_out={scratch}" for n in outs),
            f"--descriptor_set_out={scratch}/all.pb",
            "--include_source_info",
            *protos,
        ]
        if protoc.main(arguments) != 0:
            sys.exit("protoc failed")
        for made in sorted(Path(scratch).rglob("*_pb2*.py*")):
            text = QUALIFIED.sub("dwd.pb.", IMPORT.sub(r"\1 dwd.pb.", made.read_text()))
            path = target / made.relative_to(Path(scratch) / "dwd")
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
        described = descriptor_pb2.FileDescriptorSet.FromString((Path(scratch) / "all.pb").read_bytes())
        comments = read_comments(described)
        lines = "".join(f"    {name!r}: {text!r},\n" for name, text in sorted(comments.items()))
        (target / "comments.py").write_text(f"{DOCSTRING}\nCOMMENTS = {{\n{lines}}}\n")
        admin_files = [file for file in described.file if file.name.startswith(COMMENTED)]
        (target / "admin" / "methods.py").write_text(DOCSTRING + render_module(admin_files, comments))
        (target / "admin" / "access.py").write_text(DOCSTRING + render_access(admin_files))
        (target / "admin" / "stubs.py").write_text(DOCSTRING + render_stubs(admin_files))
    for folder in {target, *(p for p in target.rglob("*") if p.is_dir() and p.name != "__pycache__")}:
        (folder / "__init__.py").write_text(DOCSTRING)


def read_comments(described: descriptor_pb2.FileDescriptorSet) -> dict[str, str]:
    """What the comments say of each file, by its name, and of each service, method, message and field, by its full
    name.
    """
    found: dict[str, str] = {}
    for file in described.file:
        if not file.name.startswith(COMMENTED):
            continue
        for location in file.source_code_info.location:
            said = " ".join((location.leading_comments or location.trailing_comments).split())
            name = named(file, list(location.path)) if said else ""
            if name:
                found[f"{file.package}.{name}"] = said
            elif said and list(location.path) == SYNTAX:
                found[file.name] = said
    return found


def named(file: descriptor_pb2.FileDescriptorProto, path: list[int]) -> str:
    """The dotted name of what stands at `path`, as descriptor.proto counts; empty for what has none."""
    names: list[str] = []
    at: Any = file
    while len(path) >= 2:
        field = at.DESCRIPTOR.fields_by_number[path[0]]
        if field.message_type is None or not field.is_repeated:
            return ""
        at = getattr(at, field.name)[path[1]]
        if not hasattr(at, "name"):
            return ""
        names.append(at.name)
        del path[:2]
    return "" if path else ".".join(names)


def stale(fresh: Path) -> list[str]:
    def files(root: Path) -> set[str]:
        return {str(p.relative_to(root)) for p in root.rglob("*.py*") if p.suffix in {".py", ".pyi"}}

    names = files(fresh) | files(TARGET)
    return sorted(
        n
        for n in names
        if not ((fresh / n).is_file() and (TARGET / n).is_file() and filecmp.cmp(fresh / n, TARGET / n, shallow=False))
    )


def main() -> None:
    with tempfile.TemporaryDirectory() as scratch:
        fresh = Path(scratch) / "pb"
        generate(fresh)
        names = stale(fresh)
        if names and "--check" in sys.argv[1:]:
            sys.exit("generated code is stale, run `make proto`:\n  " + "\n  ".join(names))
        for name in names:
            update(fresh / name, TARGET / name)


def update(source: Path, target: Path) -> None:
    """Only what differs is written, so that programs running from the tree never see a file missing."""
    if source.exists():
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(source, target)
    else:
        target.unlink()


if __name__ == "__main__":
    main()
