"""Finds the model that a command was asked for: that of the run, of a group, or of one client."""

import contextlib
from collections.abc import Collection
from pathlib import Path

from pydantic import ValidationError

from quorate.compute.tensors import Tensors, omit, prefixed, unpack
from quorate.infra import settings
from quorate.infra.disk import files
from quorate.infra.disk.file_status import is_file, matching
from quorate.infra.object_store.blobs import BlobStore, verified
from quorate.infra.plugins import plugin_class
from quorate.infra.runtime import connect_blobs
from quorate.infra.terminal.formatting import listed
from quorate.learning.inference._familiar import UNFAMILIAR_FROM
from quorate.learning.inference.adapter_file import Adapter, by_group, of_group
from quorate.learning.linear.personal_model import folder_name
from quorate.learning.method import Method
from quorate.learning.methods._adapters_of_clients import AdaptersOfClients, backbone_fingerprint
from quorate.learning.pipeline import of_method
from quorate.orchestrator.storage import personal_models, run_folder
from quorate.orchestrator.storage.commits import Commits
from quorate.orchestrator.storage.journal import read_journal, read_short_names
from quorate.orchestrator.storage.model_lookup import Wanted
from quorate.orchestrator.storage.outages import warn_once
from quorate.orchestrator.storage.snapshots import is_snapshot
from quorate.schemas.adapter import PERSONAL, PRIVATE
from quorate.schemas.advice import Flag, advise
from quorate.schemas.errors import BlobError, CodecError, ConfigError, StoreError
from quorate.schemas.events import DescribedEvent, FinishedEvent, first, of_type
from quorate.schemas.experiment import with_fit
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.from_events.short_names import owner_id, shortened
from quorate.schemas.messages import OWN, BlobRef
from quorate.schemas.run_records import Event, home
from quorate.schemas.scores._doubt import Doubt
from quorate.workers.execution.private_state import PrivateFiles
from quorate.workers.governance.site_file import site_here

MOST_NAMED = 8
"""Most clients that an error message names."""
CLIENTS = "clients"
"""The folder of an export that has a folder for each personal model."""


def adapter_for(file: Path, wanted: Wanted) -> Adapter:
    """The adapter in a file, or that of the client or the group if one is wanted. Raises ConfigError."""
    group, client = wanted.group, wanted.client
    adapter = run_folder.checked_adapter(_exported_for(client, file) or file)
    if client is None:
        return _on_its_backbone(of_group(adapter, group))
    if group is not None:
        raise ConfigError("an owner has its own variant", hint="name either the owner or the variant")
    if adapter.facts.client is not None:
        if adapter.facts.client != owner_id(client, [adapter.facts.client]):
            raise ConfigError(f"this is the personal model of {adapter.facts.client}, not of {client}")
        return adapter
    if adapter.facts.adaptations:
        raise ConfigError("an adapted model is the same for everybody", hint="do not name an owner")
    try:
        return _from_run(adapter, file, client, wanted)
    except ConfigError as error:
        error.message, error.hint = shortened((error.message, error.hint), read_short_names(file.parent))
        raise


def _exported_for(client: str | None, file: Path) -> Path | None:
    """The client's own file in the export that this file belongs to, if it has one."""
    if client is None or file.name != run_folder.ADAPTER:
        return None
    folder = file.parent / CLIENTS
    return run_folder.adapter_in(folder / owner_id(client, [path.name for path in matching(folder, "*")]))


