from tests.stack.conftest import forked_parts

__all__ = ["forked_parts"]
