"""The steps of the Compose files, on folders instead of volumes."""

import html
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest
import yaml
from click.testing import CliRunner

from quorate import ConfigError, DataError, SettingsError
from quorate.cli import _containers
from quorate.cli.app import COMMANDS, _show_host_commands
from quorate.cli.compose import data_copy, delivery, host_files, host_user, owner_folders, owners_file, proposal, runs
from quorate.cli.compose.owner_folders import OwnerFolder
from quorate.cli.compose.runs import service_of
from quorate.infra.sites.gateway import _lookup
from quorate.infra.terminal.formatting import echo
from quorate.infra.terminal.host_commands import HostCommands
from quorate.orchestrator.experiment.starting_model import split_warnings
from quorate.orchestrator.service.overview import obstacle
from quorate.orchestrator.service.spool import Ending, Submission
from quorate.orchestrator.service.supervisor import Supervisor
from quorate.schemas.advice import TERMINAL
from quorate.schemas.splits import SplitChanges
from tests.support.product import Experiment, Spool
from tests.support.site_images import write_site_images

ROOT = Path(__file__).parents[2]
FILES = ("compose.yaml", "compose.public.yaml", "compose.site.yaml", "compose.serve.yaml", owners_file.TEMPLATES)
SERVICES = {file: yaml.safe_load((ROOT / file).read_text())["services"] for file in FILES}
RULES = SERVICES["compose.yaml"]["service"]["environment"]["QUORATE_COMMANDS"]
EXEC, RUN = "docker compose exec service quorate", "docker compose run --rm quorate"


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("continue with: quorate run --resume a", f"continue with: {EXEC} submit --resume a"),
        ("`quorate cancel a` or `quorate site list`", f"`{EXEC} cancel a` or `{EXEC} site list`"),
        ("quorate report a.b-2 --html", f"{RUN} report a.b-2 --html"),
        ("quorate report a --verbose", f"{EXEC} report a --verbose"),
        ("(quorate runs lists them)", f"({EXEC} runs lists them)"),
        ("quorate key-holder serve", f"{EXEC} key-holder serve"),
        ("quorate init YOUR_FOLDER", "DATA=YOUR_FOLDER docker compose up"),
        ("start `quorate up` or `quorate service`", "start `docker compose up --detach --no-recreate service`"),
        *((same, same) for same in ("quorate: no", "quorate is", "/bin/quorate run", "quorate join", f"{EXEC} runs")),
    ],
)
def test_a_command_in_a_text_becomes_that_of_the_host(text, shown):
    assert HostCommands.parse(RULES, COMMANDS).shown(text) == shown


@pytest.mark.parametrize("escape", [str, html.escape])
@pytest.mark.parametrize(
    "text",
    ["DATA='my quorate data' up", "class 'quorate demo'", "quorate data/1.png", "a quorate demo.png", "quorate run 2"],
)
def test_a_name_of_the_user_is_no_command(text, escape):
    commands = HostCommands.parse(RULES, COMMANDS, ["quorate run 2", "runs", ""])
    around = "the owner's {} ({} runs lists the owners' runs)".format
    assert commands.shown(escape(around(text, "quorate")), escape) == escape(around(text, EXEC))


@pytest.mark.parametrize(
    ("words", "folder", "shown"),
    [
        (["runs"], "", f"{EXEC} data"),
        (["runs"], "quorate data", "quorate data"),
        (["a", "--b=quorate data"], "", "quorate data"),
    ],
)
def test_data_and_the_folder_of_the_user_are_printed_as_they_are(words, folder, shown, monkeypatch, capsys):
    monkeypatch.setenv("QUORATE_COMMANDS", RULES)
    monkeypatch.setenv("HOST_FOLDER", folder)
    monkeypatch.setattr(sys, "argv", ["quorate", *words])
    monkeypatch.setattr("quorate.infra.terminal.host_commands._host", TERMINAL)  # these two are restored afterwards
    monkeypatch.setattr("quorate.cli.app.quorate.epilog", None)
    _show_host_commands()
    echo("quorate data")
    sys.stdout.write("quorate data")  # as JSON and predictions are printed
    assert capsys.readouterr().out == f"{shown}\nquorate data"


def test_a_check_of_images_has_its_argument_and_is_not_sent_to_the_service_which_lacks_them():
    (warning,) = split_warnings(SplitChanges(new=0, not_tested=0, is_complete=True, copied=1))
    assert "run `quorate check FILE` where" in HostCommands.parse(RULES, COMMANDS).shown(warning)


