"""Import paths of earlier releases keep working, with a warning that names the new one.

`workers.method` is now `quorate.workers.method`. An old name is ours only where nobody else has a package of that name.
`old_paths.pth` lies beside the installed package and loads this module when Python starts.
"""

import importlib
import importlib.util
import os
import sys
import warnings
from collections.abc import Sequence
from importlib.abc import Loader, MetaPathFinder
from importlib.machinery import ModuleSpec, PathFinder
from types import CodeType, ModuleType
from typing import Any

from quorate.old_folders import relocated
from quorate.old_names import RENAMED

PACKAGES = ("orchestrator", "workers", "schemas", "infra")
IN_OTHER_FOLDERS = (
    ("orchestrator", "orchestrator.cli", "cache check predict"),
    ("orchestrator", "orchestrator.engine", "groups loop"),
    ("orchestrator", "orchestrator.experiment", "compatibility preflight"),
    ("orchestrator", "orchestrator.reports.html", "charts page"),
    ("orchestrator", "orchestrator.simulation", "latencies latencies.lognormal latencies.none latencies.trace"),
    ("orchestrator", "orchestrator.simulation", "presences presences.always presences.sessions"),
    ("orchestrator", "orchestrator.storage", "commits journal keys migration"),
    ("quorate.infra", "infra.formats", "tables text_encoding workbooks yaml_files"),
    ("quorate.infra", "infra.local", "child_process forked_process free_ports local_flower local_servers"),
    ("quorate.infra.formats", "infra.formats", "_safe_csv"),
    ("quorate.orchestrator", "orchestrator.use", "_serving"),
    ("quorate.orchestrator._serving", "orchestrator.use.serving", "access app metrics open_inference predictor"),
    ("quorate.orchestrator._serving", "orchestrator.use.serving", "server uploads"),
    ("quorate.orchestrator.api", "orchestrator", "discovery"),
    ("quorate.orchestrator.api", "orchestrator.discovery", "_joint_experiment new_experiment"),
    ("quorate.orchestrator.api", "orchestrator.discovery", "data_warnings image_shapes leak_checks"),
    ("quorate.orchestrator.api", "orchestrator.use", "_review _scoring"),
    ("quorate.orchestrator.api._review", "orchestrator.use.review", "corrections left_out_scores suspects"),
    ("quorate.orchestrator.api._scoring", "orchestrator.discovery", "labelled"),
    ("quorate.orchestrator.api._scoring", "orchestrator.use.scoring", "at_sites columns evaluation intervals"),
    ("quorate.orchestrator.api._scoring", "orchestrator.use.scoring", "scores seen"),
    (
        "quorate.orchestrator.api.discovery",
        "orchestrator.discovery",
        "_decision _doubts _groups _options _pictures _trial columns folders "
        "given_table huggingface icons levels masks search sheets split_lists summary table_rows tables",
    ),
    ("quorate.orchestrator.cli", "orchestrator.api", "findings launcher run_names signals starting_message"),
    (
        "quorate.orchestrator.discovery",
        "orchestrator.discovery.propose",
        "chosen_fields fields files groups join_search joined_fields layout_roles levels listed_columns "
        "masks renames roles sheets table_rows",
    ),
    (
        "quorate.orchestrator.discovery",
        "orchestrator.discovery.check",
        "close_pairs data_warnings doubts group_advice icons image_shapes leak_checks pictures role_advice trial",
    ),
    (
        "quorate.orchestrator.discovery",
        "orchestrator.discovery.show",
        "confirmation field_list folder_list joint_experiment new_experiment open_question origins",
    ),
    (
        "quorate.workers.data",
        "workers.data.reading",
        "_dicom_files name_parts name_words neighbours other_sources part_names path_fields patients table_scope",
    ),
    ("quorate.orchestrator.discovery", "orchestrator.use.labelled", "run_choices trained_reading true_labels"),
    ("quorate.orchestrator.export", "orchestrator.use", "_backbone_copy _open_model client_model"),
    ("quorate.orchestrator.use.review", "workers.linear", "left_out_scores"),
    ("quorate.workers", "workers.inference", "adapter_file classifier onnx_model"),
    ("quorate.workers", "workers.linear", "few_labels folds own_model personal_model"),
    ("quorate.workers.data", "workers.pixels", "bit_depth decoding decoding_processes image_files image_transform"),
    ("quorate.workers.data", "workers.pixels", "dicom dicom_compression dicom_display other_formats"),
    ("quorate.workers.inference", "orchestrator.use.predicting", "_group_answer _group_names _ranking"),
    ("quorate.workers.methods", "workers.linear", "_admm _candidates _class_means _sketch _stand_ins _visitors"),
    ("workers.data", "workers.data.shapes", "canvas strokes styles"),
)
"""Modules that have kept their names, apart from a leading underscore: the old folder, the new one, and the names."""
MOVED = {
    **{f"{old}.{name}": f"{new}.{name.lstrip('_')}" for old, new, names in IN_OTHER_FOLDERS for name in names.split()},
    "infra.celery_reader": "infra.celery_transport",
    "infra.documents": "infra.yaml_files",
    "infra.encodings": "infra.text_encoding",
    "infra.http": "infra.presigned",
    "infra.locks": "infra.file_locks",
    "infra.minio_blobs": "infra.s3_blobs",
    "infra.minio_clock": "infra.s3_clock",
    "infra.readiness": "infra.server_readiness",
    "infra.servers": "infra.local_servers infra.child_process infra.free_ports",
    "infra.sigv4": "infra.s3_signing",
    "infra.trust": "infra.tls",
    "orchestrator.account": "orchestrator.reports.summary",
    "orchestrator.admit": "orchestrator.engine.update_checks",
    "orchestrator.afoot": "orchestrator.reports.timeline",
    "orchestrator.archive": "orchestrator.reports.run_catalog orchestrator.storage.journal "
    "orchestrator.storage.keys orchestrator.storage.run_folder",
    "orchestrator.asking": "orchestrator.engine.scheduler",
    "orchestrator.audit": "orchestrator.audit.auditor orchestrator.cli.audit",
    "orchestrator.awaited": "orchestrator.engine.awaited_clients",
    "orchestrator.beside": "orchestrator.cli.compare",
    "orchestrator.book": "orchestrator.engine.run_state",
    "orchestrator.card": "orchestrator.export.model_card",
    "orchestrator.catalogue": "orchestrator.experiment.plugin_list",
    "orchestrator.cli": "orchestrator.cli orchestrator.cli.app",
    "orchestrator.cli_use": "orchestrator.cli.predict orchestrator.cli.export orchestrator.cli.options",
    "orchestrator.command": "orchestrator.api.launcher orchestrator.cli.data",
    "orchestrator.compare": "orchestrator.reports.comparison",
    "orchestrator.descriptions": "orchestrator.engine.registration",
    "orchestrator.desk": "orchestrator.engine.decision_log",
    "orchestrator.exchange": "orchestrator.engine.startup",
    "orchestrator.export": "orchestrator.export.bundle",
    "orchestrator.extras": "infra.settings",
    "orchestrator.families": "orchestrator.experiment.plugin_list",
    "orchestrator.findings": "orchestrator.reports.html.data",
    "orchestrator.fonts": "orchestrator.reports.fonts",
    "orchestrator.frames": "orchestrator.storage.commits",
    "orchestrator.hearing": "orchestrator.engine.dispatch",
    "orchestrator.hindsight": "orchestrator.engine.replay",
    "orchestrator.history": "orchestrator.audit.event_rules",
    "orchestrator.intake": "orchestrator.engine.admission",
    "orchestrator.interrupts": "orchestrator.api.signals",
    "orchestrator.intervals": "orchestrator.reports.confidence_intervals",
    "orchestrator.joining": "orchestrator.engine.registration",
    "orchestrator.lineage": "orchestrator.engine.versions orchestrator.engine.aggregation",
    "orchestrator.local": "orchestrator.cli.up",
    "orchestrator.measures": "orchestrator.monitoring.prometheus",
    "orchestrator.merging": "orchestrator.engine.refinement",
    "orchestrator.metrics": "orchestrator.monitoring.prometheus",
    "orchestrator.news": "orchestrator.monitoring.broadcast",
    "orchestrator.orders": "orchestrator.engine.scheduler",
    "orchestrator.patience": "orchestrator.storage.outages",
    "orchestrator.personal": "orchestrator.export.bundle",
    "orchestrator.plan": "orchestrator.experiment.loader orchestrator.experiment.plan",
    "orchestrator.post": "orchestrator.engine.publisher",
    "orchestrator.program": "orchestrator.cli.app",
    "orchestrator.report": "orchestrator.reports.summary workers.adapter_file",
    "orchestrator.results": "orchestrator.storage.run_folder workers.adapter_file",
    "orchestrator.retold": "orchestrator.reports.plain_text orchestrator.formatting",
    "orchestrator.rounds": "orchestrator.engine.round_rule",
    "orchestrator.run": "orchestrator.run orchestrator.storage.run_folder",
    "orchestrator.run_names": "orchestrator.api.run_names",
    "orchestrator.scores": "schemas.evaluations",
    "orchestrator.seeds": "orchestrator.cli.multi_seed",
    "orchestrator.selectors._lots": "orchestrator.selectors._weighted_draw",
    "orchestrator.shelf": "orchestrator.cli.runs orchestrator.cli.report orchestrator.storage.keys",
    "orchestrator.simulate": "orchestrator.simulation.simulator",
    "orchestrator.skew": "orchestrator.reports.label_skew",
    "orchestrator.start": "orchestrator.engine.startup",
    "orchestrator.starting": "orchestrator.api.starting_message",
    "orchestrator.status": "orchestrator.status_line",
    "orchestrator.story": "orchestrator.reports.timeline",
    "orchestrator.succession": "orchestrator.audit.commit_rules",
    "orchestrator.tables": "orchestrator.reports.plain_text orchestrator.formatting",
    "orchestrator.tally": "orchestrator.audit.event_rules",
    "orchestrator.tasks": "orchestrator.engine.task_state",
    "orchestrator.tensorboard": "orchestrator.monitoring.tensorboard",
    "orchestrator.tenure": "orchestrator.storage.lease",
    "orchestrator.timed": "orchestrator.engine.task_state infra.clock",
    "orchestrator.view": "orchestrator.monitoring.progress_display",
    "orchestrator.vigil": "orchestrator.engine.liveness",
    "orchestrator.wording": "orchestrator.formatting",
    "quorate.infra._workbook": "infra.formats._workbook",
    "quorate.orchestrator.api.discovery._cures": "orchestrator.discovery.decision",
    "quorate.orchestrator.api.discovery._group_candidates": "orchestrator.discovery.side_tables",
    "quorate.orchestrator.api.discovery._numbering": "orchestrator.discovery.doubts",
    "quorate.orchestrator.api.discovery.reading": "compat.discovery orchestrator.discovery.reading",
    "quorate.orchestrator.cli.old_interfaces": "compat.runs",
    "quorate.orchestrator.cli.runner": "orchestrator.api.launcher",
    "quorate.orchestrator.discovery.column_fields": "orchestrator.discovery.propose.joined_fields",
    "quorate.orchestrator.discovery.columns": "compat.discovery orchestrator.discovery.propose.columns",
    "quorate.orchestrator.discovery.copy_warnings": "orchestrator.discovery.check.leak_checks",
    "quorate.orchestrator.discovery.cures": "orchestrator.discovery.decision",
    "quorate.orchestrator.discovery.folders": "compat.discovery orchestrator.discovery.propose.folders",
    "quorate.orchestrator.discovery.given_table": "compat.discovery orchestrator.discovery.propose.given_table",
    "quorate.orchestrator.discovery.group_candidates": "orchestrator.discovery.side_tables",
    "quorate.orchestrator.discovery.huggingface": "compat.discovery orchestrator.discovery.propose.huggingface",
    "quorate.orchestrator.discovery.labelled": "orchestrator.use.labelled.source",
    "quorate.orchestrator.discovery.numbering": "orchestrator.discovery.doubts",
    "quorate.orchestrator.discovery.option_hints": "orchestrator.discovery.options",
    "quorate.orchestrator.discovery.other_files": "orchestrator.discovery.propose.files",
    "quorate.orchestrator.discovery.search": "compat.discovery orchestrator.discovery.propose.search",
    "quorate.orchestrator.discovery.side_tables": "orchestrator.discovery.propose.joined_fields "
    "orchestrator.discovery.propose.sheets",
    "quorate.orchestrator.discovery.split_lists": "compat.discovery orchestrator.discovery.propose.split_lists",
    "quorate.orchestrator.discovery.summary": "compat.summary orchestrator.discovery.show.summary",
    "quorate.orchestrator.discovery.table_patterns": "orchestrator.discovery.propose.tables "
    "orchestrator.discovery.propose.joined_fields",
    "quorate.orchestrator.discovery.tables": "compat.discovery orchestrator.discovery.propose.tables",
    "quorate.orchestrator.engine.tasks": "orchestrator.engine.task_state",
    "quorate.orchestrator.experiment.plugins": "orchestrator.experiment.plugin_list",
    "quorate.orchestrator.export.result_lookup": "orchestrator.use.result_lookup orchestrator.storage.kept_versions",
    "quorate.orchestrator.use.labelled_for_model": "orchestrator.use.labelled.for_model",
    "quorate.workers.black_box": "workers.methods._black_box",
    "quorate.workers.data._group_rules": "workers.data.reading.group_rules workers.data.reading.old_keys",
    "quorate.workers.data.fast_decoding": "compat.decoders",
    "quorate.workers.data.field_roles": "workers.data.reading.recipe workers.data.reading.fields "
    "workers.data.reading.rows",
    "quorate.workers.data.field_values": "workers.data.reading.field_values",
    "quorate.workers.data.file_tree": "compat.listings workers.data.reading.file_tree",
    "quorate.workers.data.image_folders": "compat.listings workers.data.reading.class_folders",
    "quorate.workers.data.image_index": "compat.tables workers.data.reading.image_index",
    "quorate.workers.data.image_tables": "compat.tables workers.data.reading.old_keys workers.data.reading.cells",
    "quorate.workers.data.image_texts": "workers.data.reading.image_texts workers.data.reading.cells",
    "quorate.workers.data.joined_tables": "workers.data.reading.join workers.data.reading.tables",
    "quorate.workers.data.layouts": "compat.listings workers.data.reading.layouts",
    "quorate.workers.data.path_patterns": "compat.listings workers.data.reading.path_patterns",
    "quorate.workers.data.resampling": "compat.decoders",
    "quorate.workers.data.table_columns": "compat.tables workers.data.reading.old_keys workers.data.reading.tables",
    "quorate.workers.data.table_paths": "compat.tables workers.data.reading.table_paths",
    "quorate.workers.data.unused_rows": "workers.data.reading.rows",
    "quorate.workers.execution.evaluation": "workers.execution.owner_scores workers.execution.alone",
    "quorate.workers.pixels.fast_decoding": "compat.decoders",
    "quorate.workers.pixels.old_decoders": "compat.decoders",
    "quorate.workers.pixels.resampling": "compat.decoders",
    "schemas.complaints": "schemas.validation_errors",
    "schemas.lenient": "schemas.input_parsing",
    "schemas.log": "schemas.run_records",
    "schemas.problems": "schemas.collected_errors",
    "schemas.story": "schemas.timeline",
    "workers.adapter": "workers.adapter_file",
    "workers.beats": "workers.execution.heartbeat",
    "workers.bits": "workers.codecs._bits",
    "workers.clustering": "workers.methods._clustering",
    "workers.data.ahead": "workers.data.prefetch",
    "workers.data.claims": "workers.data.feature_cache.claims",
    "workers.data.drawing": "workers.data.shapes.things",
    "workers.data.drawn": "workers.data.shapes.generator",
    "workers.data.earlier": "workers.data.feature_cache.legacy_features",
    "workers.data.folders": "workers.data.image_folders",
    "workers.data.layout": "workers.data.image_folders",
    "workers.data.listed": "workers.data.image_tables",
    "workers.data.listings": "workers.data.image_list_cache",
    "workers.data.naming": "workers.data.owner_names",
    "workers.data.pictures": "workers.data.lazy_images",
    "workers.data.pixels": "workers.data.image_files",
    "workers.data.progress": "workers.data.encoding_progress",
    "workers.data.repeats": "workers.data.train_test_overlap",
    "workers.data.shelf": "workers.data.feature_cache.sqlite_store",
    "workers.data.split": "workers.data.train_test_split",
    "workers.data.table": "workers.data.image_tables",
    "workers.distillation": "workers.methods._distillation",
    "workers.execute": "workers.execution.worker",
    "workers.failure": "workers.execution.failures",
    "workers.fedopt": "workers.methods._fedopt",
    "workers.job": "workers.execution.client_tasks",
    "workers.letters": "workers.execution.worker",
    "workers.line": "workers.execution.bandwidth",
    "workers.many": "workers.batched_training",
    "workers.merge": "workers.execution.worker",
    "workers.models._passes": "workers.models._reproducible",
    "workers.models._portable": "workers.models._export",
    "workers.models._steered": "workers.models._prompt_embeddings",
    "workers.one_site": "workers.execution.site",
    "workers.place": "workers.execution.resources workers.execution.site",
    "workers.private": "workers.execution.private_state schemas.messages",
    "workers.prompts": "workers.class_texts",
    "workers.reach": "workers.execution.blob_client",
    "workers.site": "workers.execution.site",
    "workers.tower": "workers.adapters._image_tower",
}
"""Modules that have another name now, below `quorate`; where one was divided, each that has a part of it.

The first one that has a name gives it, so wrappers in `compat` come first.
"""


