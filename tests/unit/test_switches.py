"""Only the table in `schemas/earlier_defaults.py` knows what a value of `defaults` changes."""

import ast
import re

import pytest

from quorate.schemas.earlier_defaults import RELEASES, Since, Switches
from tests.support.sources import product_files

SWITCHES = {name: row.release for name, row in vars(Switches).items() if isinstance(row, Since)}


def comparisons(source: str) -> list[str]:
    """The expressions that test a value of `defaults`."""
    nodes = ast.walk(ast.parse(source)) if re.search("defaults|DEFAULTS", source) else ()
    return [ast.unparse(node) for node in nodes if compares(node)]


def compares(node: ast.AST) -> bool:
    match node:
        case ast.Compare() | ast.MatchValue():
            return any(is_release(part) or is_key(part) for part in ast.walk(node))
        case ast.Call(args=arguments):
            return any(map(is_release, arguments))
        case ast.Subscript(slice=value) | ast.Attribute(value=value):
            return is_key(value)
    return False


def is_release(node: ast.AST) -> bool:
    is_named = getattr(node, "id", "") in ("NEWEST_DEFAULTS", "PLAIN_DEFAULTS")
    return is_named or (isinstance(node, ast.Constant) and node.value in RELEASES)


def is_key(node: ast.AST) -> bool:
    return isinstance(node, ast.Attribute) and node.attr == "defaults"


def test_nothing_else_compares_values_of_defaults() -> None:
    exempt = {"schemas.earlier_defaults", "schemas.releases", "schemas.worker_needs"}  # two name releases of workers
    sources = {name: file.read_text() for name, file in product_files().items() if name not in exempt}
    assert {name: found for name, source in sources.items() if (found := comparisons(source))} == {}


@pytest.mark.parametrize(
    "source",
    [
        "e.defaults != other",
        "values['defaults'] in ('0.3', '0.4')",
        "value == NEWEST_DEFAULTS",
        "e.has_defaults_of('0.36')",
        "TABLE[e.defaults]",
        "e.defaults.split('.')",
        "match e.defaults:\n case '0.3': pass",
    ],
)
def test_a_comparison_is_found(source: str) -> None:
    assert comparisons(source)


def test_each_value_adds_its_switches_to_those_of_the_one_before() -> None:
    on = [{name for name in SWITCHES if getattr(Switches(release), name)} for release in RELEASES]
    assert on[0] == set()
    for release, before, now in zip(RELEASES[1:], on, on[1:], strict=False):
        assert before < now == before | {name for name, since in SWITCHES.items() if since == release}


def test_an_unknown_value_has_no_switch() -> None:
    assert not any(getattr(Switches("0.30"), name) for name in SWITCHES)
