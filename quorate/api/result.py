"""The result of a run, for programs and notebooks. Imports torch only when the model is used."""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any

from quorate.api.hints import python_hints
from quorate.api.html import COMPARED, in_brief, paragraph
from quorate.infra import settings
from quorate.infra.disk.file_status import is_file
from quorate.infra.terminal.formatting import print_note
from quorate.orchestrator.outcome import absences, summary
from quorate.orchestrator.outcome._topics import accuracy_topics
from quorate.orchestrator.outcome.reviews import with_review
from quorate.orchestrator.storage import run_folder
from quorate.orchestrator.storage.journal import read_journal
from quorate.orchestrator.storage.model_lookup import Wanted
from quorate.reports.html.file import notebook_text, write_page
from quorate.reports.run_catalog import saved_timeline
from quorate.reports.run_document import verdicts
from quorate.schemas.adaptation import Adaptation
from quorate.schemas.adapter import AdapterFacts
from quorate.schemas.errors import ConfigError
from quorate.schemas.events import StartedEvent, first
from quorate.schemas.experiment import Experiment
from quorate.schemas.from_events.evaluations import Evaluations, mean
from quorate.schemas.from_events.near_copies import stated
from quorate.schemas.from_events.short_names import short_names_in, shortened
from quorate.schemas.report import Report
from quorate.schemas.run_records import Event, LedgerEntry
from quorate.schemas.scores.central_test import CentralTest
from quorate.schemas.scores.class_scores import ClassScores
from quorate.schemas.scores.headline import Headline

if TYPE_CHECKING:
    import numpy as np

    from quorate.api.archive import Archive
    from quorate.api.image_inputs import Images
    from quorate.api.model import Model
    from quorate.learning.inference.classifier import Answer, Classifier
    from quorate.learning.inference.embedder import Embedder, Vectors
    from quorate.reports.html.pictures import Picture
    from quorate.use.open_model import Opened

Row = dict[str, Any]
"""A row of a table, by column."""


