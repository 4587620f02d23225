"""Finds everything that is wrong with an experiment, or with one site's data, in one go."""

import os
import re
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from quorate.infra.settings import Settings
from quorate.orchestrator.api.findings import Findings
from quorate.orchestrator.experiment import preflight, starting_model
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.experiment.privacy_rules import privacy_warnings
from quorate.orchestrator.formatting import counted, path_text
from quorate.orchestrator.status_line import LOADING_S, Status
from quorate.schemas.disclosure import DISCLOSURES, disclosures
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.experiment import SiteData
from quorate.schemas.objective import FEWEST_CLASSES, IN_WORDS
from quorate.schemas.splits import EarlierRun
from quorate.workers.class_texts import join_quoted, name_warnings
from quorate.workers.data import image_files
from quorate.workers.data.image_contents import with_contents
from quorate.workers.data.image_tables import MAYBE_MISSING
from quorate.workers.data.images import UNREADABLE_HINT, Indices
from quorate.workers.data.owners import Owner, Owners, read_images, read_owners
from quorate.workers.data.run_split import Splitter
from quorate.workers.data.train_test_overlap import find_overlap
from quorate.workers.execution.site import shared_domains

BATCH = 256
"""Images that are handed to the threads at a time."""


def check_experiment(plan: Plan, environment: Settings, findings: Findings) -> None:
    """Check the data and the backbone."""
    experiment = plan.experiment
    classes = starting_model.classes_of(experiment, ())
    if experiment.data is None:
        sites = ", ".join(experiment.sites or ())
        findings.add_fact(f"the data are at {sites}: each owner checks them there with `quorate check site.yaml`")
        for item in disclosures(experiment.model_dump(mode="json")):
            findings.add_fact(f"leaves each site: {item}")
        if plan.method.sends:
            findings.add_fact(f"updates of {experiment.method.name}: {plan.method.sends}")
    else:
        with findings.step("reading the data") as status:
            owners = preflight.read_owners(experiment, environment)
            if earlier := starting_model.earlier_run(experiment):
                owners = _owners_after(earlier, Splitter(experiment.data, experiment.seed), environment, findings)
            classes = starting_model.classes_of(experiment, owners.classes)
            _check_images(owners, findings, status, decoded=experiment.data.params.get("on_unreadable") == "skip")
            findings.problems += preflight.data_problems(experiment, owners)
            for name in sorted(plan.method.named - {*owners.clients, *owners.held_out}):
                message = f"the method's parameters name the client {name}, which nobody has"
                findings.problems.append(ConfigError(message, hint="use a name of the list above"))
    findings.warnings += [*plan.warnings, *privacy_warnings(plan)]
    _check_backbone(plan, classes, environment, findings)


def check_site(site: SiteData, environment: Settings, findings: Findings) -> None:
    """Check what a site offers, without a backbone: each run chooses its own."""
    with findings.step("reading the data") as status:
        owners = read_owners(site.data, seed=0, cache=environment.cache, site="site")
        _check_images(owners, findings, status, decoded=site.data.params.get("on_unreadable") == "skip")
        findings.warnings += name_warnings(owners.classes)
        findings.facts += _what_leaves(site, owners)


def _what_leaves(site: SiteData, owners: Owners) -> Iterator[str]:
    domains = sorted({domain for names in shared_domains(owners, site).values() for domain in names})
    named = f"the domains {', '.join(domains)}" if domains else "no domain"
    yield f"names that runs learn: the classes and clients above, and {named}"
    yield "what leaves this site in a run:"
    yield from (f"- {item}" for item in DISCLOSURES)
    yield from (f"- the images themselves, to {url} (if the experiment names it)" for url in site.endpoints)


def _owners_after(earlier: EarlierRun, splitter: Splitter, environment: Settings, findings: Findings) -> Owners:
    """The owners with the split that they have in a run that starts from an earlier one."""
    images = with_contents(read_images(splitter.data, environment.cache))
    record, changes = splitter.decide(images, [earlier.split or Splitter(splitter.data, earlier.seed).guess(images)])
    findings.warnings += starting_model.split_warnings(changes)
    return splitter.owners(images, record)


def _check_images(owners: Owners, findings: Findings, status: Status, *, decoded: bool) -> None:
    """Note what each owner has, and which images are damaged. decoded: reading the data has shown that already."""
    classes = (repr(name) if "," in name else name for name in owners.classes)
    if owners.objective != "single_label":
        findings.facts.append(f"{IN_WORDS[owners.objective]}, for runs with `objective: {owners.objective}`")
    if owners.classes:
        findings.facts.append(f"{counted(len(owners.classes), 'class')}: {', '.join(classes)}")
    findings.facts += owners.notes
    if owners.ignored:
        findings.facts.append(f"ignored: {counted(owners.ignored, 'file')} or folders that operating systems add")
    findings.skipped += map(path_text, owners.skipped)
    everyone = owners.clients | owners.held_out
    for name, owner in everyone.items():
        findings.facts.append(f"{name}{_domain(name, owner)}: {_counts(owner, held_out=name in owners.held_out)}")
    findings.warnings += _missing_values(owners)
    findings.warnings += _never_trained(owners)
    damaged = [] if decoded else list(_damaged([p for o in everyone.values() for p in o.images.paths], status))
    findings.problems += damaged
    if not damaged:
        status.text = "looking for test images that are also training images"
        findings.warnings += _duplicates(owners)


