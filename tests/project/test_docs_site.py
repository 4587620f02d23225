"""How the Markdown files become a site. `make check` builds it, and fails for a link that is broken there."""

import re

import pytest
import yaml

from scripts import docs_site
from scripts.docstring_lists import as_list


def test_the_navigation_has_every_page_once() -> None:
    home, *sections = yaml.load((docs_site.ROOT / "mkdocs.yml").read_text(), yaml.BaseLoader)["nav"]
    paths = [path for section in sections + docs_site.generated_sections() for path in next(iter(section.values()))]
    docs = docs_site.ROOT / "docs"
    assert home == {"Home": "index.md"}
    assert sorted(path for path in paths if not path.startswith("repository/")) == sorted(
        page.relative_to(docs).as_posix() for page in docs.rglob("*.md")
    ), "name each page of docs/ under `nav` in mkdocs.yml"


@pytest.mark.parametrize(
    ("source", "written", "shown"),
    [
        ("README.md", "[a](docs/data.md#names)", "[a](data.md#names)"),
        ("docs/data.md", "[a](../README.md)", "[a](index.md)"),
        ("docs/methods/gda.md", "[`a`](../../CHANGELOG.md)", "[`a`](../repository/CHANGELOG.md)"),
        ("CONTRIBUTING.md", "[a](docs/reference/glossary.md)", "[a](../reference/glossary.md)"),
        ("docs/data.md", '[a](../tests/a.py "name")', '[a](repository/tests/a.py.txt "name")'),
        ("docs/data.md", "[a](../.ci/run)", "[a](repository/ci/run.txt)"),
        ("README.md", "[a](#b) [c](https://example.org/d) `x[0](y)`\n```\nx[0](docs/y)\n```", None),
    ],
)
def test_a_link_leads_to_the_place_in_the_site(source: str, written: str, shown: str | None) -> None:
    assert docs_site.relinked(written, source) == (shown or written)


def test_the_explanations_of_a_docstring_become_a_list() -> None:
    text = "Do it. a: the first\none. b, c: others. Note: d.\n\nRaises E."
    listed = "Do it.\n\n- `a`: the first one.\n- `b, c`: others. Note: d.\n\nRaises E."
    assert (as_list(text, "abc"), as_list(text, [])) == (listed, text)


def test_nothing_is_turned_on_that_loads_from_another_host() -> None:
    """The theme would fetch fonts, the stars of a repository, and with `offline` or diagrams a script."""
    config = yaml.load((docs_site.ROOT / "mkdocs.yml").read_text(), yaml.BaseLoader)
    assert config["theme"]["font"] == "false"
    assert not config.keys() & {"repo_url", "extra_javascript"} and "analytics" not in config["extra"]
    assert "offline" not in config["plugins"] and "pymdownx.superfences" in config["markdown_extensions"]


def test_neither_the_build_nor_make_clean_empties_the_folder_of_a_site_in_a_container() -> None:
    (of_site,) = re.findall(r"\$\{SITE:-\./(\w+)\}", (docs_site.ROOT / "compose.site.yaml").read_text())
    built = yaml.load((docs_site.ROOT / "mkdocs.yml").read_text(), yaml.BaseLoader).get("site_dir", "site")
    (cleaned,) = re.findall(r"\nclean:.*\n\trm -rf (.*)", (docs_site.ROOT / "Makefile").read_text())
    assert built in cleaned.split() and of_site not in cleaned.split()
