"""Where the folders and files of release 0.22 are now. All names are below `quorate`."""

FOLDERS = {
    "orchestrator.cli": "cli",
    "orchestrator.api": "api",
    "orchestrator.discovery": "discovery",
    "orchestrator.use": "use",
    "orchestrator.export": "use.export",
    "orchestrator.reports": "reports",
    "orchestrator.status": "status",
    "workers.methods": "learning.methods",
    "workers.adapters": "learning.adapters",
    "workers.codecs": "learning.codecs",
    "workers.transforms": "learning.transforms",
    "workers.linear": "learning.linear",
    "workers.inference": "learning.inference",
    "workers.data": "data",
    "workers.datasets": "data.datasets",
    "workers.partitions": "data.partitions",
    "workers.models": "models",
    "workers.pixels": "pixels",
}
FILES = (
    ("orchestrator.api", "orchestrator.launching", "launcher run_names signals progress _corrected_labels"),
    ("orchestrator.reports", "orchestrator.outcome", "summary _trust absences ranking reviews untested"),
    ("orchestrator.reports", "orchestrator.outcome", "_contradictions _sentences _topics confidence_intervals"),
    ("orchestrator", "infra.terminal", "formatting status_line"),
    ("workers", "compute", "tensors device lasting_threads standard_settings"),
    ("workers", "infra", "plugins activity"),
    ("workers", "data", "class_names"),
    ("workers", "learning", "batched_training class_texts conditioning layers local method nf4 objectives"),
    ("workers", "learning", "optimiser"),
    ("workers", "learning", "orchestrator_plugins pipeline rare_classes readout setting training update_stack"),
    ("workers.privacy", "learning.privacy", "accounting clipping fixed_point masks noise units"),
    ("workers.governance", "learning", "black_box_queries"),
    ("workers.execution", "learning", "footprint training_device"),
    ("workers.execution", "workers.scoring", "_certifying _copy_search _doubt_sums _own_models _pairing _questions"),
    ("workers.execution", "workers.scoring", "alone"),
    ("workers.execution", "workers.scoring", "earlier_model owner_scores predictions ranking scorer threshold_tests"),
    ("workers.data", "data.splitting", "_changed_labels _scoring_split _shared_groups _validation_units fold_records"),
    ("workers.data", "data.splitting", "group_split label_records owner_names owners run_split"),
    ("workers.data", "data.splitting", "split_gaps split_records train_test_overlap"),
    ("workers.data", "data.encoding", "_statistics backbone_input encoding_progress features half_features"),
    ("workers.data", "data.encoding", "lazy_images prefetch"),
    ("infra", "infra.queues", "bus celery_bus celery_consumer celery_flower celery_pool celery_request"),
    ("infra", "infra.queues", "celery_transport"),
    ("infra", "infra.object_store", "blobs presigned s3_blobs s3_clock s3_signing"),
    ("infra", "infra.state_store", "state stream redis_connections redis_state redis_stream"),
    ("infra", "infra.disk", "_removal disk_space file_locks file_status files"),
    ("infra", "infra.network", "endpoint proxy server_readiness tls"),
    ("infra", "infra.formats", "safetensors_header"),
    ("schemas", "schemas.scores", "_doubt _paired _scored _trust benefit class_changes class_scores histograms"),
    ("schemas", "schemas.scores", "ranking review thresholds untested"),
    ("schemas", "schemas.from_events", "_image_sets _questions _reliability comparison evaluations measure"),
    ("schemas", "schemas.from_events", "short_names timeline totals"),
)  # fmt: skip
"""Single modules: the old folder, the new one, and the names."""
TABLE = FOLDERS | {f"{old}.{name}": f"{new}.{name}" for old, new, names in FILES for name in names.split()}


def former_names(package: str) -> list[str]:
    """The names that a whole package has had."""
    return [f"quorate.{old}" for old, new in FOLDERS.items() if f"quorate.{new}" == package]


def relocated(name: str) -> str:
    """The present name of a module of 0.22. Any other name stays."""
    top, *parts = name.split(".")
    for end in range(len(parts) if top == "quorate" else 0, 0, -1):
        if new := TABLE.get(".".join(parts[:end])):
            return ".".join([top, new, *parts[end:]])
    return name
