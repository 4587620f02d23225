"""What release 0.34.0 stored opens whole. This is format 8.

`runs_of_0_34.tar.xz` is a folder in which commit 215e2d09 ran images.yaml twice: for three versions, and until it was
interrupted after version 2. That commit's `init` wrote the file, with `tiny`, `logistic` and `defaults: "0.32"`.
Its data were replaced by the shapes, so that the runs store no path. It has no folds, to keep the sample small.
"""

import pytest

from tests.support import stored_samples


@pytest.fixture(autouse=True)
def expected(tmp_path, monkeypatch):
    return stored_samples.open_sample("runs_of_0_34.tar.xz", tmp_path, monkeypatch)


def test_a_finished_run_says_what_it_did(expected):
    stored_samples.assert_runs_say_what_they_did(expected)


@pytest.mark.slow
@pytest.mark.parametrize("model", ["finished", "exported"])
def test_a_run_and_its_export_answer_as_they_did(expected, model):
    stored_samples.assert_answers(model, expected["top"])


@pytest.mark.slow
@pytest.mark.parametrize("arguments", ["--resume", "images.yaml --resume"])
def test_a_run_ends_as_in_its_release_with_or_without_the_file_of_init(expected, arguments):
    stored_samples.assert_ends_without_encoding(expected, *arguments.split(), "interrupted")
    stored_samples.assert_answers("interrupted", expected["resumed_top"])