class Result:
    """The result of a run. Accuracies are shares, 0 to 1, or None if unmeasured or inflated by near copies.

    It describes one version. If the run gets more versions, the scores stay, and so does a model that is in use.
    Whatever would have to read the replaced files raises ConfigError.

    The result of an export or a lone adapter file only has the model: it predicts, and knows its `name`, `version` and
    `classes`. The scores stay with the run, so asking for them raises ConfigError.
    """

    def __init__(
        self,
        folder: Path,
        *,
        group: str | None = None,
        client: str | None = None,
        weights: Path | None = None,
        plugins: Collection[str] | None = (),
        best: bool = False,
        site: Path | None = None,
        error_rate: float | None = None,
        is_implied: bool = False,
        is_resolved: bool = False,
    ) -> None:
        """folder: or an adapter file. The others are those of `quorate.load`; plugins None: all may be loaded.

        is_implied: the client is the site's own, and nobody has named it. An export then has the joint model.
        is_resolved: the name of a run without a version has led to this file.
        """
        path = folder.absolute()
        self._file = run_folder.best_in(path) if best else run_folder.adapter_in(path) or path / run_folder.ADAPTER
        self._wanted = Wanted(
            str(path), None, best, client, site, error_rate, group, weights, plugins, is_implied, is_resolved
        )
        self.folder, self.is_best = self._file.parent, self._file.name == run_folder.BEST
        self._stored = self._read_stored()
        self._journal = read_journal(self.folder) if self._has_scores else []

    def __repr__(self) -> str:
        if not self._has_scores:
            return f"<quorate.Result {self.name}: version {self.version}, without the scores of its run>"
        return f"<quorate.Result {self.name}: {self.details.status}, {in_brief(self.details)}>"

    @python_hints()
    def _repr_html_(self) -> str:
        if not self._has_scores:
            return paragraph(f"{self.name}: version {self.version}, without the scores of its run")
        return notebook_text(self.details, self._events, self.folder)

    @cached_property
    def details(self) -> Report:
        """Everything that report.json has: bytes, seconds, staleness, and the accuracy of each owner."""
        report = self._require_report()
        if not (self.is_best and report.best):  # a stored report may not say who was missing
            missing = report.missing or absences.find(self._events, Evaluations(self._events), report.version)
            return report.model_copy(update={"missing": missing})
        return summary.at_version(report, self._events, report.best.version).model_copy(update={"adapter_sha256": None})

    @cached_property
    def best(self) -> "Result":
        """The same result with the best version by validation in the place of the last one. Raises ConfigError."""
        self._check_unchanged()
        self._require_report()
        wanted = self._wanted
        return Result(
            self.folder, group=wanted.group, client=wanted.client, weights=wanted.weights, plugins=wanted.plugins,
            best=True, site=wanted.site, error_rate=wanted.error_rate,
        )  # fmt: skip

    @property
    def adapter_file(self) -> Path:
        """The file with the tensors."""
        self._check_unchanged()
        return self._file

    @property
    def name(self) -> str:
        """The name of the run."""
        return self._stored.run

    @property
    def version(self) -> int:
        """The version of the model."""
        return self.details.version if self._has_scores else self._stored.version

    @property
    def adaptation(self) -> Adaptation | None:
        """What `adapt` has done last, with its comparison; None for a model that was not adapted."""
        return None if isinstance(self._stored, Report) else next(reversed(self._stored.adaptations), None)

    @property
    @python_hints()
    def description(self) -> str:
        """Which model `predict` uses and its score, if the run has several; else empty. Raises ConfigError."""
        return str(self._opened.description or "")

    @property
    def headline(self) -> Headline:
        """The score over all test images, with `value`, its interval in `score`, and `images`."""
        return self.details.headline

    @property
    def accuracy(self) -> float | None:
        """The mean accuracy of the owners with the last version. With captions, use `recall`."""
        return self.details.accuracy.mean

    @property
    def recall(self) -> float | None:
        """With captions: the mean recall. `details.retrieval` has those of zero-shot and of the owners alone."""
        return self.details.retrieval.main.final["mean"].value if self.details.retrieval else None

    @property
    def auc(self) -> float | None:
        """With multi-label data: their mean AUC on all test images. `details.ranking` has its interval, and more."""
        return self.details.ranking.auc.value if self.details.ranking else None

    @property
    def test(self) -> CentralTest | None:
        """The score on the central test set, with `value`, `low`, `high`, `zero_shot` and `images`."""
        return self.details.central_test

    @property
    def zero_shot(self) -> float | None:
        """The mean accuracy of the owners with CLIP alone, before any training."""
        return self.details.accuracy.change()[0]

    @property
    def alone(self) -> float | None:
        """The mean accuracy of the owners, each with a model of its own images. See `details.benefit`."""
        return self.details.benefit.mean.alone if self.details.benefit else None

    @property
    def personal(self) -> float | None:
        """The same with the models of `evaluate.personal`. `quorate.load(run, owner=NAME)` uses one of them."""
        return self.details.benefit.mean.personal if self.details.benefit else None

    @property
    @python_hints()
    def verdicts(self) -> list[str]:
        """Sentences on where the model fails, where joining has helped or hurt, and what `start_from` has changed."""
        return list(verdicts(shortened(self.details, short_names_in(self._events))))

    @property
    def questions(self) -> list[Row]:
        """A row for each of the three questions of the verdict. `details.benefit` has the single owners.

        question: `own_images`, `equal_classes` or `other_owners`; alone, joint: mean accuracies; gain: their
        difference; margin: half the width of its interval; not_asked: why these four are None, or empty.
        """
        columns = {"alone": "before", "joint": "after", "gain": "gain", "margin": "margin"}
        return [
            {"question": topic.key, "not_asked": topic.joint.not_asked,
             **{column: getattr(topic.joint.mean, name, None) for column, name in columns.items()}}
            for topic in accuracy_topics(self.details)
        ]  # fmt: skip

    @cached_property
    def history(self) -> list[Row]:
        """A row for each version that was evaluated.

        version; seconds: since the start, by the run's clock; accuracy, worst: mean and lowest of the owners;
        held_out: mean of the held-out owners; f1, auc: means over the classes (auc: one-vs-rest);
        validation: mean of the owners on their validation images; epsilon: spent so far, if the run has `privacy`.
        left_out: who is missing from the means, if anybody is.
        """
        evaluations, spent = stated(Evaluations(self._events)), summary.privacy(self._events)
        closed = {e.version: e.at for e in self._events if e.event == "closed"}
        start, rows = self._events[0].at if self._events else 0.0, []
        for version in sorted(evaluations.accuracies):
            known = evaluations.at(version)
            if known.clients or known.held_out:
                rows.append({
                    "version": version, "seconds": closed.get(version, start) - start,
                    "accuracy": mean(known.clients.values()), "worst": min(known.clients.values(), default=None),
                    "held_out": mean(known.held_out.values()),
                    **evaluations.scores(version).model_dump(include={"f1", "auc", "average_precision"}),
                    "validation": evaluations.validation(version),
                    **({"left_out": names} if (names := evaluations.left_out(version)) else {}),
                    **({"epsilon": spent[version].epsilon if version else 0.0} if spent else {}),
                })  # fmt: skip
        return rows

    @cached_property
    def clients(self) -> list[Row]:
        """A row for each owner that takes part in the training.

        client: its name; images: to train on; zero_shot, accuracy: before and after; asked, accepted, late, rejected,
        lost: what became of its updates; weight: the sum of their weights; adapter: its name, if the owners train
        different ones. A site that adds noise does not tell its images, which are then None.
        If the run has compared them: alone, personal: as the properties; gain: personal, or else accuracy, minus alone;
        margin: half the width of its interval, which allows for all owners and questions.
        """
        images = {name: parts.get("train") for name, parts in Evaluations(self._events).clients.items()}
        accuracy, ledger = self.details.accuracy, self.details.ledger
        adapters = {name: {"adapter": adapter} for name, adapter in self.details.adapters.items()}
        gains = self.details.benefit.clients if self.details.benefit else {}
        return [
            {"client": name, "images": images.get(name), "zero_shot": accuracy.zero_shot.get(name), "accuracy": final,
             **ledger.get(name, LedgerEntry()).model_dump(), **adapters.get(name, {}),
             **{column: getattr(gains.get(name), column, None) for column in COMPARED if gains}}
            for name, final in accuracy.final.items()
        ]  # fmt: skip

    @cached_property
    def classes(self) -> tuple[str, ...]:
        """The names of the classes, in the order of `predict_proba`."""
        if isinstance(self._stored, AdapterFacts):
            return self._stored.classes
        return Evaluations(self._events).classes or self._classifier.facts.classes

    @cached_property
    def class_scores(self) -> list[Row]:
        """A row for each class, in the order of `predict_proba`: its scores on the test images of all owners.

        class; images: to test on; zero_shot: recall before the training; recall, precision, f1, auc: with the last
        version (auc: one-vs-rest). None where nothing is known.
        """
        known = self.details.classes or [ClassScores(name=n, images=0) for n in Evaluations(self._events).classes]
        rows = [{"class": c.name, **c.model_dump(exclude={"name"})} for c in known]
        return rows if self.details.classes else [row | {"images": None} for row in rows]

    @property
    def confusion(self) -> "np.ndarray[tuple[int, int], np.dtype[np.int64]] | None":
        """The confusion matrix of the last version, on the test images of all owners; None if it is unknown.

        A row for each class and a column for each predicted class, both in the order of `classes`: numbers of images.
        """
        import numpy as np  # noqa: PLC0415

        if not self.details.classes or self.details.objective != "single_label":
            return None
        matrix = np.zeros((len(self.classes), len(self.classes)), dtype=np.int64)
        for true, predicted, count in self.details.confusion:
            matrix[true, predicted] = count
        return matrix

    @python_hints()
    def predict(self, images: "Images", texts: Sequence[str] = ()) -> list[str]:
        """The likeliest class of each image. Raises DataError, ConfigError.

        images: one or several paths, images of Pillow, arrays, tensors, bytes or open files; a stack (N, H, W) or a
        batch; a dataset of Hugging Face or its column; or a folder or a zip file, whose images are sorted by their
        paths. Any other item of a list is one image, and so are three channels.
        texts: those to choose from, after training on captions.
        """
        names = texts or self._classifier.facts.classes
        return [names[i] for i in self.predict_proba(images, texts).argmax(axis=1).tolist()]

    @python_hints()
    def predict_labels(self, images: "Images") -> list[list[str]]:
        """Of each image all classes above their thresholds: 0.5, unless the run has chosen them. Raises DataError."""
        return [self._classifier.labels(row) for row in self.predict_proba(images).tolist()]

    @python_hints()
    def predict_proba(
        self, images: "Images", texts: Sequence[str] = ()
    ) -> "np.ndarray[tuple[int, int], np.dtype[np.float32]]":
        """The probability of each class for each image, float32 (images, classes). Raises DataError."""
        import torch  # noqa: PLC0415

        rows = [answer.probabilities for answer in self._answers(images, texts)]
        return (torch.stack(rows) if rows else torch.zeros(0, len(texts or self._classifier.facts.classes))).numpy()

    @python_hints()
    def answers(self, images: "Images", texts: Sequence[str] = ()) -> list[Row]:
        """A row for each image, with the flags that say whether to trust it. Raises DataError, ConfigError.

        class, probability: of the likeliest class; unfamiliar: the image is unlike the training images; unsure: the
        model cannot keep its error rate at such images. A flag that the model does not have is None.
        """
        names = texts or self._classifier.facts.classes
        return [
            {"class": names[int(a.probabilities.argmax())], "probability": float(a.probabilities.max()),
             "unfamiliar": a.unfamiliar, "unsure": a.unsure}
            for a in self._answers(images, texts)
        ]  # fmt: skip

    @python_hints()
    def maps(self, images: "Images", texts: Sequence[str] = (), *, of: str | None = None) -> list[Row]:
        """A row for each image, with a heat map of its likeliest class, or else of the class `of`.

        class, probability: of that class; image: what the model saw, uint8 (height, width, 3); map: a number for each
        patch of it, float32 (rows, columns), above 0 where it speaks more for the class than the other patches do;
        warning: always None.
        Raises DataError, and ConfigError if the model cannot have maps, or if they are known to miss the evidence.
        """
        from quorate.api._maps import map_rows  # noqa: PLC0415

        return map_rows(self._classifier.among(texts), images, of)

    def _answers(self, images: "Images", texts: Sequence[str]) -> "list[Answer]":
        from quorate.api.image_inputs import temporary_files  # noqa: PLC0415
        from quorate.compute.standard_settings import standard_settings  # noqa: PLC0415
        from quorate.learning.inference.classifier import readable  # noqa: PLC0415

        with standard_settings(), temporary_files(images) as files:
            return readable(self._classifier.among(texts)._answers(files))

    def embed_images(self, images: "Images") -> "Vectors":
        """A vector for each image, float32 (images, E). Raises DataError.

        Its dot product with a vector of `embed_texts` is the score of `quorate search`. After training on classes, both
        are those of the untuned backbone.
        """
        from quorate.api.archive import embed_images  # noqa: PLC0415

        return embed_images(self._embedder, images)

    def embed_texts(self, texts: str | Iterable[str]) -> "Vectors":
        """A unit vector for each text, float32 (texts, E). Raises ConfigError."""
        if hasattr(texts, "iloc") and hasattr(texts, "columns"):
            raise ConfigError("a DataFrame is not a list of texts", hint="pass its column of texts")
        return self._embedder.texts([texts] if isinstance(texts, str) else list(texts))

    def archive(self, folder: "Images") -> "Archive":
        """Load images once, for many calls of `search(text)` and `like(image)`. Raises DataError.

        folder: one or several folders, or images as in `predict`. A match names an image in memory by its index.
        """
        from quorate.api.archive import archive_of  # noqa: PLC0415

        return archive_of(self._embedder, folder)

    @cached_property
    def _embedder(self) -> "Embedder":
        from quorate.learning.inference.embedder import Embedder  # noqa: PLC0415

        model = self._opened.classifier  # after training on classes, all variants have the same vectors
        return Embedder(self._classifier if model.facts.objective == "captions" else model)

    @cached_property
    def model(self) -> "Model":
        """The model as a torch module, from preprocessed images to probabilities."""
        from quorate.api.model import Model  # noqa: PLC0415

        return Model(self._classifier)

    def report(self, path: str | Path | None = None, *, pictures: bool | str | Path = False) -> Path:
        """Write a page with plots, which needs no network, and return its path: by default `NAME.html`.

        pictures: show some with their predictions; True takes test images of the run, and a folder takes its images.
        Raises ConfigError if a library for plots is missing, DataError.
        """
        self._check_unchanged()
        target = Path(path or f"{self.name}.html").expanduser()
        events = self._events  # first, because it refuses an export
        shown = self._pictures(pictures) if pictures else ()
        write_page(saved_timeline(self.folder), events, target, shown, self.folder)
        return target

    @python_hints()
    def export(self, folder: str | Path, *, onnx: bool = False, single_output: bool = False) -> Path:
        """Write a new folder for people who have open_clip but not Quorate, with a model card. Returns its path.

        onnx: also write model.onnx, checked by onnxruntime. single_output: it has the probabilities, but no flags.
        Raises ConfigError if the folder exists.
        """
        from quorate.use.export import bundle  # noqa: PLC0415

        self._check_unchanged()
        to = Path(folder).expanduser()
        bundle.export_file(self._file, self._wanted, to, onnx=onnx, single_output=single_output)
        return to

    def _pictures(self, source: bool | str | Path) -> "list[Picture]":
        from quorate.compute.standard_settings import standard_settings  # noqa: PLC0415
        from quorate.reports.html import pictures  # noqa: PLC0415
        from quorate.use.open_model import open_file  # noqa: PLC0415

        with standard_settings():  # a report names its version, and also shows the mistakes of a declined model
            opened = open_file(self._file, replace(self._wanted, version=self.version))
        opened.require_scored()
        if isinstance(source, bool):
            experiment = Experiment.from_stored(first(self._events, StartedEvent).experiment)
            folds = pictures.of_run(self.folder, experiment, settings.read().cache, self._wanted.plugins)
        else:
            folds = dict.fromkeys(pictures.of_folder(Path(source).expanduser(), opened.classifier.facts.classes))
        with standard_settings():
            models = {fold: opened.without(fold) for fold in set(folds.values()) if fold is not None}
            without = {image: models[fold] for image, fold in folds.items() if fold is not None}
            return pictures.classified(list(folds), opened.classifier, without)

    def _read_stored(self) -> Report | AdapterFacts:
        """The report of the run, or the facts of an adapter that has none beside it."""
        if run_folder.is_of_run_folder(self._file) or not is_file(self._file):
            return with_review(run_folder.read_report(self.folder / run_folder.REPORT), self.folder)
        return run_folder.checked_adapter(self._file).facts

    @property
    def _has_scores(self) -> bool:
        return isinstance(self._stored, Report)

    def _require_report(self) -> Report:
        if isinstance(self._stored, Report):
            return self._stored
        run = run_folder.present_name(self._stored, self._file)
        hint = f"load its run, {run_folder.FOLDER}/{run}, or score it with quorate.evaluate"
        raise ConfigError(f"{self._file} has the model of its run, but not the scores", hint=hint)

    @property
    def _events(self) -> list[Event]:
        self._require_report()
        return self._journal

    def _check_unchanged(self) -> None:
        """Raises ConfigError if the folder holds another result by now."""
        if _identity(self._read_stored()) != _identity(self._stored):
            message = f"this result is version {self.version} of {self.name}, whose files have been replaced"
            name = self.name if self._has_scores else str(self._file)
            raise ConfigError(message, hint=f"quorate.load({name!r}) reads the new ones")

    @cached_property
    def _classifier(self) -> "Classifier":
        self._opened.require_scored()
        for note in self._opened.notes_on_state:
            print_note(note)
        return self._opened.classifier

    @cached_property
    @python_hints()
    def _opened(self) -> "Opened":
        from quorate.compute.standard_settings import standard_settings  # noqa: PLC0415
        from quorate.use.open_model import open_file  # noqa: PLC0415

        with standard_settings():
            opened = open_file(self._file, self._wanted)
        self._check_unchanged()
        return opened


def _identity(stored: Report | AdapterFacts) -> tuple[int, str | None]:
    return stored.version, stored.adapter_sha256 if isinstance(stored, Report) else stored.sha256