def _missing_values(owners: Owners) -> Iterator[str]:
    """A warning for each name that a program may have written for an empty cell."""
    images = [owner.images for owner in (owners.clients | owners.held_out).values()]
    names = {
        "class": set(owners.classes),
        "client": {name for own in images for name in own.clients},
        "domain": {name for own in images for name in own.domains},
        "caption": {text for own in images if own.objective == "captions" for texts in own.texts for text in texts},
    }
    for kind, found in names.items():
        for name in sorted(found & MAYBE_MISSING):
            yield f"the {kind} {name!r} may stand for a missing value (if so, fill it in or leave these images out)"


def _never_trained(owners: Owners) -> Iterator[str]:
    """A warning if a class has test images, but no client trains on it."""
    everyone = (owners.clients | owners.held_out).values()
    trained = {name for owner in everyone for name in _classes(owner, owner.parts.train)}
    tested = {name for owner in everyone for name in _classes(owner, owner.parts.test)}
    if names := sorted(tested - trained):
        hint = "add training images; remove test images without a label"
        yield f"tested but never trained on here: {join_quoted(names)} ({hint})"


def _classes(owner: Owner, part: Indices) -> list[str]:
    counts = owner.images.take(part).class_counts()
    return [name for name, count in zip(owner.images.classes, counts, strict=True) if count]


def _duplicates(owners: Owners) -> Iterator[str]:
    """A warning if there are copies of training images among the test images."""
    if pairs := list(find_overlap((owners.clients | owners.held_out).values())):
        tested, trained = pairs[0]
        yield (
            f"trained on and tested on: {counted(len(pairs), 'image')}, such as {path_text(tested)}, a copy of "
            f"{path_text(trained)}; the accuracy will look better than it is (remove the copies)"
        )


def _counts(owner: Owner, *, held_out: bool) -> str:
    parts, classes = owner.parts, int((owner.images.class_counts() > 0).sum())
    what = "with captions" if owner.images.objective == "captions" else f"of {counted(classes, 'class')}"
    kind = "held out" if held_out else f"{len(parts.train)} train, {len(parts.val)} val"
    return f"{counted(len(owner.images), 'image')} {what}: {kind}, {len(parts.test)} test"


def _domain(name: str, owner: Owner) -> str:
    """The domain of an owner as its folder is called, if the owner's name had to be spelled differently."""
    domains = owner.domains
    respelled = len(domains) == 1 and re.sub(r"[^a-zA-Z0-9_.-]", "", domains[0]) != domains[0]
    return f" ({domains[0]})" if respelled else ""


def _damaged(paths: Sequence[Path], status: Status) -> Iterator[DataError]:
    """An error for each image that cannot be decoded completely. Uses all cores."""

    def verify(path: Path) -> DataError | None:
        try:
            image_files.verify(path)
        except DataError as e:
            return DataError(e.message, hint=e.hint or UNREADABLE_HINT)
        return None

    with ThreadPoolExecutor(os.cpu_count()) as pool:
        for start in range(0, len(paths), BATCH):
            status.text = f"checking the images: {start:,} of {len(paths):,}"
            yield from filter(None, pool.map(verify, paths[start : start + BATCH]))


def _check_backbone(plan: Plan, classes: tuple[str, ...], environment: Settings, findings: Findings) -> None:
    """Try the backbone on the classes, if its weights are on this machine or this machine is to do the work."""
    backbone = plan.experiment.model.backbone
    missing = list(preflight.missing_files(plan.experiment))
    is_downloaded = (backbone.params.get("pretrained") or backbone.params.get("repo")) and not backbone.params.get(
        "weights"
    )
    if not environment.bus.startswith("local:") and (missing or is_downloaded):
        findings.add_fact("the workers check the backbone and the class names when a run begins")
        return
    findings.problems += missing
    if missing:
        return
    with findings.step("loading the backbone", LOADING_S):
        fingerprint = preflight.backbone_fingerprint(plan.experiment)
        findings.facts.append(f"backbone {backbone.name}: fingerprint {fingerprint[:12]}")
        if len(classes) >= FEWEST_CLASSES[plan.experiment.objective]:
            verdict = preflight.judge_classes(plan, classes, environment)
            findings.warnings += verdict.warnings
            findings.problems += filter(None, [verdict.refused])
