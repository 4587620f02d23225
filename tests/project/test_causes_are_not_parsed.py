"""Only the migrations classify our own sentences. All other code decides on codes and on the classes of errors."""

import ast
import re

import pytest

from tests.support.sources import product_files

OF_OTHERS = {
    "infra.formats.workbooks", "infra.sites.calls", "infra.state_store.redis_state", "compute.device",
    "compute.gpu_errors",
}  # fmt: skip
"""These read the messages of libraries and servers, or a message between parties."""
HIDING = {"workers.execution.failures", "api.archive", "cli.compose.owner_folders", "cli.init_for_images"}
"""These replace a path, a URL or a host in any text."""
LAYING_OUT = {
    "infra.terminal.formatting", "orchestrator.monitoring.progress_display", "cli.join", "cli.result_options",
    "cli.review", "data.public_images", "discovery.show.public_folder", "reports.evaluation_document",
}  # fmt: skip
"""These colour, sort or reword the notes and hints of the command that prints them. Add none."""

SENTENCE = re.compile(r"(\w+_)?(reason|message|hint|why|excuse|refusal|warning|note|promised|outcome)")
"""The names of values that hold a sentence."""
CUTS = {"startswith", "endswith", "removeprefix", "removesuffix", "partition", "rpartition", "split", "replace", "find"}
SEARCHES = {"match", "fullmatch", "search", "findall", "finditer", "sub"}


def readers(source):
    """The expressions that cut, search or compare a sentence."""
    return [ast.unparse(node) for node in ast.walk(ast.parse(source)) if _reads(node)]


def _reads(node):
    match node:
        case ast.Call(func=ast.Attribute(value=text, attr=method), args=[first, *_]) if method in CUTS:
            return _is_sentence(text) or _is_label(first)
        case ast.Call(func=ast.Attribute(attr=method), args=args) if method in SEARCHES:
            return any(map(_is_sentence, args))
        case ast.Compare(left=left, ops=[ast.In() | ast.NotIn()], comparators=[right]):
            return _is_sentence(right) or (_is_sentence(left) and _has_words(right))
        case ast.Compare(left=left, ops=[ast.Eq() | ast.NotEq()], comparators=[right]):
            return _is_sentence(left) and _has_words(right)
    return False


def _is_sentence(node):
    match node:
        case ast.Name(id=name) | ast.Attribute(attr=name) | ast.Subscript(slice=ast.Constant(value=str(name))):
            return bool(SENTENCE.fullmatch(name))
    return False


def _is_label(node):
    return isinstance(node, ast.Constant) and node.value == "warning: "


def _has_words(node):
    return any(isinstance(part, ast.Constant) and " " in str(part.value) for part in ast.walk(node))


def test_only_the_migrations_read_the_words_of_a_cause():
    sources = {name: file.read_text() for name, file in product_files().items()}
    found = {name: readers(source) for name, source in sources.items() if not name.startswith("schemas.migrations")}
    allowed = OF_OTHERS | HIDING | LAYING_OUT
    assert {name: reading for name, reading in found.items() if reading and name not in allowed} == {}
    assert readers(sources["schemas.migrations.exposures"])


@pytest.mark.parametrize(
    "source",
    [
        "failure.message.startswith(OVERDUE)",
        "facts.reason.partition(':')[0]",
        "event.facts['reason'] == 'worker gone'",
        "facts.reason in ('too stale', 'moved')",
        "DISK_FULL in error.message",
        "re.search(pattern, final.reason)",
        "PATTERN.fullmatch(stop_reason)",
        "line.startswith('warning: ')",
    ],
)
def test_a_reader_of_sentences_is_found(source):
    assert len(readers(source)) == 1


@pytest.mark.parametrize("source", ["facts.cause == Cause.OVERDUE", "f'lost: {reason}'", "reason in shown"])
def test_codes_and_printing_are_no_readers(source):
    assert readers(source) == []
