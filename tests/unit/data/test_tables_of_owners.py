"""A table in an owner's folder counts only for that owner, although others have files with the same names."""

import pytest

from quorate.data.reading.image_index import ImageIndex
from quorate.data.reading.join import JoinedTable
from quorate.data.reading.tables import Join


@pytest.mark.parametrize(
    ("pattern", "doubts"), [("berlin/labels.csv", {"rows for one folder": ["a.png"]}), ("{owner}/labels.csv", {})]
)
def test_that_is_a_doubt_unless_the_pattern_names_the_owner(tmp_path, pattern, doubts):
    (tmp_path / "berlin").mkdir()
    (tmp_path / "berlin/labels.csv").write_text("file,label\na.png,cat\n")
    index = ImageIndex(tmp_path, {"berlin/a.png": {}, "paris/a.png": {}})
    joined = JoinedTable(Join(key="file"), index).read(pattern)
    assert (list(joined.rows), joined.doubts) == (["berlin/a.png"], doubts)
