"""The files that the name of a table stands for."""

import pytest

from quorate import DataError
from quorate.data.reading.layouts import matching_files


def test_a_name_without_fields_stands_for_itself_even_if_the_file_is_missing(tmp_path):
    assert matching_files(tmp_path / "labels.csv") == {tmp_path / "labels.csv": {}}
    with pytest.raises(DataError, match=r"\{split\}\.csv"):
        matching_files(tmp_path / "{split}.csv")
