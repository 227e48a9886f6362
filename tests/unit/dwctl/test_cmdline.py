"""What holds for every verb, because the command line around the verbs does it."""

import csv
import io
import json
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
import yaml

from dwctl import main
from dwctl.client import AdminClient
from dwctl.cmdline import effects, tree
from dwctl.cmdline.shared import PREFIX
from dwctl.cmdline.suggestions import SYNONYMS, suggest_commands
from dwctl.commands.blocks import device
from dwctl.main import command_tree
from dwctl.tables import list_row_identifiers, table
from dwd.pb.admin.v1 import admin_pb2 as pb
from tests.support.cli.lines import lines
from tests.support.cli.samples import SampleNode
from tests.support.cli.scripted_node import Node, Ran
from tests.support.cli.stage import examples, has, play, root, staged, verbs
from tools.man import man_pages

Dwctl = Callable[..., Ran]
KEYS = ("a  b", 'with,"quotes"', "two\nlines", "\x1b[2Jclears")


@pytest.fixture
def stage(tmp_path: Path) -> Iterator[Path]:
    (folder := tmp_path / "stage").mkdir()
    with staged(folder):
        yield folder


@pytest.fixture(scope="module")
def commands() -> list[str]:
    return [words for words, _ in tree.walk_commands(tree.build_command_tree(main.command_tree()))]


@pytest.fixture
def changes(monkeypatch: pytest.MonkeyPatch) -> list[object]:
    """The changes that have reached a node."""
    sent: list[object] = []
    real = AdminClient.change

    def change(self: AdminClient, method: object, request: object, **options: float) -> object:
        answer = real(self, method, request, **options)
        sent.append(request)
        return answer

    monkeypatch.setattr(AdminClient, "change", change)
    return sent


def test_every_verb_has_examples_that_its_own_parser_takes() -> None:
    for verb in verbs():
        found = [tree.resolve_command(root(), words) for words in examples(verb)]
        assert any(" ".join(one.path) == verb for one in found), f"{verb} has no example of itself"
        for one in found:
            one.command.make_context(verb, list(one.rest))


@pytest.mark.slow
def test_plain_values_are_read_as_typer_reads_them() -> None:
    theirs = tree.build_declared_tree(command_tree())
    for verb in verbs():
        for words in examples(verb):
            ours, own = tree.resolve_command(root(), words), tree.resolve_command(theirs, words).command
            shared = {name for one in ours.command.params if one.name.startswith(PREFIX) for name in one.opts}
            if not shared & set(words):
                found = ours.command.make_context(verb, list(ours.rest)).params
                parsed = own.make_context(verb, list(ours.rest)).params
                # typer 0.29 parses an omitted list as (), and turns it into None only when it calls the command.
                wanted = {name: None if value == () else value for name, value in parsed.items()}
                assert {name: repr(found[name]) for name in wanted} == {k: repr(v) for k, v in wanted.items()}, words


@pytest.mark.parametrize("limit", ["0", "101", "ten", "1.5"])
def test_a_number_is_refused_when_it_is_out_of_its_range(dwctl: Dwctl, node: Node, limit: str) -> None:
    assert (dwctl("job", "list", "--limit", limit).code, node.asked) == (2, [])


def test_features_register_their_declarations_although_imports_are_lazy() -> None:
    code = (
        "import contextlib, sys, dwctl.main\n"
        "if sys.argv[1:]:\n"
        "    with contextlib.suppress(SystemExit): dwctl.main.main()\n"
        "import dwd.node.features\n"
        "print(*sorted(name for name in sys.modules if name.startswith('dwd.') and not name.startswith('dwd.base')))"
    )
    eager, lazy = (subprocess.check_output([sys.executable, "-c", code, *words]) for words in ([], ["--version"]))
    assert lazy.splitlines()[-1] == eager.strip()


def test_client_imports_no_service_before_it_is_called() -> None:
    code = (
        "import contextlib, sys, dwctl.main\n"
        "with contextlib.suppress(SystemExit): dwctl.main.main()\n"
        "from dwctl.client import AdminClient\n"
        "print(AdminClient.__name__, [name for name in sys.modules if name.endswith('_pb2_grpc')])"
    )
    assert subprocess.check_output([sys.executable, "-c", code, "--version"], text=True).endswith("AdminClient []\n")


