"""The internals that many tests need. If one moves, its line here changes, and no test does."""

from quorate.api.functions import read
from quorate.cli.app import quorate
from quorate.compute import device
from quorate.compute.tensors import fingerprint, generator, pack, unpack
from quorate.data.encoding.features import Features
from quorate.data.splitting.owners import read_images, read_owners
from quorate.discovery.reading import Choices
from quorate.infra import settings
from quorate.infra.local.child_process import Child, wait_for
from quorate.infra.local.free_ports import free_port
from quorate.infra.local.local_servers import S3, Redis
from quorate.infra.object_store.blobs import FileBlobs
from quorate.infra.plugins import load, names
from quorate.infra.runtime import Runtime, connect
from quorate.infra.settings import Settings
from quorate.infra.state_store.state import FileState
from quorate.learning.inference.adapter_file import read_adapter
from quorate.learning.methods.logistic import Logistic
from quorate.learning.training import accuracy
from quorate.models.open_clip import OpenClip
from quorate.orchestrator import run
from quorate.orchestrator.experiment.loader import plan, read_experiment
from quorate.orchestrator.service.spool import Spool
from quorate.orchestrator.storage import keys, run_folder
from quorate.orchestrator.storage.commits import Commits
from quorate.orchestrator.storage.journal import read_journal
from quorate.orchestrator.storage.model_lookup import Wanted
from quorate.orchestrator.storage.run_folder import Outcome
from quorate.protection.key_holder import KeyHolder
from quorate.reports import run_document
from quorate.schemas.base import canonical, digest
from quorate.schemas.causes import Cause, Stop
from quorate.schemas.errors import BlobUnavailable, StoreUnavailable
from quorate.schemas.experiment import Data, Experiment
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.messages import ALL, BlobRef, ClientResult, Description, Manifest, Split, Task
from quorate.schemas.policy import Policy
from quorate.schemas.report import Report
from quorate.schemas.rounds import Rounds
from quorate.schemas.run_records import Event, OpenTask
from quorate.use.export import model_card
from quorate.use.labelled.source import read_labelled
from quorate.workers.execution.site import Site
from quorate.workers.governance.approvals import Approvals
from quorate.workers.governance.kept_results import KeptResults
from quorate.workers.governance.ledger import Ledger

__all__ = [
    "ALL",
    "S3",
    "Approvals",
    "BlobRef",
    "BlobUnavailable",
    "Cause",
    "Child",
    "Choices",
    "ClientResult",
    "Commits",
    "Data",
    "Description",
    "Evaluations",
    "Event",
    "Experiment",
    "Features",
    "FileBlobs",
    "FileState",
    "KeptResults",
    "KeyHolder",
    "Ledger",
    "Logistic",
    "Manifest",
    "OpenClip",
    "OpenTask",
    "Outcome",
    "Policy",
    "Redis",
    "Report",
    "Rounds",
    "Runtime",
    "Settings",
    "Site",
    "Split",
    "Spool",
    "Stop",
    "StoreUnavailable",
    "Task",
    "Wanted",
    "accuracy",
    "canonical",
    "connect",
    "device",
    "digest",
    "fingerprint",
    "free_port",
    "generator",
    "keys",
    "load",
    "model_card",
    "names",
    "pack",
    "plan",
    "quorate",
    "read",
    "read_adapter",
    "read_experiment",
    "read_images",
    "read_journal",
    "read_labelled",
    "read_owners",
    "run",
    "run_document",
    "run_folder",
    "settings",
    "unpack",
    "wait_for",
]
