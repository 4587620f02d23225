"""Chooses a model for tests that try every method."""

import quorate


def with_shared_model(result: quorate.Result) -> quorate.Result:
    """The result with its default model, which is named if the run was scored with the owners' own."""
    if not result._opened.missing_choice:
        return result
    return quorate.Result(result.folder, group=result._opened.adapter.facts.group or "all", plugins=None)