def _from_run(adapter: Adapter, file: Path, client: str, wanted: Wanted) -> Adapter:
    """The model of a client, by the journal in the folder of its run.

    `evaluate.personal` adapts only versions at which a run may end. For `--best --owner`, set `evaluate.patience`.
    """
    folder = file.parent
    events = read_journal(folder)
    client = _known_client(adapter, events, client, file)
    trained = _of_client(adapter, events, client, wanted, folder)
    if model := personal_models.references(events, adapter.facts.version).get(client):
        if model.key.startswith(OWN):
            tensors = _at_site(wanted.site, adapter.facts.run, client, model.sha256, adapter.facts.version)
        else:
            tensors = _in_folder(folder, model)
        return _personal(trained, client, tensors, PERSONAL)
    if Evaluations(events[:1]).spec.get("personal") and not (trained.facts.client or trained.facts.group):
        hint = f"run again with rounds.versions: {adapter.facts.version}, or name no owner"
        hint = "only the last evaluation of a run makes one" if is_snapshot(events) else hint
        raise ConfigError(f"{client} has no personal model of version {adapter.facts.version}", hint=hint)
    if trained.facts.client is None and trained.facts.group is None and len(by_group(adapter)) < 2:
        raise ConfigError(f"{adapter.facts.method.name} has one model for all owners", hint="do not name an owner")
    return trained


def _known_client(adapter: Adapter, events: list[Event], client: str, file: Path) -> str:
    """Return the id of a client. Raises ConfigError unless the run is known to have it."""
    clients = sorted(Evaluations(events).clients) or sorted(adapter.facts.groups)
    if not clients:
        hint = f"name the whole folder of run {run_folder.present_name(adapter.facts, file)}, with its journal"
        raise ConfigError(f"the adapter file alone does not lead to the model of {client}", hint=hint)
    client = owner_id(client, [*clients, *first(events, DescribedEvent).held_out])
    if client not in clients:
        hint = f"there are {listed(clients, MOST_NAMED)}"
        raise ConfigError(f"run {run_folder.present_name(adapter.facts, file)} has no owner {client}", hint=hint)
    return client


def _in_folder(folder: Path, model: BlobRef) -> Tensors:
    """A personal model from the folder of its run. Raises ConfigError."""
    path = folder / personal_models.file_name(model)
    try:
        return unpack(verified(model, files.read_whole(path, personal_models.LARGEST)))
    except OSError, BlobError, CodecError:
        raise ConfigError(f"{path} is missing or damaged", hint="copy the whole folder of the run") from None


def _beside(folder: Path, sha256: str) -> Tensors:
    """The private state with this hash, if the folder of a snapshot has it; else empty. Raises ConfigError."""
    model = BlobRef(key="", sha256=sha256, size=0)
    path = folder / personal_models.file_name(model)
    return _in_folder(folder, model.model_copy(update={"size": path.stat().st_size})) if is_file(path) else {}


def _of_client(adapter: Adapter, events: list[Event], client: str, wanted: Wanted, folder: Path) -> Adapter:
    """The model that the method has trained for a client: its own, or else that of its group."""
    facts, is_grouped = adapter.facts, len(by_group(adapter)) > 1
    group = _stored_group(adapter, events, client) if is_grouped and not facts.groups else facts.groups.get(client)
    shared = of_group(adapter, group)
    if has_personal_models(facts.method.name, wanted.plugins):
        if not is_snapshot(events) and any(event.version > facts.version for event in events):
            again = f", or run it again with rounds.versions: {facts.version}" if facts.version else ""
            hint = f"use the last version{again}"
            raise ConfigError("the owners keep their personal models of the last version only", hint=hint)
        if kept := next((end.private.get(client) for _, end in of_type(events, FinishedEvent)), None):
            state = _beside(folder, kept) or _at_site(wanted.site, facts.run, client, kept)
            return _personal(shared, client, of_method(state))
        if is_snapshot(events):
            hint = "an owner has one after its first update, and keeps only the newest"
            raise ConfigError(f"the personal model of {client} at version {facts.version} is not stored", hint=hint)
        found = personal_adapters(shared, events, connect_blobs(settings.read(), warn_once), [client])
        if client not in found:
            raise ConfigError(
                f"the personal model of {client} is not here",
                hint="set QUORATE_BLOBS to the store of the run. A site's personal model never leaves the site, and an "
                "owner that has not trained has none",
            )
        return found[client]
    return _on_its_backbone(shared)