def test_a_verb_loads_only_what_it_needs(stage: Path) -> None:
    needless = ("pydantic", "rich", "yaml", "dwd.pb.admin.v1.drills_pb2", "dwctl.commands.node.verbs")
    needless += ("dwctl.cmdline.suggestions", "dwd.base.help_text", "typer.completion")
    code = (
        "import contextlib, sys, dwctl.client as c, dwctl.main, grpc\n"
        "c.connect = lambda _: contextlib.nullcontext(c.AdminClient(grpc.insecure_channel('127.0.0.1:1'), ''))\n"
        "sys.argv = 'dwctl job list --limit 5 --kind scrub --output csv'.split()\n"
        "with contextlib.suppress(SystemExit): dwctl.main.main()\n"
        f"print([name for name in {needless!r} if name in sys.modules])"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert (done.stdout, "dwctl.connection_lost" in done.stderr) == ("[]\n", True)


@pytest.mark.slow
def test_a_verb_is_the_same_when_it_alone_is_loaded() -> None:
    for verb, command in verbs().items():
        words = verb.split()
        alone = tree.resolve_command(tree.build_command_tree(command_tree(words[0]), words), words).command
        assert [one.opts for one in alone.params] == [one.opts for one in command.params], verb


def test_only_verbs_that_exist_are_said_to_have_effects() -> None:
    assert {*effects.READING, *effects.LOCAL, *effects.FOLLOWING} <= set(verbs())


def test_a_dry_run_changes_nothing_and_asks_nothing(stage: Path, changes: list[object]) -> None:
    before = {file: file.read_bytes() for file in stage.iterdir()}
    every = [(line.verb, line.words, line.node()) for line in lines()]
    every += [(verb, examples(verb)[0], SampleNode()) for verb in effects.LOCAL]
    for verb, words, node in every:
        if effects.is_read_only_command(verb):
            continue
        ran = play([*(word for word in words if word != "--yes"), "--dry-run"], node)
        assert ran.out or ran.code == 4, (words, ran)
        assert "nobody_to_ask" not in ran.err, words
        assert not changes, words
        assert {file: file.read_bytes() for file in stage.iterdir()} == before, words


@pytest.mark.usefixtures("stage")
def test_a_verb_that_only_reads_sends_no_change(changes: list[object]) -> None:
    for line in lines():
        if effects.is_read_only_command(line.verb):
            play(line.words, line.node())
            assert not changes, line.text


@pytest.mark.usefixtures("stage")
def test_a_dry_run_shows_the_request_without_its_secrets() -> None:
    words = ["remote", "add", "there", "--endpoint", "https://there", "--access-key", "AK", "--secret-file", "file"]
    told = json.loads(play([*words, "--dry-run", "--json"], SampleNode()).out)["dry_run"]
    assert told["would"] == "send SetRemoteRequest"
    assert "https://there" in json.dumps(told)
    assert "content" not in json.dumps(told)


@pytest.mark.usefixtures("stage")
def test_no_verb_starts_anything_when_its_plan_is_stale(changes: list[object]) -> None:
    planned = [line for line in lines() if has(line.verb, "--plan") and has(line.verb, "--wait")]
    assert len(planned) > 20
    for line in planned:
        ran = play([*line.words, "--plan", "0" * 16], line.node())
        assert ran.code in {2, 8}, line.text
        assert not changes, line.text


@pytest.fixture
def listed(node: Node) -> None:
    node.answers["ListObjects"] = pb.ListObjectsReply(objects=[pb.Object(key=key, size=1) for key in KEYS])


@pytest.mark.usefixtures("listed")
def test_every_format_holds_the_same_keys_exactly(dwctl: Dwctl) -> None:
    document = json.loads(dwctl("object", "list", "b", "--json").out)
    assert (document["schema_version"], tuple(one["key"] for one in document["objects"])) == (1, KEYS)
    assert json.loads(dwctl("object", "list", "b", "--output", "json").out) == document
    assert yaml.safe_load(dwctl("object", "list", "b", "--output", "yaml").out) == document
    rows = csv.DictReader(io.StringIO(dwctl("object", "list", "b", "--output=csv").out))
    assert [row["key"] for row in rows] == sorted(KEYS)
    assert dwctl("object", "list", "b", "-q").out == "".join(f"{key}\n" for key in sorted(KEYS))


@pytest.mark.usefixtures("listed")
def test_a_key_can_neither_add_a_row_nor_steer_the_terminal(dwctl: Dwctl) -> None:
    shown = dwctl("object", "list", "b").out
    assert (len(shown.splitlines()), "\x1b" in shown) == (1 + len(KEYS), False)


def test_a_single_answer_is_one_row_of_csv_and_quiet_keeps_its_secret(dwctl: Dwctl, node: Node) -> None:
    node.answers |= {"CreateAccessKey": pb.AccessKey(id="AK", secret="s3cret"), "CreateBucket": pb.Bucket(name="b")}
    (row,) = csv.DictReader(io.StringIO(dwctl("key", "create", "ann", "--output", "csv").out))
    assert (row["id"], row["enabled"]) == ("AK", "false")
    assert dwctl("key", "create", "ann", "--quiet") == Ran(0, "AK\ts3cret\n", "")
    assert dwctl("bucket", "create", "b", "--quiet") == Ran(0, "", "")


@pytest.mark.parametrize("options", ["--json --quiet", "--json --output csv", "--output xml", "--timeout soon"])
def test_nothing_is_sent_when_shared_options_are_wrong(dwctl: Dwctl, node: Node, options: str) -> None:
    assert (dwctl("node", "drain", "n2", "--yes", *options.split()).code, node.asked) == (2, [])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("said", "meant"),
    [
        ("bukcet lsit", "bucket list"),
        ("bucket ls", "bucket list"),
        ("list buckets", "bucket list"),
        ("nodes", "node"),
        ("drain n2", "node drain"),
        ("disk ls", "device list"),
        ("failback", "failover back"),
        ("node cordon n2", "node maintenance on"),
        ("backup restore", "restore"),
        ("admin user add ann", "user create"),
        ("admin config set", "settings set"),
        ("raft member promot 1 n2", "raft member promote"),
    ],
)
def test_a_misspelt_command_gets_a_suggestion(dwctl: Dwctl, said: str, meant: str) -> None:
    ran = dwctl(*said.split())
    assert ran.code == 2
    assert f"did you mean `dwctl {meant}`" in ran.err


