"""The references that are made from schemas: site.yaml, report.json, and what leaves a site."""

from collections.abc import Iterator, Sequence
from typing import Any, get_args

from pydantic import BaseModel

from quorate.orchestrator.experiment import key_list
from quorate.orchestrator.experiment.parameters import introduction, parameters
from quorate.schemas.disclosure import AT_NOISE, markdown_table
from quorate.schemas.report import Report
from quorate.schemas.scores.ranking import Ranking
from scripts.plugin_pages import GENERATED

SITE = """\
# site.yaml

The file `site.yaml` tells a site's worker where its images are, and which runs it may work for. It never leaves the
site. [Run a site](../sites.md) has examples.

Only `data` is required. Paths are relative to the folder of this file.

Give all workers of a site the same `private` folder, which also holds the ledger and the models. Only the level `none`
allows other folders, but such workers compare their data only by the number of files, and cannot work for runs with
`logistic` or `start_from`. Each further worker also needs a copy of `.quorate/credentials.yaml`.

Workers list the images when a run starts, and keep that list in `QUORATE_CACHE` for 30 days. Added images join the next
run, and deleted ones are dropped from the next task.
"""

DISCLOSURE = """\
# What leaves a site

This is the complete list, for a site's security reviewer. [Privacy](../privacy.md) explains what others can learn from
it. `quorate check site.yaml --verbose` prints the rows that your [policy](../sites.md#policy) allows in whole or in
part.

A site removes every field that is not listed for its level, also from the header of an update.

## At the level `noise`

Only the updates and the noisy counts depend on the images. Counts, scores, digests and progress stay at the site.

{at_noise}

**Taking part and timing are not covered.** Others see that the site works for a run, and how long each task takes. That
shows roughly how many images it has, and whether it had to encode new ones. They also see if its machine lacks the
memory or the time, or if its data cannot be read at all.

No single file or row makes the site refuse a task, fail at it, or withhold its counts:

| if | the site |
|---|---|
| a file cannot be read, or lies at another level than the class folders | leaves it out |
| an image's row is damaged or may be cancelled, or its rows contradict each other | leaves it out |
| a table names the patients, and lacks an image's row | leaves it out |
| an image has a class that `classes` in site.yaml or the run lacks | leaves it out |
| one of an image's several labels is not in the run | ignores that label |
| an image has no patient, and the unit is `group` or the site began with groups | leaves it out |
| a file is deleted, damaged or replaced during a run | goes on without it |
| a file is added or a row is edited during a run | uses that from the next run on |
| it has no image to train or to test on | sends only the noise |
| its data have a partition, or a column of owners | takes part as one owner |

Its log says what it has left out. A table that is wholly unreadable stops it before it spends anything. A site without
`classes` names none. The run then takes those of the other sites, or `model.classes`.

A *unit* of privacy is a patient where the data name one, and else a picture, which is its decoded pixels. A file that
patients share does not join them. If two sources name groups, such as a table and DICOM's ids, a group of the first
joins that of the second which most of its images have. No unit is both trained on and tested on: the site leaves out
such test images, also in a given split. Units and their sides are fixed from the run's first update on.

**The shape of the data is not covered.** The site reads from all its files whether they have a given split, a held-out
domain or any patients, and what the ids of DICOM files mean. So the only image of such a part can change how it reads
the others. `groups: {{neighbours: 5min}}` also lets one image join two visits.

## At the levels `masks` and `none`

A method that the site itself adds under `plugins` may report further training metrics, unless the run has `privacy` or
`secure_aggregation`.

{table}

- The conditions are keys of the coordinator's experiment or of the site's policy. The policy wins: `per_class: false`
  withholds the rows that need `evaluate.per_class`, and the row on rare classes.
- `evaluate.per_class` is on by default, unless the run has `privacy`. So is `use_all_labels` for small data sets, if
  the [method allows it](combinations.md).
- Each [method's page](../methods.md) says what its updates hold.
- The secret key of the digests never leaves the site, so nobody else can test a file against them.
- A *domain* is a kind of image, often named after a folder. A *private state* is an owner's own tensors, which stay at
  the site.

## Outside a run

| when | the site sends | in its ledger |
|---|---|---|
| it joins | its public key, and a hash of its password | no |
| a worker with keys starts | its class names, and whether it has several labels or captions | yes |
| a worker runs | heartbeats and events for Celery Flower, without host names or paths | no |
| it cannot write its ledger | one of five codes for the cause, such as `disk full` | no |

At the level `noise`, these names are those of site.yaml. The site does not announce them if its policy has
`approve: true`, `per_class: false` or a `min_count`, or allows no run.
A site without [keys](../deploy.md#access-control) also answers the requests of Celery's monitors.

## Connections

A site opens no port, and sends no telemetry. It connects to these parties, which see its network address:

- **The coordinator** receives what is listed above.
- **The Hugging Face hub** is asked only for a backbone that is neither cached nor
  [copied in](../sites.md#a-site-without-internet). It sees the model's name, the versions of the libraries, and the
  machine's Hugging Face token if there is one. It lists its storage hosts at `/.well-known/meta.json`.
- **A black-box model** receives the images, but only if both `site.yaml` and the experiment name it, and never at
  the level `noise`.

Quorate [turns off its libraries' telemetry](../../infra/telemetry.py), unless you have set those variables yourself. If
your program imports such a library first, set them before that import.

## Small counts

Below the level `noise`, a site with a `min_count` never rounds a count from which a score is computed. It does this
instead:

| if this count is too small, but not zero | the site |
|---|---|
| an owner's training, validation or test images | refuses the run |
| a class's training images | refuses runs without secure aggregation |
| the images of a [short task](../rounds.md#slow-sites), however many they are | takes whole tasks |
| a cell of a confusion matrix, or a class's patients in the test | withholds that owner's scores per class |
| test images of rare classes, or of the others | withholds the number and the accuracy of the rare ones |
| test images with a near-duplicate, or without one | withholds both counts |
| images with a label, or without it | withholds its mean AUC |
| the patients in an owner's test | withholds that owner's part of the verdict |
| images that a model chose for labelling, random ones, or the others | withholds all three counts |
| unreadable files; with `start_from`, new images or those left out of the test | sends 0, so the run does not warn |

Here *patients* means any kind of [group](../data.md#patients-and-splits). If the groups differ in size, the site uses
their effective number, which is smaller.

Plain accuracies stay exact, and the totals of two runs show how many images you have added. At the level `none`, the
number of encoded images is exact too, and the number of files can suggest that you left some out.

With a `min_count` or `per_class: false`, the site also refuses runs with `evaluate.thresholds: true`, or with an
`evaluate.score` other than accuracy. With `thresholds: auto` it takes part, and the other sites choose the thresholds.

## The local-only model

With `share_own_model: true`, a site uploads two linear probes per owner, for at most 16 owners. One gives every image
the same weight, and the other every class. With 10 classes and SigLIP, a pair has 62 kB, or 430 kB with inner blocks.
It goes to the other sites that share theirs, and stays in the coordinator's store until the run is deleted.
"""

