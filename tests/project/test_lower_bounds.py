"""requirements/lowest.txt, which `make test-lowest` installs, follows the bounds of pyproject.toml."""

from packaging.version import Version

from requirements.compile_lowest import HERE, blocks, lower_bounds


def test_each_lower_bound_is_a_pin_or_in_the_file_of_the_lowest_versions():
    pins = [pin for file in ("base.txt", "dev.txt", "lowest.txt") for pin in blocks((HERE / file).read_text())]
    installed = {name: Version(version) for name, version in (pin.split("==") for pin in pins)}  # the last one wins
    bounds = {name: Version(bound) for name, bound in lower_bounds().items()}
    assert {name: installed[name] for name in bounds} == bounds, "run requirements/compile.sh"
