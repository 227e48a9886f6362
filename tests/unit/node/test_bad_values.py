"""Every parameter of every verb of `dwd`, and every key of its settings, is given values that it cannot use."""

from pathlib import Path

import pytest
import typer

from dwctl.cmdline import tree
from dwd.api.plugins.registry import CATALOGUE
from dwd.base.errors import InvalidArgument
from dwd.node import cli
from dwd.node.cli import init
from dwd.node.config.load import load_with_faults, sections_of
from dwd.node.config.settings import Settings
from tests.support.cli.bad_values import NUMBERS, TEXTS, Crashes, bad_values, stay_inside, write_files


@pytest.mark.campaign
def test_no_value_of_any_parameter_ends_in_a_traceback(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    stay_inside(monkeypatch, tmp_path, "dwd.node.main.run_daemon", "socket.socket.bind", "asyncio.run", "os.setuid")
    monkeypatch.setattr("os.environ", {"HOME": str(tmp_path)})
    crashes, root = Crashes(), typer.main.get_command(cli.app)
    for verb, command in tree.walk_runnable_commands(root):
        valued = [one for one in command.params if not getattr(one, "is_flag", False)]
        usual = {one.opts[0]: "file" for one in valued if one.required}
        usual |= {one.opts[0]: "here" for one in valued if one.opts[0] in {"--slots", "--dir"}}
        for name, value in ((one.opts[0], value) for one in valued for value in bad_values(one, thorough=True)):
            write_files(folder := tmp_path / str(crashes.tried))
            monkeypatch.chdir(folder)
            monkeypatch.setenv("DWD_NODE_DATA_DIR", str(folder / "data"))
            monkeypatch.setenv("DWD_NODE_IDENTITY_DIR", str(folder / "identity"))
            words = [f"{key}={text}" if key[0] == "-" else text for key, text in (usual | {name: value}).items()]
            monkeypatch.setattr("sys.argv", ["dwd", *verb.split(), *words])
            with crashes.noting(f"{verb} {name}", value):
                cli.main(root)
    crashes.require_none(tried_min=300)


@pytest.mark.slow
def test_no_value_of_any_setting_ends_in_a_traceback() -> None:
    crashes = Crashes()
    for section, model in sections_of(Settings).items():
        for key in model.model_fields:
            for value in (*NUMBERS, *TEXTS):
                with crashes.noting(f"{section}.{key}", value):
                    load_with_faults(None, {f"DWD_{section}_{key}".upper(): value})
    for name, setting in CATALOGUE.items():
        for value in (*NUMBERS, *TEXTS):
            with crashes.noting(name, value):
                setting.parse(value)
    crashes.require_none(tried_min=1000)


def test_init_says_how_it_reads_a_time_without_a_zone(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(InvalidArgument, match="needs a repository"):
        init(at="2020-03-01 22:00")
    assert "is interpreted as 2020-03-01T22:00:00.000Z" in capsys.readouterr().err