def _stored_group(adapter: Adapter, events: list[Event], client: str) -> str:
    """The group of a client by the last commit, for adapter files that do not name it yet. Raises ConfigError."""
    groups = sorted(by_group(adapter))
    with contextlib.suppress(BlobError, StoreError):
        commits = Commits(adapter.facts.run, connect_blobs(settings.read(), warn_once))
        if (commit := commits.last()) and commits.journal() == events:
            return home(client, commit.assignment, groups)
    hint = advise(
        "set QUORATE_BLOBS to the store of the run, or name a {}: {}", Flag("variant"), listed(groups, MOST_NAMED)
    )
    raise ConfigError(f"this adapter does not name the variant of {client}", hint=hint)


def _at_site(site: Path | None, run: str, client: str, sha256: str, version: int | None = None) -> Tensors:
    """The private state of a site's client, or what it has adapted from a version. Raises ConfigError."""
    if (here := site_here(site)) is None:
        hint = advise("run this command in that site's folder, or add {} there", Flag("data", "site.yaml"))
        raise ConfigError(f"the personal model of {client} never leaves its site", hint=hint)
    folder = here.private
    if state := PrivateFiles(folder).find(run, client if version is None else folder_name(client, version), sha256):
        return state
    hint = "name the site.yaml of the worker that has trained it"
    raise ConfigError(f"{folder} does not hold the personal model of {client} in run {run}", hint=hint)


def _on_its_backbone(adapter: Adapter) -> Adapter:
    """The adapter with the facts of its own backbone, if that is not the run's."""
    facts, own = adapter.facts, backbone_fingerprint(adapter.tensors)
    if own in ("", facts.backbone_fingerprint):
        return adapter
    try:
        named = AdaptersOfClients.model_validate({"adapters": facts.method.params["adapters"]})
        name = named.adapter_of(facts.client or "") if facts.group is None else facts.group
        backbone = named.adapters[name].backbone
    except KeyError, ValidationError:
        raise ConfigError("the adapter is for another backbone than its run, and does not say for which") from None
    return adapter.with_facts(backbone=with_fit(backbone or facts.backbone, facts.fit), backbone_fingerprint=own)


def has_personal_models(method: str, plugins: Collection[str] | None = None) -> bool:
    """Whether clients of this method may have personal models. Raises PluginError."""
    method_class: type[Method] = plugin_class("quorate.learning.methods", method, allowed=plugins)
    return method_class.personal is not Method.personal


def personal_adapters(
    adapter: Adapter, events: list[Event], blobs: BlobStore, clients: Collection[str] | None = None
) -> dict[str, Adapter]:
    """The adapter of each client that has a personal model, by name, if the store holds its private state.

    events: of the run that made the adapter, because the store may hold another run with the same name. clients: whose
    adapters are wanted; None for all.
    """
    try:
        commits = Commits(adapter.facts.run, blobs)
        commit = commits.last()
        if commit is None or commit.version != adapter.facts.version or commits.journal() != events:
            return {}
        stored = {
            client: ref
            for client, ref in sorted(commit.private.items())
            if (clients is None or client in clients) and not ref.key.startswith(OWN)
        }
        states = {client: of_method(unpack(blobs.get(ref))) for client, ref in stored.items()}
    except BlobError, StoreError, CodecError:
        return {}  # the result may come from elsewhere, or its store may be empty by now
    return {client: _personal(adapter, client, state) for client, state in states.items() if state}


def _personal(adapter: Adapter, client: str, state: Tensors, prefix: str = PRIVATE) -> Adapter:
    own = adapter.with_tensors(adapter.tensors | prefixed(prefix, omit(state, UNFAMILIAR_FROM)), client=client)
    if prefix == PERSONAL:  # only the distances do not depend on the joint model's probabilities
        doubt = (
            Doubt(unfamiliar_from=float(state[UNFAMILIAR_FROM])) if UNFAMILIAR_FROM in state else adapter.facts.doubt
        )
        own = own.with_facts(thresholds=(), doubt=doubt and Doubt(unfamiliar_from=doubt.unfamiliar_from))
    return _on_its_backbone(own)