@pytest.mark.slow
@pytest.mark.parametrize(
    ("guess", "useful"),
    [
        ("ls", "bucket list"),
        ("mb", "bucket create"),
        ("rb", "bucket delete"),
        ("cp", "object cp"),
        ("cat", "object get"),
        ("rm", "object delete"),
        ("mirror", "bucket mirror"),
        ("anonymous", "bucket set"),
        ("ilm", "lifecycle"),
        ("retention", "bucket set"),
        ("legalhold", "compliance hold place"),
        ("encrypt", "bucket set"),
        ("pipe", "object put"),
        ("admin info", "status"),
        ("admin service restart", "node restart"),
        ("get nodes", "node list"),
        ("get pods", "node list"),
        ("describe node", "node show"),
        ("drain", "node drain"),
        ("cordon", "node maintenance on"),
        ("rollout", "node restart"),
        ("edit", "apply"),
        ("cluster-info", "status"),
        ("config use-context", "context use"),
        ("health", "status"),
        ("df", "du"),
        ("disk", "device"),
        ("osd tree", "topology tree"),
        ("osd out", "device drain"),
        ("osd df", "device list"),
        ("pg stat", "heal status"),
        ("mon stat", "raft status"),
        ("crash ls", "logs"),
        ("balancer", "layout plan"),
        ("orch", "node"),
        ("list", "node list"),
        ("switchover", "failover leader"),
        ("failback", "failover back"),
        ("reinit", "node replace"),
        ("reload", "settings set"),
        ("history", "failover history"),
        ("edit-config", "settings set"),
        ("backup restore", "restore"),
    ],
)
def test_guess_from_mc_kubectl_ceph_or_patronictl_gets_a_useful_hint(
    commands: list[str], guess: str, useful: str
) -> None:
    words = guess.split()
    known = [words.pop(0)] if words[0] in commands else []
    assert useful in suggest_commands(known, words, commands)


@pytest.mark.slow
def test_every_synonym_leads_to_commands_that_exist(commands: list[str]) -> None:
    known = {"--version", *commands, *(command.split()[-1] for command in commands)}
    assert {name for names in SYNONYMS.values() for name in names} <= known


def test_nothing_is_suggested_when_nothing_is_alike(dwctl: Dwctl) -> None:
    assert "run `dwctl bucket --help`" in dwctl("bucket", "xyzzy").err


def test_mistake_with_the_quotes_of_a_query_is_named(dwctl: Dwctl) -> None:
    assert "in quotes" in dwctl("sql", "select", "1").err
    assert "single quotes" in dwctl("sql", "select 1 limit ", "-p", "n:int=3").err


def test_help_is_shown_unless_the_word_is_a_value(dwctl: Dwctl, node: Node) -> None:
    node.answers["ListObjects"] = pb.ListObjectsReply()
    assert dwctl("help", "object", "list").out == dwctl("object", "list", "b", "-h").out != ""
    assert not node.asked
    dwctl("object", "list", "b", "--prefix", "-h")
    assert node.asked[0][1].prefix == "-h"


def test_every_command_has_a_man_page_that_groff_takes() -> None:
    pages = man_pages()
    assert {f"dwctl-{verb.replace(' ', '-')}.1" for verb in verbs()} <= set(pages)
    assert r"dwctl node drain n2 \-\-dry\-run" in pages["dwctl-node-drain.1"]
    if shutil.which("groff"):
        some = pages["dwctl.1"] + pages["dwctl-dev-env.1"] + pages["dwd-run.1"]
        done = subprocess.run(["groff", "-man", "-ww", "-z"], input=some, capture_output=True, text=True, check=True)
        assert not done.stderr


def test_quiet_lists_devices_and_not_their_nodes() -> None:
    assert list_row_identifiers(table("devices", device.COLUMNS[:2], [("n1", "0a1b"), ("n1", "2c3d")])) == [
        "0a1b",
        "2c3d",
    ]