REPORT = """\
# report.json

A run writes its result to `runs/NAME/report.json`, and `quorate run --json` prints the same. In Python it is
`quorate.load(NAME).details`. [Reports](../reports.md) explains how to read the figures.

```python
import json
from pathlib import Path

report = json.loads(Path("runs/demo/report.json").read_text(encoding="utf-8"))
print(report["status"], report["headline"]["score"], report["headline"]["images"])
```

Accuracies and other scores are shares from 0 to 1, and null means that nobody has measured one. Many keys are left out
while they are empty. Later releases may add keys, so ignore those that you do not know.
"""

RANKING = """\
# report.json of a multi-label run

With [multi-label data](../data.md#multi-label-data), [report.json](report-json.md) also has the key `ranking`.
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
    "Estimate.value": "the score",
    "Estimate.low": "the lower end of the interval",
    "Estimate.high": "its upper end",
    "ScoresOfClass.name": "the name of the class",
    "ScoresOfClass.images": "the number of its images",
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
    report = "\n".join([REPORT, *(_section(model, in_report) for model in in_report)])
    ranking = "\n".join([RANKING, *map(_section, _models(Ranking, without=in_report))])
    for model in in_report:
        anchor = f"#{model.__name__.lower()}"
        ranking = ranking.replace(f"({anchor})", f"(report-json.md{anchor})")
    found = {
        "reference/disclosure.md": DISCLOSURE.format(at_noise=markdown_table(AT_NOISE), table=markdown_table()),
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


def _section(model: type[BaseModel], listed: Sequence[type[BaseModel]] = ()) -> str:
    """The table of a model. It leaves out the keys of a base class that is `listed` on the same page."""
    fields, prefix = model.model_json_schema()["properties"], "" if model is Report else f"{model.__name__}."
    rows = ["key | type | meaning", "--- | --- | ---"]
    base = next((base for base in model.__bases__ if base in listed), None)
    for key in (key for key in parameters(model) if base is None or key.name not in base.model_fields):
        meaning = model.model_fields[key.name].description or key.meaning or MEANINGS.get(prefix + key.name, "")
        rows.append(f"`{key.name}` | {_type(fields[key.name])} | {key_list.with_page_links(meaning) or '|'}")
    head = (
        "## Keys of the file"
        if model is Report
        else f"## {model.__name__}\n\n{key_list.with_page_links(introduction(model))}"
    )
    if base:
        head += f" It also has the keys of [{base.__name__}](#{base.__name__.lower()})."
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