def test_a_command_stays_text_in_a_page_and_a_wrong_rule_is_refused():
    assert HostCommands.parse("*: a <b> {}", COMMANDS).shown("quorate runs", html.escape) == "a &lt;b&gt; runs"
    page = "<b>a</b>&#x27;s task<p>{} runs</p>b&#x27;s".format
    assert HostCommands.parse(RULES, COMMANDS).shown(page("quorate"), html.escape) == page(EXEC)
    with pytest.raises(SettingsError, match="QUORATE_COMMANDS"):
        HostCommands.parse("docker compose", COMMANDS)


def test_the_program_prints_the_commands_of_the_host(tmp_path):
    command, env = [sys.executable, "-m", "quorate", "watch", "a"], os.environ | {"QUORATE_COMMANDS": RULES}
    done = subprocess.run(command, cwd=tmp_path, env=env, capture_output=True, text=True, check=False)
    assert done.returncode == 2 and done.stderr.startswith("quorate: ") and f"({EXEC} runs lists" in done.stderr


def test_all_stacks_have_rules_for_the_same_commands_and_no_health_check_starts_python():
    def starts(rules):
        return [line.partition(":")[0] for line in rules.splitlines()]

    for file in ("compose.public.yaml", owners_file.TEMPLATES):
        assert starts(SERVICES[file]["flower"]["environment"]["QUORATE_COMMANDS"]) == starts(RULES)[1:]  # no demo
    checks = [str(service.get("healthcheck")) for services in SERVICES.values() for service in services.values()]
    assert not re.search("python|celery|quorate", "".join(checks))


def test_a_stack_of_owners_still_names_the_copies_of_images_so_that_down_deletes_them():
    def names_copies(service):
        return any(str(mount).startswith("copies:") for mount in service.get("volumes", ()))

    templates = SERVICES[owners_file.TEMPLATES]
    hiding = {name for name, service in templates.items() if "empty:/copies:ro" in service.get("volumes", ())}
    assert {name for name, service in SERVICES["compose.yaml"].items() if names_copies(service)} == hiding
    assert [service["deploy"]["replicas"] for service in templates.values() if names_copies(service)] == [0]


def test_a_copy_is_made_once_for_each_state_of_a_folder_and_becomes_a_link(tmp_path):
    data, copies = tmp_path / "data", tmp_path / "copies"
    write_site_images(data)
    copies.mkdir()
    first = data_copy.copy_of(data, copies, 10**6)
    assert data_copy.copy_of(data, copies, 10**6) == first
    with pytest.raises(DataError, match="larger than COPY_MB"):
        data_copy.copy_of(data, copies, 10**4)
    (data / "red/0.png").unlink()
    second = data_copy.copy_of(data, copies, 10**6)
    data_copy.release(copies, {str(first)}, data)
    assert (first / "red/0.png").read_bytes() and not first.is_symlink() and second.readlink() == data
    assert data_copy.copy_of(data, copies, 10**6) == second and not second.is_symlink()


