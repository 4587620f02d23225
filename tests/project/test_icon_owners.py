"""The icons for the studies' own owners."""

from pathlib import Path

from benchmarks.icon_owners import PUBLIC, Pooled


def test_the_public_icons_are_no_owners(tmp_path: Path) -> None:
    public, private, together = (
        set(Pooled(Pooled.Params(**params)).images(tmp_path).paths)
        for params in (PUBLIC["params"], {"without": PUBLIC["params"]["only"]}, {})
    )
    assert public and private
    assert not public & private
    assert public | private == together
