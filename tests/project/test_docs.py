"""The documentation is true: generated pages are up to date, links work, commands exist."""

import importlib
import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import click
import pytest
import torch
import yaml

from quorate.infra.formats.yaml_files import Document
from quorate.infra.plugins import about, plugin_class
from quorate.infra.settings import PREFIX
from quorate.orchestrator.experiment import key_list, plugin_list
from quorate.orchestrator.experiment.loader import parse_experiment
from quorate.orchestrator.experiment.parameters import parameters
from quorate.orchestrator.experiment.plugin_list import FAMILIES
from quorate.plugin import Choice, Method, Update
from quorate.schemas.experiment import SiteData
from quorate.schemas.validation_errors import parse
from scripts import experiment_page, name_lists, plugin_pages, reference_pages
from tests.support import sources
from tests.support.few_shapes import read_example
from tests.support.objectives import FOR_CLASSES
from tests.support.product import ALL, Settings, load, names, plan, quorate
from tests.support.toys import client, setting

ROOT = Path(__file__).parents[2]
PAGES = sorted([*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md"), *ROOT.glob("quorate/models/**/*.md")])
GUIDE = sorted(ROOT.glob("docs/*.md"))
IDS = [str(p.relative_to(ROOT)) for p in PAGES]
ON_THE_PAST = {ROOT / "CHANGELOG.md", ROOT / "SECURITY.md", ROOT / "docs/upgrade.md"}
RELEASE = re.compile(
    r"""
    (?<![\d.]) (?<!pfl\s) 0\.\d+\.\d (?!\.?\d)
    | \b(releases?|Quorate|before|since|until|(older|newer)\sthan) \s 0\.\d
    | \b(site|worker|run|coordinator|holder)s? \s (of|from) \s 0\.\d
    | (?<!buildx\s) \b0\.\d+ \W* (or|and) \s (later|older|newer)
    """,
    re.VERBOSE | re.IGNORECASE,
)
"""The manual also names versions of pfl and buildx."""
DEFAULTS_KEY = re.compile(r"""\bdefaults(=|: ["\d])|--defaults|(?<!^\| )`defaults`""", re.MULTILINE)
"""It lets the table of keys have a row for it."""


def blocks(text: str, language: str) -> list[str]:
    """The fenced blocks of a language."""
    return re.findall(rf"^```{language}\n(.*?)^```$", text, flags=re.DOTALL | re.MULTILINE)


def anchors(text: str) -> set[str]:
    """The anchors of a page's headings, as GitHub makes them."""
    heads = re.findall(r"^#+ (.*)$", text, flags=re.MULTILINE)
    return {re.sub(r"[^\w\- ]", "", head.lower()).replace(" ", "-") for head in heads}


def code(text: str) -> Iterator[str]:
    """Shell lines of fenced blocks, and spans of code in the prose, without comments."""
    for line in "\n".join(blocks(text, "sh")).replace("\\\n", "").splitlines():
        yield line.partition(" #")[0]
    prose = re.sub(r"^```.*?^```$", "", text, flags=re.DOTALL | re.MULTILINE)
    yield from (span.replace("\n", " ") for span in re.findall(r"`([^`]+)`", prose))


def calls(text: str, program: str) -> list[list[str]]:
    """The words behind a program in every command of a page, e.g. ["run", "x.yaml", "--json"] for `quorate`."""
    commands = [part for line in code(text) for part in re.split(r"&&|\|\||[|;>]", line)]
    found = re.compile(rf"(?:[A-Z_]+=\S+ )*{program} (?P<rest>.*)")
    return [shlex.split(match["rest"]) for c in commands if (match := found.fullmatch(c.strip()))]


def unknown(words: list[str]) -> str | None:
    """What of a `quorate` command line does not exist, or None."""
    command: click.Command = quorate
    options: set[str] = set()
    for word in words:
        if isinstance(command, click.Group) and not word.startswith("-"):
            found = command.get_command(click.Context(command), word)
            if found is None:
                return word
            command = found
        elif word.startswith("-"):
            options.add(word.partition("=")[0])
    known = {name for parameter in command.params for name in parameter.opts} | {"--help", "-h"}
    return next(iter(sorted(options - known)), None)


def read(page: str) -> str:
    return (ROOT / page).read_text()


def lines_about_today(pattern: re.Pattern[str]) -> list[str]:
    """Each match in the pages that describe today's product, with its page and line."""
    texts = {page.relative_to(ROOT): page.read_text() for page in PAGES if page not in ON_THE_PAST}
    found = ((page, match) for page, text in texts.items() for match in pattern.finditer(text))
    return [f"{page}:{len(match.string[: match.end()].splitlines())}: {match[0]}" for page, match in found]


def test_the_readme_leads_to_every_page_of_the_guide() -> None:
    assert [page.name for page in GUIDE if f"(docs/{page.name}" not in read("README.md")] == []


def test_the_pages_of_the_guide_stay_short() -> None:
    """A new capability may add a page, so the limit grows with their number."""
    assert sum(len(page.read_text().split()) for page in GUIDE) <= 1_300 * len(GUIDE)


@pytest.mark.parametrize("page", GUIDE, ids=lambda page: page.name)
def test_a_page_of_the_guide_starts_with_a_command(page: Path) -> None:
    introduction, _, rest = page.read_text().partition("\n```")
    assert rest.startswith(("sh\n", "python\n"))
    assert len(introduction.split()) <= 120


def test_every_page_that_a_message_or_a_comment_names_exists() -> None:
    patterns = ("compose*.yaml", "Makefile", ".env.example", "experiments/*", "infra/deploy/*.*", "requirements/*.py")
    patterns += ("infra/deploy/charts/*/values.yaml",)
    files = [*sources.product_files().values(), *(file for pattern in patterns for file in ROOT.glob(pattern))]
    named = {found for file in files for found in re.findall(r"\b(docs/[\w/-]+\.md)#?([\w-]*)", file.read_text())}
    assert len(named) > 20
    assert [(page, anchor) for page, anchor in named if anchor not in {"", *anchors(read(page))}] == []


def test_the_page_of_methods_leads_to_every_method() -> None:
    assert [name for name in names(FAMILIES["method"]) if f"(methods/{name}.md)" not in read("docs/methods.md")] == []


def test_the_pages_of_the_plugins_are_up_to_date() -> None:
    docs = ROOT / "docs"
    found = [docs / "methods.md", *docs.glob("methods/*.md"), *docs.glob("plugins/*.md")]
    assert {p.relative_to(docs).as_posix(): p.read_text() for p in found} == plugin_pages.pages(), "run: make docs"


def test_the_references_of_site_yaml_and_report_json_are_up_to_date() -> None:
    written = reference_pages.pages()
    assert {path: read(f"docs/{path}") for path in written} == written, "run: make docs"


def test_the_lists_of_commands_and_public_names_are_up_to_date() -> None:
    written = name_lists.pages()
    assert {path: read(f"docs/{path}") for path in written} == written, "run: make docs"


@pytest.mark.parametrize("name", FOR_CLASSES)
def test_the_page_of_a_method_has_a_command_that_runs_this_method(name: str) -> None:
    (block,) = blocks(read(f"docs/methods/{name}.md"), "sh")
    _, _, example, *options = shlex.split(block)
    assert plan(read_example(example, options[1::2])).experiment.method.name == name


def test_the_readme_stays_short() -> None:
    text = read("README.md")
    results, limits = (text.split(f"\n## {title}\n")[1].split("\n## ")[0] for title in ("Results", "Limits"))
    assert len(text.split()) <= 800
    assert text.count("](") <= len(GUIDE) + 9, "it has a link to each page of the guide, and few others"
    assert text.count("![") == 1
    assert results.count("\n- ") <= 4 and limits.count("\n- ") <= 5


def test_only_the_pages_on_the_past_name_a_release() -> None:
    assert lines_about_today(RELEASE) == []


def test_only_the_pages_on_the_past_use_the_key_defaults() -> None:
    assert lines_about_today(DEFAULTS_KEY) == []


@pytest.mark.parametrize(
    "text",
    ["_(0.39.0, AMD EPYC)_", "Workers before 0.39", "since release 0.32", "A site of 0.38", '`"0.31"` and later'],
)
def test_a_release_would_be_found(text: str) -> None:
    assert RELEASE.search(text)


@pytest.mark.parametrize("text", ["127.0.0.1", "0.0.0.0", "a threshold of 0.04", "flwr 1.42.0", "above 0 up to 0.1"])
def test_other_numbers_are_no_releases(text: str) -> None:
    assert not RELEASE.search(text)


@pytest.mark.parametrize("text", ['defaults: "0.39"', 'init(defaults="0.39")', "with older `defaults`", "--defaults 1"])
def test_the_key_defaults_would_be_found(text: str) -> None:
    assert DEFAULTS_KEY.search(text)


def test_the_page_of_the_experiment_file_is_up_to_date() -> None:
    written = experiment_page.pages()
    assert {path: read(f"docs/{path}") for path in written} == written, "run: make docs"


def test_every_key_and_every_parameter_of_a_plugin_has_a_meaning() -> None:
    plugins = {(f, name): plugin_class(p, name).Params for f, p in FAMILIES.items() for name in names(p)}
    models = {**plugins, **{("section", name): model for name, model in key_list.SECTIONS.items()}}
    unexplained = [(*where, p.name) for where, model in models.items() for p in parameters(model) if not p.meaning]
    assert not unexplained, "explain them in the docstring of Params: `name: meaning.`"


def test_who_says_when_to_use_it_says_what_it_costs_and_what_it_sends() -> None:
    said = [p.facts for package in FAMILIES.values() for p in about(package) if p.facts.keys() & plugin_list.USE.keys()]
    assert said
    assert all(facts[name] for facts in said for name in plugin_list.USE)


def test_what_the_page_of_methods_says_to_try_would_run() -> None:
    tried = [words for words in calls(plugin_list.as_markdown(), "quorate") if words[0] == "run"]
    assert len(tried) > 5
    for _, name, *rest in tried:
        plan(read_example(name, rest[1::2]))


@pytest.mark.parametrize("page", PAGES, ids=IDS)
def test_every_relative_link_leads_somewhere(page: Path) -> None:
    prose = re.sub(r"^```.*?^```$", "", page.read_text(), flags=re.DOTALL | re.MULTILINE)
    for link in re.findall(r"\]\(([^)\s]+)[) ]", prose):
        if re.match(r"[a-z]+:", link):
            continue
        path, _, anchor = link.partition("#")
        target = (page.parent / path).resolve() if path else page
        assert target.exists(), f"{link} is not there"
        assert not anchor or anchor in anchors(target.read_text()), f"{link}: no such heading"


@pytest.mark.parametrize("page", PAGES, ids=IDS)
def test_every_test_that_is_named_is_where_the_link_leads(page: Path) -> None:
    for name, path in re.findall(r"\[(test_\w+)\]\(([^)\s]+\.py)\)", page.read_text()):
        assert f"def {name}(" in (page.parent / path).read_text(), name
    for path, name in re.findall(r'\(([^)\s]+\.py) "(\w+)"\)', page.read_text()):
        assert re.search(rf"(def|class) {name}\b", (page.parent / path).read_text()), name


@pytest.mark.parametrize("page", PAGES, ids=IDS)
def test_every_quorate_command_and_option_exists(page: Path) -> None:
    for words in calls(page.read_text(), "quorate"):
        assert unknown(words) is None, f"quorate {' '.join(words)}: there is no {unknown(words)}"


def test_what_does_not_exist_would_be_found() -> None:
    text = (
        "`quorate rnu x.yaml`\n```sh\n. env && quorate run x.yaml --jsn   # comment\nA=1 quorate data shapes out\n```\n"
    )
    found = calls(text, "quorate")
    assert found == [["run", "x.yaml", "--jsn"], ["data", "shapes", "out"], ["rnu", "x.yaml"]]
    assert [unknown(words) for words in found] == ["--jsn", None, "rnu"]


@pytest.mark.parametrize("page", PAGES, ids=IDS)
def test_every_make_target_exists(page: Path) -> None:
    targets = set(re.findall(r"^([a-z-]+):", (ROOT / "Makefile").read_text(), flags=re.MULTILINE))
    for words in calls(page.read_text(), "make"):
        named = {w for w in words if re.fullmatch(r"[a-z-]+", w)}
        assert named <= targets, f"make {' '.join(words)}"


@pytest.mark.parametrize("page", PAGES, ids=IDS)
def test_no_page_tells_to_install_a_package_of_the_index(page: Path) -> None:
    """The name `quorate` on the package index belongs to another project, and `quorate-clip` is not there."""
    assert not re.search(r"pip install\s+(-U\s+)?['\"]?quorate(?!-clip @ git\+)", page.read_text())


def test_the_table_of_settings_is_whole() -> None:
    named = set(re.findall(rf"`({PREFIX}\w+)`", (ROOT / "docs/reference/settings.md").read_text()))
    assert named == {PREFIX + name.upper() for name in Settings.model_fields}


@pytest.mark.parametrize("page", PAGES, ids=IDS)
def test_every_setting_that_is_named_exists(page: Path) -> None:
    fields = {PREFIX + name.upper() for name in Settings.model_fields}
    for name in re.findall(rf"\b{PREFIX}[A-Z_0-9]+", page.read_text()):
        assert name.removesuffix("_FILE") in fields, name


@pytest.mark.parametrize("page", PAGES, ids=IDS)
def test_every_yaml_example_is_understood(page: Path) -> None:
    if page.name == "kubernetes.md":
        return  # it has the values of charts, which tests/charts/test_chart_rules.py renders
    for block in blocks(page.read_text(), "yaml"):
        document = yaml.safe_load(block)
        if "method" in document:
            plan(parse_experiment(Document(document, page.name), page.parent))
        else:
            parse(SiteData, document, page.name)


def test_the_map_names_every_folder_of_plugins() -> None:
    for package in FAMILIES.values():
        assert re.search(rf"(^|\s){package.rpartition('.')[2]}/\s", read("CONTRIBUTING.md")), package


def test_the_example_of_a_new_method_trains(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    source = next(b for b in blocks(read("docs/methods.md"), "python") if "(LocalMethod)" in b)
    (tmp_path / "low_rank.py").write_text(source)
    monkeypatch.syspath_prepend(tmp_path)
    importlib.invalidate_caches()
    words = next(w for w in calls(read("docs/methods.md"), "quorate") if any("low_rank" in part for part in w))
    choice = yaml.safe_load(words[words.index("--set") + 1].removeprefix("method="))
    method: Method = load(FAMILIES["method"], Choice.model_validate(choice))
    of = setting()
    incoming = method.init(of).tensors[ALL]
    update, other = (method.train(client(of, name, incoming)) for name in ("a", "b"))
    together = list(method.train_many([client(of, name, incoming) for name in ("a", "b")]))
    for alone, found in zip((update, other), together, strict=True):
        assert isinstance(found, Update)
        assert all(torch.allclose(found.tensors[k], t, atol=1e-5, rtol=0) for k, t in alone.tensors.items())
    assert {k: t.shape for k, t in update.tensors.items()} == {k: t.shape for k, t in incoming.items()}
    assert any(bool(t.any()) for t in update.tensors.values())
