"""What releases 0.28.0, 0.34.0, 0.37.0 and 0.38.0 stored opens whole. These are formats 7 to 10.

Each sample is a folder in which its release ran images.yaml twice: for three versions, and until it was interrupted
after version 2 of 20. That release's `init` wrote the file. Its data are the shapes and its backbone is `tiny`, so that
the runs store no path.

- `runs_of_0_28.tar.xz` (commit 50a5c3c9) has `fedclip` with preset `narrow`, folds and `keep_latest`.
- `runs_of_0_34.tar.xz` (commit 215e2d09) has `logistic` with `defaults: "0.32"`. It has no folds, to keep it small.
- `runs_of_0_37.tar.xz` (commit cbbf57c5) is the same with `defaults: "0.36"`. `test_stored_masked.py` opens its
  masked runs.
- `runs_of_0_38.tar.xz` (commit 327ab01f) is the same with `defaults: "0.38"`, and has masked runs too.
"""

import pytest

from tests.support import stored_samples


@pytest.fixture(params=["0_28", "0_34", "0_37", "0_38"])
def expected(request, tmp_path, monkeypatch):
    return stored_samples.open_sample(f"runs_of_{request.param}.tar.xz", tmp_path, monkeypatch)


def test_a_finished_run_says_what_it_did(expected):
    stored_samples.assert_runs_say_what_they_did(expected)


@pytest.mark.parametrize("model", ["finished", "exported"])
def test_a_run_and_its_export_answer_as_they_did(expected, model):
    stored_samples.assert_answers(model, expected["top"])


def test_a_run_goes_on_with_and_without_the_file_of_init_and_ends_as_in_its_release(expected):
    stored_samples.resume_until("interrupted", 3)
    stored_samples.assert_ends_without_encoding(expected, "images.yaml", "--resume", "interrupted")
    stored_samples.assert_answers("interrupted", expected["resumed_top"])
