"""What release 0.22.0 stored opens whole. It is the last release before the folders moved.

`runs_of_0_22.tar.xz` is a folder in which commit 75b98e7b ran `logistic` with folds on the shapes, and exported it. A
second run names FedCLIP by its old import path, and was interrupted after version 2 of 4. expected.json has what that
commit said of both. Left out are the drawn images, lock files, and the backbone's weights, which the package holds too.
"""

import pytest

from tests.support import stored_samples


@pytest.fixture(autouse=True)
def expected(tmp_path, monkeypatch):
    return stored_samples.open_sample("runs_of_0_22.tar.xz", tmp_path, monkeypatch)


def test_a_finished_run_says_what_it_did(expected):
    stored_samples.assert_runs_say_what_they_did(expected)


@pytest.mark.parametrize("model", ["finished", "exported"])
def test_a_run_and_its_export_answer_as_they_did(expected, model):
    stored_samples.assert_answers(model, expected["top"])


def test_a_run_with_an_old_plugin_name_ends_as_in_its_release_and_encodes_no_image(expected):
    stored_samples.assert_ends_without_encoding(expected, "--resume", "interrupted")