class OldPaths(MetaPathFinder, Loader):
    """Finds the old names, before Python would load a second copy of a module from a checkout."""

    def find_spec(
        self, name: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """The spec of a module that has moved, or None."""
        package = name.partition(".")[0]
        has_moved = name in MOVED or relocated(name) != name
        if not has_moved if package == "quorate" else package not in PACKAGES or _is_foreign(package):
            return None
        try:
            found = importlib.util.find_spec(new_paths(name)[0])
        except ModuleNotFoundError:
            return None
        return found and ModuleSpec(name, self, is_package=found.submodule_search_locations is not None)

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        """A module that hands on what its successors hold."""
        warnings.warn(_told(spec.name), DeprecationWarning, stacklevel=2)
        return OldModule(spec.name)

    def exec_module(self, module: ModuleType) -> None:
        """Do nothing: the successors are loaded when they are asked for something."""

    def get_code(self, name: str) -> CodeType | None:
        """The program behind `python -m name`."""
        print(f"warning: {_told(name)}", file=sys.stderr)
        found = importlib.util.find_spec(new_paths(name)[0])
        return found.loader.get_code(found.name) if found and found.loader else None  # type: ignore[attr-defined]


class OldModule(ModuleType):
    """An old name of one or several modules."""

    def __getattr__(self, name: str) -> Any:
        home, _, new_name = RENAMED.get(self.__name__, {}).get(name, name).rpartition(".")
        paths = [relocated(f"quorate.{home}")] if home else new_paths(self.__name__)
        for path in () if name.startswith("__") else paths:
            found = getattr(importlib.import_module(path), new_name, None)
            if found is not None and not isinstance(found, ModuleType):  # modules have old names of their own
                return found
        raise AttributeError(f"module {self.__name__!r} has no attribute {name!r}")

    def __setattr__(self, name: str, value: Any) -> None:
        if name.startswith("__") or isinstance(value, ModuleType):  # set by the import system
            return super().__setattr__(name, value)
        return setattr(importlib.import_module(new_paths(self.__name__)[0]), name, value)

    def __delattr__(self, name: str) -> None:
        delattr(importlib.import_module(new_paths(self.__name__)[0]), name)

    def __dir__(self) -> list[str]:
        return sorted({*super().__dir__(), *self.__all__})

    @property
    def __all__(self) -> list[str]:
        names = {name for path in new_paths(self.__name__) for name in dir(importlib.import_module(path))}
        names.update(*(RENAMED.get(path, ()) for path in (self.__name__, *new_paths(self.__name__))))
        return sorted(name for name in names if not name.startswith("_") and hasattr(self, name))


def keep_released_names(module: str) -> None:
    """Let a module still offer the names that RENAMED lists for it, also to `import *`.

    A `__getattr__` in the module itself would make mypy accept any name from it.
    """
    present = vars(sys.modules[module])
    lost = RENAMED.get(module, {})  # none if it runs as `__main__`

    def find(name: str) -> Any:
        if name == "__all__":
            return [own for own in (*present, *lost) if not own.startswith("_")]
        if name not in lost:
            raise AttributeError(f"module {module!r} has no attribute {name!r}")
        return getattr(OldModule(module), name)

    present["__getattr__"] = find


def renamed(name: str) -> str:
    """The present name of a module or package, which any other one keeps."""
    return new_paths(name)[0] if name.partition(".")[0] in PACKAGES else relocated(name)


def new_paths(name: str) -> list[str]:
    """Where the contents of a module are now, also if they have moved twice."""
    if name not in MOVED and name.startswith("quorate."):
        return [relocated(name)]
    paths = [f"quorate.{new}" for new in MOVED.get(name, name).split()]
    return [now for path in paths for now in new_paths(path)]


def _told(name: str) -> str:
    return f"{name} is now {' and '.join(new_paths(name))}"


def _is_foreign(package: str) -> bool:
    """Whether a package of that name belongs to somebody else."""
    if package in sys.modules:
        return not isinstance(sys.modules[package], OldModule)
    found = (PathFinder.find_spec(package, [folder]) for folder in sys.path)
    places = {str(place) for spec in found if spec for place in spec.submodule_search_locations or [spec.origin or ""]}
    return any(_has_code(place) and not _is_in_checkout(place) for place in places)


def _has_code(place: str) -> bool:
    return os.path.isfile(place) or any(name.endswith(".py") for name in os.listdir(place))


def _is_in_checkout(place: str) -> bool:
    """Whether the `quorate` beside a folder links to it, with a link or, on Windows, a text file."""
    link = os.path.join(os.path.dirname(place), "quorate", os.path.basename(place))
    return os.path.isfile(link) or os.path.realpath(link) == os.path.realpath(place)


if not any(isinstance(finder, OldPaths) for finder in sys.meta_path):
    sys.meta_path.insert(0, OldPaths())
