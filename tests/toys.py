"""The name under which the stored runs of tests/releases/ know their backbone."""

from tests.support.toys import ToyBackbone

__all__ = ["ToyBackbone"]
