"""Adapts an opened model to labelled images."""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from itertools import compress
from pathlib import Path

import torch

from quorate.compute.tensors import Tensors
from quorate.data.splitting.scoring_split import learned_from
from quorate.data.splitting.split_gaps import review_of
from quorate.discovery.options import Option
from quorate.discovery.reading import Choices
from quorate.infra.terminal.formatting import listed
from quorate.learning.inference.adapter_file import Adapter, with_adaptation
from quorate.learning.inference.classifier import Classifier, attached
from quorate.learning.linear import few_labels
from quorate.learning.linear.few_labels import Labels
from quorate.learning.training import one_thread
from quorate.orchestrator.storage import run_folder
from quorate.schemas.adaptation import Adaptation, AdaptationCheck, ClassShares
from quorate.schemas.adapter import AdapterFacts
from quorate.schemas.advice import Command, Flag, advise
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.objective import IN_WORDS
from quorate.schemas.splits import SplitRecord
from quorate.schemas.validation_errors import suggestion
from quorate.use.adapting.check import can_be_scored, checked
from quorate.use.adapting.shares import class_shares
from quorate.use.labelled.for_model import labelled_for
from quorate.use.labelled.source import Labelled, model_names
from quorate.use.labelled_features import readable_features
from quorate.use.open_model import Opened
from quorate.use.scoring.seen import record_of

MOST_IMAGES = 10_000
"""Each fold of the check solves a system with an equation per image or feature. For more images, train a run."""

MAY_HAVE_SEEN = (
    "Quorate cannot tell whether the original model has learned from some of these images; if so, its score is too high"
)


@dataclass(frozen=True)
class Adapted:
    """model: the new one. parent: the original one. notes: lines for the user.

    options: those that read the classes and groups of further such images.
    """

    model: Opened
    parent: Opened
    notes: tuple[str, ...]
    options: str = ""

    @property
    def step(self) -> Adaptation:
        """What was done, and how the result compares."""
        return self.model.adapter.facts.adaptations[-1]


def adapt(
    parent: Opened,
    source: Path,
    choices: Choices,
    on_stage: Callable[[str], None] = lambda _: None,
    keep: Mapping[str, float] | None = None,
) -> Adapted:
    """The model for the images of a folder, a table, an experiment or a site. Raises ConfigError, DataError.

    keep: None treats all classes as equally common. Otherwise the model keeps their shares, of which it may name some.
    """
    _check_model(parent)
    known = parent.adapter.facts.classes
    labelled, added = labelled_for([parent], source, choices, parent.wanted.site)
    _check_images(labelled, known)
    _shares(parent, labelled, keep)  # refuses wrong ones before the images are encoded
    labelled, features = readable_features(labelled, parent.classifier._image_features)
    classes, y = _classes(labelled, known)
    shares = _shares(parent, labelled, keep)
    record = record_of(parent, labelled, parent.wanted.site)
    only_fits = _is_seen(record, labelled) | torch.from_numpy(~labelled.images.may_test)
    on_stage("fitting and comparing the models")
    with one_thread(), torch.no_grad():
        labels = _as_labels(parent.classifier, features, y, labelled, len(classes))
        check, tensors = _checked_fit(labels, labelled, only_fits, shares, classes)
        found = few_labels.answers(tensors, labels).argmax(dim=1)
    step = Adaptation(
        parent=parent.name,
        parent_sha256=parent.adapter.facts.sha256,
        file_sha256=run_folder.checked_adapter(parent.file).facts.first_sha256,
        images=len(y),
        contents="".join(sorted(set(labelled.images.contents))),
        new_classes=classes[len(known) :],
        unlabelled=tuple(name for place, name in enumerate(classes) if place not in y),
        check=check,
        shares=shares,
    )
    left_out = (f"left out: {reason}" for reason in labelled.unreadable)
    warnings = _warnings(step, classes, [classes[place] for place in found.tolist()], keep is not None)
    doubt = [MAY_HAVE_SEEN] if check and record and not record.is_complete else []
    notes = (*parent.notes_on_choice, *labelled.notes, *left_out, *warnings, *doubt)
    return Adapted(_with_step(parent, step, tensors), parent, notes, str(_for_other_images(choices, added)))


def _shares(parent: Opened, labelled: Labelled, keep: Mapping[str, float] | None) -> ClassShares | None:
    classes, y = _classes(labelled, parent.adapter.facts.classes)
    labels = [classes[place] for place in y]
    # Chosen images have another mix of classes. A class that only they have counts once.
    typical = list(compress(labels, labelled.images.may_test))
    return class_shares(parent, [*typical, *set(labels).difference(typical)], keep)


def _checked_fit(
    labels: Labels, labelled: Labelled, is_seen: torch.Tensor, shares: ClassShares | None, classes: tuple[str, ...]
) -> tuple[AdaptationCheck | None, Tensors]:
    by_place = torch.tensor([shares.of.get(name, 0.0) for name in classes]) if shares else None
    keep = shares is not None and shares.kept
    check, temperature = checked(labels, is_seen, by_place, keep=keep, classes=classes)
    if check:
        scored = can_be_scored(labels, is_seen).nonzero().flatten().numpy()
        check = check.model_copy(update={"review": review_of(labelled.images, scored)})
    return check, few_labels.fit(labels, temperature=temperature, shares=by_place if keep else None)


