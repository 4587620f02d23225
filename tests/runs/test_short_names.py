"""People see and type the owner of the folder `north` as `north`. Programs get its id, `north-0`."""

import re
from pathlib import Path

import pytest
from click.testing import CliRunner

import quorate
from quorate import ConfigError
from quorate.schemas.from_events.short_names import owner_id, short_names, shortened
from tests.support.layouts import photos
from tests.support.product import quorate as command
from tests.support.product import read

IDS = ["line-0-0", "north-0"]
BY_DOMAIN = {"partition": {"name": "by_domain"}}


def said(words: str) -> str:
    done = CliRunner().invoke(command, words.split(), catch_exceptions=False)
    assert done.exit_code == 0
    return done.output


def has_short_names(text: str) -> bool:
    return set(re.findall(r"(?<![\w-])(?:north|line-0)[\w-]*", text)) == {"north", "line-0"}


@pytest.fixture(scope="module")
def printed(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(tmp_path_factory.mktemp("short"))
        photos("data/{o}/{c}/{i}.png", o=("north", "line-0"), c=("house", "tree"), i=range(10))
        yield said("init data --backbone tiny"), said("run data.yaml --set rounds.versions=2 --verbose")


@pytest.mark.parametrize(
    ("data", "clients", "others"),
    [
        ({"partition": {"name": "dirichlet"}}, ["client-0"], {}),
        ({"partition": {"name": "by_domain", "params": {"clients_per_domain": 2}}}, ["a-0", "a-1"], {}),
        ({"partition": None}, ["line-0"], {}),
        (None, ["site-0", "north.a-0"], {}),
        (BY_DOMAIN, ["line-0", "line-0-0"], {}),
        (BY_DOMAIN, ["a-0"], {"held_out": ["a"]}),
        (BY_DOMAIN, ["a-0"], {"classes": ["a-0"]}),
    ],
)
def test_other_owners_and_ambiguous_names_keep_their_ids(data, clients, others):
    assert not short_names(data, clients, **others)
    assert [owner_id(client, clients) for client in clients] == clients


def test_only_whole_names_of_single_owners_are_translated():
    assert owner_id("a", ["a-0", "a-1"]) == "a"
    others = "x/a-0 a-0/x a-0.png v1-a-0 a-0-3 a-01"
    assert shortened({"run": "a-0", "a-0": f"{others} a-0."}, {"a-0": "a"}) == {"run": "a-0", "a": f"{others} a."}


def test_people_see_short_names_and_programs_see_ids(printed):
    commands = ["check data.yaml", "report data", "report data --verbose", "report data --version 1", "runs --owner x"]
    commands += ["evaluate data data.yaml --by owner --owner north"]
    result = quorate.load("data", owner="north")
    files = [Path("data.yaml"), Path("data.preview.html"), result.report(), result.export("out") / "README.md"]
    with pytest.raises(ConfigError) as refused:
        said("predict data data --owner x")
    for text in (*printed, *map(said, commands), *map(Path.read_text, files), result._repr_html_(), str(refused.value)):
        assert has_short_names(text)
    assert [row["client"] for row in result.clients] == IDS and '"north-0"' in said("report data --json")
    assert said("predict out data --owner north") == said("predict out data --owner north-0")


def test_a_short_name_and_its_id_mean_the_same(printed):
    owner = "line-0"  # it looks like an id itself

    def meant(name):
        Path("slow.yaml").write_text(f"{name}: 7")
        simulate = {
            "latency": {"name": "trace", "params": {"file": "slow.yaml"}},
            "presence": {"name": "sessions", "params": {"comes": dict.fromkeys({*IDS} - {f"{owner}-0"} | {name}, 3)}},
        }
        rounds = {"versions": 1, "quorum": 2, "floor": 2, "min_updates": 0}
        slow = quorate.run("data.yaml", simulate=simulate, rounds=rounds, verbose=False)
        assert slow.details.virtual_seconds == 3 + 7 and "data: " in said(f"runs --owner {name}")
        method = {"name": "fedmd", "params": {"adapters": {"heads": {"clients": [name]}}}}
        return said(f"predict data data --owner {name}"), read("data.yaml", None, {"method": method})

    assert meant(owner) == meant(f"{owner}-0")