@pytest.fixture
def step(tmp_path, monkeypatch):
    """Runs a step in a folder that has `data` and `copies` for the mounts, and returns what it prints."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(data_copy, "DATA", tmp_path / "data")
    monkeypatch.setattr(data_copy, "COPIES", tmp_path / "copies")
    write_site_images(data_copy.DATA)
    data_copy.COPIES.mkdir()

    def run(*words):
        done = CliRunner().invoke(_containers.steps, words, catch_exceptions=False)
        assert done.exit_code == 0, done.output
        return done.output

    return run


def prepare(step, data):
    """What `init` says of an experiment with these data, and the copies that it keeps."""
    Path("mine.yaml").write_text(yaml.safe_dump({"name": "r", "method": "ridge", "data": data}))
    said = step("prepare", "data", "proposed.yaml", "--host-folder=photos", "--unless=mine.yaml", "--copy-mb=1")
    kept = [str(copy) for copy in data_copy.COPIES.iterdir() if not copy.is_symlink()]
    assert Path("copy").read_text() == "".join(kept)
    return said, kept


def test_a_site_keeps_its_policy_when_its_options_change_and_does_not_start_without_it(step, monkeypatch):
    monkeypatch.setattr("os.execvp", lambda *_: None)
    monkeypatch.setenv("QUORATE_LOG", "info")
    Path("invitation").touch()
    (file := Path("site.yaml")).write_text("data: {params: {root: moved}}\npolicy: {masks: true}\n")
    step("join", "invitation", "data", "--host-folder=photos")
    assert yaml.safe_load(file.read_text())["policy"] == {"masks": True} and "moved" not in file.read_text()
    file.write_text(broken := "data: {}\npolicy: {masks: true\n")
    with pytest.raises(ConfigError, match="is not YAML"):
        step("join", "invitation", "data", "--host-folder=others")
    assert file.read_text() == broken


def test_the_proposed_experiment_is_replaced_without_a_copy(step, monkeypatch):
    monkeypatch.setattr("quorate.cli.compose.proposal.download_model", lambda _: None)
    Path("proposed.yaml").write_text("name: earlier\n")
    assert ".old" not in step("prepare", "data", "proposed.yaml", "--host-folder=photos")
    assert "photos" in Path("proposed.yaml").read_text() and not Path("proposed.yaml.old").exists()


def test_the_user_learns_of_the_copy_and_only_a_run_that_reads_data_gets_one(step):
    assert prepare(step, {"name": "icons"}) == ("", [])
    said, kept = prepare(step, {"params": {"root": "data"}})
    assert kept and "reads a copy of photos" in said and "-f compose.yaml run --rm --no-deps init" in said
    step("prepare", "data", "proposed.yaml", "--host-folder=", "--copy-mb=1")
    assert Path(kept[0]).is_symlink()


@pytest.mark.parametrize("way", ["table", "corrections", "link"])
def test_a_run_gets_no_copy_if_it_would_find_other_files_or_labels_there(way, step):
    image, data = data_copy.DATA / "red/0.png", {"params": {"root": "data"}}
    if way == "table":
        Path("data/labels.csv").write_text(f"path,label\n{image},red\n{data_copy.DATA}/blue/0.png,blue\n")
        data = {"name": "csv", "params": {"file": "data/labels.csv"}}
    elif way == "corrections":
        Path("review.csv").write_text("path,label\ndata/red/0.png,blue\n")
        data["corrections"] = "review.csv"
    else:
        Path("data/red/link.png").symlink_to(image)
    said, kept = prepare(step, data)
    assert not kept and "no copy of photos (a table or a link leads to" in said


def test_a_full_disk_is_named_and_keeps_the_link_of_an_earlier_run(step, monkeypatch):
    _, (copy,) = prepare(step, {"params": {"root": "data"}})
    data_copy.release(data_copy.COPIES, (), data_copy.DATA)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=0))
    said, kept = prepare(step, {"params": {"root": "data"}})
    assert not kept and "too little room" in said and Path(copy, "red/0.png").exists()


def test_the_experiment_may_be_the_name_of_an_example_as_for_quorate_run(step):
    assert step("submit", "ridge", ".").split()[-1] == Spool().jobs()[0].name


def test_an_experiment_names_the_copy_in_place_of_data_or_an_earlier_copy():
    values = {"root": "/proposed/../data/a", "tables": ["/copies/old/b.csv", "/database", "data"], "n": 1}
    moved = data_copy.in_copy(values, Path("/copies/new"))
    assert moved == {"root": "/copies/new/a", "tables": ["/copies/new/b.csv", "/database", "data"], "n": 1}
    assert data_copy.roots_in(values) == {"/data", "/copies/old"}


@pytest.mark.parametrize(
    ("source", "command"),
    [
        ({"data": {"name": "folder", "params": {"root": "/data/x"}}}, "DATA='a b' docker compose up --detach service"),
        ({"data": {"name": "folder", "params": {"root": "/copies/1"}}}, None),
        ({"data": {"name": "icons"}}, None),
    ],
)
def test_only_a_run_that_reads_data_itself_waits_for_its_folder(source, command, tmp_path):
    need = service_of("a b").need_of(Experiment.model_validate({"name": "r", "method": {"name": "ridge"}, **source}))
    spool, other = Spool(tmp_path), service_of("other")
    spool.job("r").submit(Submission(need=need), is_first=True)
    supervisor = Supervisor(spool, 1, ("true",), other.lacks)
    supervisor.step(0.0)
    assert bool(supervisor.loops) == (command is None)
    supervisor.stop()
    with spool.as_service(other):
        assert obstacle(spool, spool.job("r")).partition("it goes on after: ")[2] == (command or "")
    assert service_of("a b/").lacks(Submission(need=need)) is None
    assert service_of("a b", "up").lacks(Submission(need=need)), "a stack of sites has no pool"


@pytest.fixture
def copier(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("quorate.reports.html.file.write_page", lambda *_, folder: None)
    monkeypatch.setattr("quorate.reports.run_catalog.saved_timeline", lambda _: None)
    for folder in ("runs/a", "results", "record"):
        Path(folder).mkdir(parents=True)
    Path("runs/a/journal.jsonl").touch()
    Path("runs/a/report.json").write_text("first")
    return lambda: list(delivery.Copier(Path("results"), Path("record")).deliver_new())


def test_each_result_is_delivered_once_and_replaces_none(copier):
    assert (copier(), copier()) == ([("a", "a")], [])
    Path("runs/a/report.json").write_text("with more versions")
    assert copier() == [("a", "a-2")] and Path("results/a/report.json").read_text() == "first"
    shutil.rmtree("results/a-2")
    assert copier() == []


def test_a_run_that_cannot_be_copied_holds_no_other_back_and_leaves_nothing(copier):
    shutil.copytree("runs/a", "runs/b")
    Path("runs/a/gone").symlink_to("nowhere")
    with pytest.raises(OSError, match="gone"):
        copier()
    assert os.listdir("results") == ["b"]


def test_a_result_that_an_earlier_release_has_delivered_is_not_copied_again(copier):
    shutil.copytree("runs/a", "results/a-3")
    assert copier() == [] and os.listdir("results") == ["a-3"]


def owners_in(folder, *names):
    for name in names:
        (folder / name).mkdir(parents=True)
    return owner_folders.find_owners(folder, "images")


def test_folders_become_sites_and_other_files_do_not(tmp_path, capsys):
    data = tmp_path / "data"
    data.mkdir()
    (data / "notes.txt").touch()
    (data / "linked").symlink_to(tmp_path / "elsewhere")
    found = owners_in(data, "St. Jürgen", "a", "a.b", '$x: "y"', "素描", ".git", "__MACOSX")
    assert [owner.site for owner in found[:-1]] == ["x_y", "St-_Jurgen", "a", "a-b", "linked"]
    assert [owner.folder for owner in found if not owner.is_visible] == ["linked"] and found[-1].site.isalnum()
    assert "images/notes.txt is no folder" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("names", "problem"),
    [((), "has no folders"), (("Süd", "sud"), "would both be the site"), (("a\nb",), "cannot be printed")],
)
def test_folders_that_cannot_be_sites_are_refused(names, problem, tmp_path):
    with pytest.raises(DataError, match=problem):
        owners_in(tmp_path, *names)


def test_a_link_to_another_owner_is_refused(tmp_path):
    (tmp_path / "b").symlink_to("a")
    with pytest.raises(DataError, match="images/b is a link to images of another owner"):
        owners_in(tmp_path, "a")


@pytest.mark.parametrize(("folders", "problem"), [([""], "are classes"), (["train", "test"], "are parts of a split")])
def test_classes_and_splits_are_not_owners(folders, problem, tmp_path):
    for seed, folder in enumerate(folders):
        write_site_images(tmp_path / folder, seed)
    with pytest.raises(DataError, match=problem):
        owner_folders.refuse_other_folders(tmp_path, "images", owners_in(tmp_path))


def test_an_owner_without_images_is_named_as_on_the_host(tmp_path):
    (owner,) = owners_in(tmp_path, "empty")
    with pytest.raises(DataError, match=r"owner empty: .*images/empty.*move it out of images"):
        owner_folders.check_images(tmp_path, "images", owner, ())


@pytest.mark.parametrize(("data", "source"), [("a $b", "./a $$b"), ("/srv", "/srv"), ("~/a", "~/a"), ("../a", "../a")])
def test_a_name_stays_text_in_the_compose_file(data, source, tmp_path):
    owners_file.write(tmp_path / "f", owners_file.stack([OwnerFolder("X", "${X}: #'")], data, "", (), "up"))
    mounts = yaml.safe_load((tmp_path / "f").read_text())["services"]["site-x"]["volumes"]
    assert mounts[0].pop("bind") == {"create_host_path": False}
    assert mounts[0] == {"type": "bind", "source": f"{source}/$${{X}}: #'", "target": "/images", "read_only": True}


def test_the_next_command_keeps_the_files_of_the_user():
    start = "docker compose -f compose.yaml -f compose.owners.yaml"
    assert owners_file.up_command("", has_gpus=False, has_override=True) == f"{start} -f compose.override.yaml up"
    again = owners_file.up_command(
        "compose.yaml:compose.gpu.yaml:compose.owners.yaml:a b", has_gpus=True, has_override=True
    )
    assert again == owners_file.up_command("compose.yaml:compose.gpu.yaml:a b", has_gpus=False, has_override=True)
    assert again == f"{start} -f compose.gpu.owners.yaml -f 'a b' up"


def test_options_are_divided_between_the_coordinator_and_the_sites():
    training, reading = proposal.split_options("--method fedclip --layout '{class}/a b' --backbone=small")
    assert (training, reading) == ({"--method": "fedclip", "--backbone": "small"}, ["--layout", "{class}/a b"])
    for wrong in ("--method", "'", "--method fedmd --public spare"):
        with pytest.raises(ConfigError, match="INIT_OPTIONS"):
            proposal.split_options(wrong)


def test_the_gateway_follows_only_the_addresses_of_containers(tmp_path):
    (tmp_path / "hosts").write_text("127.0.0.1 localhost\n")
    (tmp_path / "resolv.conf").write_text("nameserver 127.0.0.11\n")
    assert [bool(_lookup(host, tmp_path)) for host in ("redis", "localhost", "10.0.0.1")] == [True, False, False]
    (tmp_path / "resolv.conf").write_text("nameserver 10.0.0.2\n")
    assert not _lookup("redis", tmp_path)


def test_the_map_at_the_top_names_every_service():
    head = (ROOT / "compose.yaml").read_text().partition("name: quorate")[0]
    assert sorted(re.findall(r"(?m)^#.{21} {3}([a-z-]+)  ", head)) == sorted(SERVICES["compose.yaml"])


def test_no_documented_command_needs_the_right_terminal_or_replaces_containers_in_passing():
    files = [*ROOT.glob("docs/*.md"), *ROOT.glob("compose*.yaml"), ROOT / "README.md"]
    text = "".join(file.read_text() for file in files if "owners" not in file.name)
    assert not re.findall(r"export COMPOSE_FILE.*|(?<!ORPHANS=true )docker compose -f compose\.yaml.*", text)
    assert not re.findall(r"docker compose .*(?:--remove-orphans|run --rm (?!--no-deps|quorate|owners)).*", text)
    assert runs.RELEASE in text


@pytest.mark.parametrize(
    ("uid_map", "label", "command"),
    [
        ("0 0 4294967295\n", "docker-default (enforce)", "u:10001:rX 'a b'"),
        ("  0 1000 1\n  1 100000 65536\n", "", "u:110000:rX 'a b'"),
        ("", "system_u:system_r:container_t:s0:c1,c2", "u:10001:rX 'a b' && chcon -R -t container_file_t 'a b'"),
    ],
)
def test_the_cure_for_unreadable_images_fits_the_host(uid_map, label, command, tmp_path):
    (tmp_path / "attr").mkdir()
    (tmp_path / "attr/current").write_text(label)
    (tmp_path / "uid_map").write_text(uid_map)
    assert host_user.command_to_allow(10001, "a b", tmp_path) == f"setfacl -R -m {command}"


def test_serve_on_the_network_of_the_host_names_the_file_that_works_everywhere(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(subprocess, "Popen", lambda *_, cwd: SimpleNamespace(wait=int))
    host_files.call(["serve", "demo"], tmp_path, tmp_path, tmp_path)
    assert "use compose.serve.yaml" in capsys.readouterr().err


@pytest.mark.parametrize(("data", "warns"), [("", False), ("./images/", False), ("other", True)])
def test_the_stack_of_the_owners_says_that_it_ignores_another_folder(data, warns, monkeypatch):
    monkeypatch.setattr("quorate.cli.compose.sites.share_model", lambda _: None)
    words = ["prepare-sites", "unused", "--unless=own.yaml", "--host-folder=images"]
    done = CliRunner().invoke(_containers.steps, words, env={"ASKED_FOLDER": data}, catch_exceptions=False)
    assert ("the sites read images, not other" in done.stderr) == warns


@pytest.mark.parametrize(
    ("status", "versions", "folder", "warns"),
    [
        ("finished", 1, "a", True),
        ("cancelled", 1, "a", False),
        ("finished", 2, "a", False),
        ("finished", 1, "b", False),
    ],
)
def test_a_start_says_that_it_repeats_a_finished_run(status, versions, folder, warns, *, tmp_path, monkeypatch, capsys):
    def start(versions, folder):
        Path("r.yaml").write_text(f"{{name: r, method: fedclip, sites: [north], rounds: {{versions: {versions}}}}}")
        return Spool().job(runs.submit(Path("r.yaml"), service_of(folder, "up"), data_copy.DATA))

    monkeypatch.chdir(tmp_path)
    report = SimpleNamespace(status=status, reason="", code="")
    monkeypatch.setattr("quorate.orchestrator.service.submission.read_report", lambda _: report)
    first = start(1, "a")
    first.end(Ending(submission=first.submission().id))
    Path("runs/r").mkdir(parents=True)
    Path("runs/r/report.json").touch()
    assert start(versions, folder).name == "r-2"
    assert ("trains it again as r-2. To stop it: quorate cancel r-2" in capsys.readouterr().err) == warns