def _for_other_images(choices: Choices, added: Option) -> Option:
    """The options that decide the scores. Other images need no owners and no split, but may need them switched off."""
    own = added.added_to(choices)
    unscored = {"client": "owner", "domain": "domain", "split": "split"}
    columns = {role: name for role, name in own.columns.items() if role not in unscored}
    roles = {role: names for role, names in own.roles.items() if not names or role in ("class", "group", "skip")}
    # Unlike --column, --role also fits images without a table.
    roles |= {unscored[role]: () for role, name in own.columns.items() if role in unscored and not name}
    classes = {**added.classes, **choices.classes}
    return Option(
        layout=own.layout, columns=columns, classes=classes, encoding=own.encoding, exclude=own.exclude, roles=roles
    )


def check_objective(facts: AdapterFacts) -> None:
    """Raises ConfigError unless the model gives one class per image."""
    if facts.objective != "single_label":
        hint = advise(
            "write an experiment for your table with `{}`, and run it with start_from and method: logistic",
            Command("init"),
        )
        if facts.objective == "captions":
            hint = "start a new run in which the new owner takes part"
        message = f"only a model with one class per image can be adapted, and this one has {IN_WORDS[facts.objective]}"
        raise ConfigError(message, hint=hint)


def _check_model(parent: Opened) -> None:
    check_objective(parent.classifier.facts)
    if not parent.classifier.module.cached:
        hint = "adapt a model of logistic, or train a run with start_from"
        raise ConfigError("this model changes the image tower, and adapting needs frozen features", hint=hint)
    if parent.wanted.error_rate is not None:
        raise ConfigError("an adapted model promises no error rate", hint="do not name one")


def _check_images(labelled: Labelled, known: tuple[str, ...]) -> None:
    images = labelled.images
    if images.objective != "single_label":
        raise DataError("the images have several labels each", hint="adapting needs one class per image")
    if len(images) > MOST_IMAGES:
        hint = "take a part of them, or train a run with start_from"
        raise DataError(f"adapting takes at most {MOST_IMAGES:,} images, and there are {len(images):,}", hint=hint)
    _classes(labelled, known)
    first: dict[str, int] = {}
    for place, content in enumerate(images.contents):
        if images.labels[first.setdefault(content, place)] != images.labels[place]:
            both = f"{images.paths[first[content]]} and {images.paths[place]}"
            raise DataError(f"{both} are the same file with two classes", hint="delete the wrong one")


def _classes(labelled: Labelled, known: tuple[str, ...]) -> tuple[tuple[str, ...], list[int]]:
    """The model's classes and then the new ones, and each image's place among them. Raises DataError."""
    found = [label for (label,) in labelled.labels]
    names = model_names(found, known)
    if not names:
        raise DataError(
            f"the model knows none of the classes of these images: {listed(sorted(set(found)), 5)}",
            hint=labelled.with_offers(
                advise("add images of a class that it has, or use {}; it has {}", Flag("rename"), listed(known, 5))
            ),
        )
    classes = (*known, *sorted(set(found) - names.keys()))
    return classes, [classes.index(names.get(label, label)) for label in found]


def _as_labels(model: Classifier, features: torch.Tensor, y: list[int], labelled: Labelled, classes: int) -> Labels:
    logits = model.module.logits(features.half().float())
    units = torch.from_numpy(labelled.units)
    return Labels(logits, model.inputs_of_head(features), torch.tensor(y), units, classes, model.widths)


def _is_seen(record: SplitRecord | None, labelled: Labelled) -> torch.Tensor:
    """For each image, whether the original model is known to have learned from it or from its group."""
    if record is None:
        return torch.zeros(len(labelled.images), dtype=torch.bool)
    same, related = learned_from(labelled.images, record)
    return torch.from_numpy(same | related)


def _with_step(parent: Opened, step: Adaptation, tensors: Tensors) -> Opened:
    """The stored facts name the backbone of the run, and the classifier's the copy that is in use."""
    in_use = with_adaptation(Adapter(parent.classifier.facts, parent.adapter.tensors), step, tensors)
    classifier = attached(in_use, parent.classifier.features, parent.wanted.plugins)
    return replace(parent, classifier=classifier, adapter=with_adaptation(parent.adapter, step, tensors))


def _warnings(step: Adaptation, classes: tuple[str, ...], answers: list[str], wants_shares: bool) -> Iterator[str]:
    """answers: of the adapted model, for the labelled images."""
    known = [name for name in classes if name not in step.new_classes]
    for name in step.new_classes:
        yield advise(
            "{} is a new class; if it is one of the model's, use {} ({})",
            repr(name),
            Flag("rename"),
            suggestion(name, known),
        )
    if len(classes) - len(step.unlabelled) == 1:
        yield "images of a single class change no answer: add images of another class"
    elif step.unlabelled:
        yield f"no image has the class {listed(step.unlabelled)}, so the original model decides on that alone"
    if wants_shares and not step.shares:
        yield "there are no shares to keep, because your classes have equally many images"
    if taken := [name for name in answers if name in step.unlabelled]:
        yield (
            f"the adapted model still takes {len(taken):,} of your {len(answers):,} images for "
            f"{listed(sorted(set(taken)))}: to mend that, add images of it"
        )
