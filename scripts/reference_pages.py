"""The references of two files, made from their schemas: site.yaml and report.json."""

import re
from collections.abc import Iterator, Sequence
from typing import Any, get_args

from pydantic import BaseModel

from quorate.orchestrator.experiment import key_list
from quorate.orchestrator.experiment.parameters import introduction, parameters
from quorate.schemas.report import Report
from quorate.schemas.scores.ranking import Ranking
from scripts.plugin_pages import GENERATED

SITE = """\
# site.yaml

The file `site.yaml` tells a site's worker where its images are, and which runs it may work for. It never leaves the
site. `quorate init FOLDER --site` writes one, and `quorate check site.yaml` checks it.
[Run a site](../sites.md) explains how to use it.

Only `data` is required. It has the same keys as [in an experiment](../experiment.md#data).

```yaml
data: {name: folder, params: {root: images}}
policy: {methods: [logistic], approve: true}
```
"""

REPORT = """\
# report.json

A run writes its result to `runs/NAME/report.json`, and `quorate run --json` prints the same. In Python it is
`quorate.load(NAME).details`. [Reports](../reports.md) explains how to read the figures.

```python
import json
from pathlib import Path

report = json.loads(Path("runs/demo/report.json").read_text(encoding="utf-8"))
print(report["status"], report["accuracy"]["mean"])
```

Accuracies and other scores are shares from 0 to 1, and null means that nobody has measured one. Many keys are left out
while they are empty. Later releases may add keys, so ignore those that you do not know.
"""

RANKING = """\
# report.json with several labels

With [several labels per image](../labels.md), [report.json](report-json.md) also has the key `ranking`.
"""

MEANINGS = {
    "run": "the name of the run",
    "status": "how the run ended; `unfinished` in a copy made before its end",
    "accuracy": "of the frozen backbone and of the last version",
    "seed": "the experiment's seed",
    "code_version": "the release that started the run",
    "backbone_fingerprint": "a hash of the backbone's weights, architecture, preprocessing and precision",
    "Answered.images": "the number of test images",
    "Answered.answered": "those that the model is sure of",
    "Answered.wrong": "its wrong answers among these",
    "Benefit.mean": "the mean over the owners",
    "Benefit.clients": "by owner",
    "Best.version": "its number",
    "LedgerEntry.asked": "how often the owner was asked for an update",
    "PrivacySpent.delta": "the delta of the guarantee",
    "PrivacySpent.noise_multiplier": "the standard deviation of the noise, divided by `clip`",
    "PrivacySpent.unit": "what the guarantee hides",
    "Retrieval.image_to_text_1": "an image's caption is the likeliest one",
    "Retrieval.image_to_text_5": "it is among the five likeliest",
    "Retrieval.text_to_image_1": "a caption's image is the likeliest one",
    "Retrieval.text_to_image_5": "it is among the five likeliest",
    "Scores.precision": "mean precision",
    "Scores.auc": "mean area under the one-vs-rest ROC curve",
    "Scores.auc_error": "the most by which `auc` can be off",
    "Trust.contradictions": "owners whose labels contradict those of the others",
}
"""For keys whose schema has no description."""

TYPES = {"array": "list", "object": "mapping", "string": "text"}


def pages() -> dict[str, str]:
    """The text of each page, by its path below docs/."""
    site = "\n".join([SITE, *key_list._site_sections()])
    in_report = _models(Report, without=[Ranking])
    report = "\n".join([REPORT, *map(_section, in_report)])
    ranking = "\n".join([RANKING, *map(_section, _models(Ranking, without=in_report))])
    for model in in_report:
        anchor = f"#{model.__name__.lower()}"
        ranking = ranking.replace(f"({anchor})", f"(report-json.md{anchor})")
    found = {
        "reference/site-yaml.md": site,
        "reference/report-json.md": report.replace("(#ranking)", "(report-ranking.md)"),
        "reference/report-ranking.md": ranking,
    }
    return {path: f"{text.rstrip()}\n\n{GENERATED}\n" for path, text in found.items()}


def _models(top: type[BaseModel], without: Sequence[type[BaseModel]]) -> list[type[BaseModel]]:
    """The model and all that it contains, each once. without: the models that another page describes."""
    found = [top]
    for model in found:
        inner = (part for field in model.model_fields.values() for part in _models_in(field.annotation))
        found += [part for part in dict.fromkeys(inner) if part not in (*found, *without)]
    return found


def _models_in(annotation: Any) -> Iterator[type[BaseModel]]:
    if isinstance(annotation, type) and issubclass(annotation, BaseModel):
        yield annotation
    for argument in get_args(annotation):
        yield from _models_in(argument)


def _section(model: type[BaseModel]) -> str:
    fields, prefix = model.model_json_schema()["properties"], "" if model is Report else f"{model.__name__}."
    rows = ["key | type | meaning", "--- | --- | ---"]
    for key in parameters(model):
        meaning = model.model_fields[key.name].description or key.meaning or MEANINGS.get(prefix + key.name, "")
        rows.append(f"`{key.name}` | {_type(fields[key.name])} | {_linked(meaning) or '|'}")
    head = "## Keys of the file" if model is Report else f"## {model.__name__}\n\n{_linked(introduction(model))}"
    return "\n".join([head.rstrip(), "", *rows, ""]).replace(", 0 to 1", "")  # the introduction gives that range


def _type(field: dict[str, Any]) -> str:
    """The type of a field of a JSON schema in words, with a link to the table of each nested object."""
    if name := field.get("$ref", "").rpartition("/")[2]:
        return f"[{name}](#{name.lower()})"
    if "anyOf" in field:
        return " or ".join(dict.fromkeys(map(_type, field["anyOf"])))
    if "enum" in field:
        return ", ".join(f"`{value}`" for value in field["enum"])
    kind = field.get("type", "any")
    inner = [field.get("items"), field.get("additionalProperties"), *field.get("patternProperties", {}).values()]
    joint = " to " if kind == "object" else " of "
    return joint.join([TYPES.get(kind, kind), *(_type(part) for part in inner if isinstance(part, dict))])


def _linked(text: str) -> str:
    return re.sub(r"\bdocs/([\w-]+)\.md\b", r"[\1](../\1.md)", text)
