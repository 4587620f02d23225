"""The experiment for a reviewed folder or table: the one that `quorate init` would write for it."""

import os
import re
from pathlib import Path

from quorate.data._opened_once import remembering_files
from quorate.discovery.decision import decide
from quorate.discovery.reading import Choices
from quorate.discovery.show.new_experiment import propose, run_name
from quorate.schemas.advice import Command, advise
from quorate.schemas.errors import ConfigError
from quorate.use.labelled.source import Labelled
from quorate.use.review.corrections import path_cell
from quorate.use.review.data_section import _flow
from quorate.use.review.suspects import model_for


@remembering_files()
def experiment_text(
    labelled: Labelled, source: Path, file: Path, *, choices: Choices, cache: Path, backbone: str | None
) -> str:
    """The text of the new file, still without the corrections. Raises ConfigError, DataError."""
    path = Path(os.path.abspath(source.expanduser()))
    if decide(path, choices, cache).trial.data != labelled.data:
        hint = advise("write an experiment with `{}`, and review that", Command("init", source))
        raise ConfigError(f"a run would read {source} in another way than the review did", hint=hint)
    text = propose(path, path_cell(path, file.absolute().parent), run_name(file), cache, choices).text
    if not backbone:
        return text
    model = _flow(
        model_for(labelled, backbone).model_dump(mode="json", exclude_defaults=True, exclude={"inner_blocks"})
    )
    return re.sub(r"^model:\n(  .*\n)+", lambda _: f"model: {model}\n", text, count=1, flags=re.MULTILINE)
