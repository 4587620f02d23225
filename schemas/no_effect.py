"""Marks the warnings that a value of an experiment is ignored."""


class NoEffect(str):
    """Such a warning. `quorate check` shows each one, however small the terminal is."""

    @property
    def key(self) -> str:
        """The name or the dotted path with which it begins."""
        return self.partition(" ")[0]
