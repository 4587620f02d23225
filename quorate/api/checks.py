"""Finds everything that is wrong with an experiment, or with one site's data, in one go."""

import re
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import torch
from PIL import Image

from quorate.api import training_time
from quorate.api.findings import Findings
from quorate.api.owner_counts import owner_counts
from quorate.data.class_names import name_warnings
from quorate.data.encoding._statistics import image_features
from quorate.data.encoding.features import Features
from quorate.data.image_contents import with_contents
from quorate.data.image_copies import with_copies
from quorate.data.images import UNREADABLE_HINT, Images
from quorate.data.pictures import with_pictures
from quorate.data.public_images import about_public, public_warnings
from quorate.data.reading.group_rules import patients_apart
from quorate.data.reading.selection_column import CAN_TEST
from quorate.data.reading.unsure import foreign_paths
from quorate.data.splitting.group_split import units_of
from quorate.data.splitting.label_records import with_relabelled
from quorate.data.splitting.owners import Owner, Owners, read_images
from quorate.data.splitting.run_split import Splitter
from quorate.data.splitting.split_gaps import find_gaps, site_test
from quorate.discovery.check.data_warnings import data_findings, data_warnings
from quorate.discovery.check.image_shapes import describe_shapes
from quorate.discovery.check.leak_checks import leak_warnings
from quorate.infra.cores import usable_cores
from quorate.infra.settings import Settings
from quorate.infra.site_access import keyed_settings
from quorate.infra.sites._classes import announced_terms
from quorate.infra.terminal.formatting import counted, duration, listed, path_text
from quorate.infra.terminal.status_line import LOADING_S, Status
from quorate.models import _local_copies
from quorate.models._base import Backbone
from quorate.orchestrator.experiment import _earlier_classes, capacity, preflight, starting_model, vote_rules
from quorate.orchestrator.experiment.adjustments import Resolved
from quorate.orchestrator.experiment.earlier_privacy import privacy_warnings, total_note
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.experiment.renamed_classes import Holding, Renames
from quorate.orchestrator.experiment.start_differences import Differences, start_warnings
from quorate.orchestrator.experiment.straggler_policy import about_slow_sites
from quorate.orchestrator.experiment.unused_keys import owner_count_warnings
from quorate.orchestrator.monitoring.progress_display import backbone_name
from quorate.orchestrator.outcome import untested
from quorate.pixels import image_files
from quorate.protection.choice import protection_of
from quorate.protection.price import expected_price, private_data_warnings
from quorate.schemas.advice import Command, Flag, advise
from quorate.schemas.disclosure import disclosures
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.experiment import Experiment, SiteData
from quorate.schemas.objective import FEWEST_CLASSES, IN_WORDS
from quorate.schemas.policy import Policy
from quorate.schemas.scores.class_changes import EarlierClasses
from quorate.schemas.scores.untested import Gaps, SiteTest, Untested
from quorate.schemas.splits import EarlierRun
from quorate.workers.execution.site import shared_domains
from quorate.workers.governance import _announcement, _exposure, refusals
from quorate.workers.governance.rare_images import without_rare_images
from quorate.workers.governance.summary import class_warnings, policy_lines, policy_rules
from quorate.workers.privacy.look_alike_question import SiteUnits
from quorate.workers.privacy.weak_units import Promise, WeakUnits

BATCH = 256
"""Images that are handed to the threads at a time."""
USUAL_EPSILON = 3
_MOST_NAMED = 4
"""Classes that the summary names."""

NO_COPY = advise(
    "a run may download its backbone from the Hugging Face hub; without internet, see `{}`",
    Command("weights", Flag("help")),
)

REPLACED = ("untested", "untested owners")
"""The kinds of findings of `quorate init` that say what the `untested_` functions say, without the cause."""

_FEWEST_PRIVATE = 14
"""With fewer images or groups, chance draws none for the test in more than one of 20 cases: 0.8 ** 13 is 0.055."""


def check_experiment(plan: Plan, environment: Settings, findings: Findings) -> None:
    """Check the data and the backbone."""
    experiment = plan.experiment
    classes = starting_model.classes_of(experiment, ())
    paths: Sequence[Path] = ()
    owners: Owners | None = None
    if experiment.data is None:
        _note_what_sites_send(plan, findings)
    else:
        with findings.step("reading the data") as status:
            images, owners = preflight.read_data(experiment, environment)
            findings.warnings += data_warnings(images, owners.for_display(experiment.data), REPLACED)
            if earlier := starting_model.earlier_run(plan.experiment):
                owners, classes = after_earlier_run(plan, earlier, images, findings)
            else:
                classes = starting_model.classes_of(experiment, owners.classes)
            paths = images.paths
            shown = owners.for_display(experiment.data)
            findings.warnings += untested_in_experiment(experiment, shown)
            voters = vote_rules.of_owners(shown)
            findings.warnings += [*vote_rules.warnings(plan, voters), *owner_count_warnings(plan, len(voters))]
            _check_images(shown, findings, status, decoded=experiment.data.params.get("on_unreadable") == "skip")
            findings.summary += _notes_on_labels(images)
            findings.problems += preflight.data_problems(experiment, owners)
            findings.problems += foreign_paths(images.findings)
            for name in sorted(plan.method.named - {*owners.clients, *owners.held_out}):
                message = f"the method's parameters name the owner {name}, which nobody has"
                findings.problems.append(ConfigError(message, hint=f"the owners are {listed([*shown.clients])}"))
    check_public(plan, paths, environment, findings)
    findings.warnings += [*plan.warnings, *privacy_warnings(plan), *preflight.floor_warnings(plan)]
    findings.warnings += [*start_warnings(plan), *vote_rules.codec_warnings(plan)]
    findings.summary.append(f"Method {experiment.method.name} on {backbone_name(experiment)}{_protection(experiment)}.")
    _note_privacy(experiment, owners, environment.cache, findings)
    is_loaded = _check_backbone(plan, classes, environment, findings)
    with findings.step("looking at the shapes of the images"):
        _check_shapes(paths, plan.backbone if is_loaded else None, findings)
    if is_loaded and owners and not findings.problems:
        findings.warnings += preflight.judge_captions(owners, plan.backbone)
        _check_size(plan, owners, environment, findings)
    if not findings.problems:
        _check_time(plan, owners if is_loaded else None, paths, environment, findings)


def check_public(plan: Plan, of_owners: Sequence[Path], environment: Settings, findings: Findings) -> None:
    """Read the public images. With sites, their problems are only warnings, because the pool may be elsewhere."""
    public, known = plan.experiment.public, len(findings.problems)
    if not (public and plan.method.traits.needs_public):
        return
    with findings.step("reading the public images") as status:
        if paths := preflight.public_images(plan, environment):
            if public.params.get("on_unreadable") != "skip":
                findings.problems += map(about_public, _damaged(paths, status))
            findings.warnings += public_warnings(paths, of_owners)
            findings.facts.append(fact := f"{counted(len(paths), 'public image')}, used without labels")
            findings.summary.append(f"{fact}.")
    if plan.experiment.sites:
        findings.warnings += (f"on this machine, {problem}" for problem in findings.problems[known : known + 1])
        del findings.problems[known:]
        findings.add_fact(preflight.POOL_NEEDED, is_main=True)


def _note_privacy(experiment: Experiment, owners: Owners | None, cache: Path, findings: Findings) -> None:
    if (owners or experiment.sites) and (price := expected_price(experiment, owners)):
        findings.add_fact(price, is_main=True)
    if total := total_note(experiment):
        findings.add_fact(total, is_main=True)
    findings.warnings += private_data_warnings(experiment, owners) if owners else ()
    if owners and (promise := Promise.of(experiment)):
        with findings.step("searching for copies"):
            weak = WeakUnits(owners, promise, cache)
            findings.warnings[:0] = [*weak.warnings(), *weak.of_shared_groups()]
            findings.facts += weak.listing()


def _check_time(
    plan: Plan, owners: Owners | None, paths: Sequence[Path], environment: Settings, findings: Findings
) -> None:
    """Note how long encoding and tuning the tower take. owners: None if other machines do that work."""
    experiment, tunes = plan.experiment, plan.method.traits.probes and plan.versions > 1
    if owners and plan.backbone.is_slow:
        with findings.step("timing the backbone", LOADING_S):
            features, wider = Features(plan.backbone, environment.cache), experiment.model.inner_blocks
            for fact in encoding_time(image_features(features, with_statistics=wider), paths):
                findings.add_fact(fact, is_main=True)
    if tunes and not {"flip", "turn"} <= set(experiment.augment):
        findings.add_fact(training_time.NO_TURNS, is_main=True)
    if tunes and owners:
        with findings.step("timing a step of the training", LOADING_S):
            training_time.check_training_time(plan, owners, paths, findings)
    elif tunes:
        findings.add_fact(training_time.ELSEWHERE, is_main=True)


def add_notes(resolved: Resolved, findings: Findings) -> None:
    """Add the loader's notes, unless a problem stops it anyway."""
    if not findings.problems:
        for note in resolved.notes:
            findings.add_fact(note, is_main=True)


def _note_what_sites_send(plan: Plan, findings: Findings) -> None:
    experiment = plan.experiment
    sites = ", ".join(experiment.sites or ())
    findings.add_fact(
        advise("the data are at {}: each owner checks them there with `{}`", sites, Command("check", "site.yaml")),
        is_main=True,
    )
    if waiting := about_slow_sites(experiment, plan.method):
        findings.summary.append(waiting)
        findings.add_fact(waiting)
    for who, policy in _senders(experiment).items():
        for item in disclosures(experiment.model_dump(mode="json"), policy):
            findings.add_fact(f"leaves {who}: {item}")
    if sends := _exposure.of_updates(experiment, plan.method.unwrapped.sends):
        findings.add_fact(f"updates of {experiment.method.name}: {sends}")


def _senders(experiment: Experiment) -> dict[str, Policy | None]:
    """The sites in words, with the policy whose list holds for them. One that has not said its level may have any."""
    sites = experiment.sites or ()
    environment = keyed_settings()
    terms = announced_terms(environment, sites) if environment and experiment.privacy else {}
    at_noise = [own.policy.level == "noise" for own in terms.values()]
    is_known = len(terms) == len(sites)
    if not experiment.privacy or (is_known and not any(at_noise)):
        return {"each site": None}
    if is_known and all(at_noise):
        return {"each site": Policy()}
    return {"a site at the level noise": Policy(), "a site at a lower level": None}


def _check_size(plan: Plan, owners: Owners, environment: Settings, findings: Findings) -> None:
    """Note the memory, the disk space and the traffic of a simulation, and whether they fit."""
    with findings.step("estimating the size of the run"):
        fit = capacity.of_simulation(plan, owners, environment)
        findings.warnings += fit.warnings
        findings.problems += fit.problems
        if fit.line:
            findings.facts.append(fit.line)
            findings.summary.append(f"{fit.line[0].upper()}{fit.line[1:]}.")


def _protection(experiment: Experiment) -> str:
    parts = protection_of(experiment).phrases.parts
    return f", with {' and '.join(parts)}" if parts else ""


def check_site(site: SiteData, environment: Settings, findings: Findings) -> None:
    """Check what a site offers, without a backbone: each run chooses its own."""
    check_copies(environment.weights, findings)
    with findings.step("reading the data") as status:
        images, unit = _site_images(site, environment.cache, findings)
        findings.problems += foreign_paths(images.findings)
        owners = Splitter(site.data, 0, "site").first_owners(images)
        findings.warnings += data_warnings(images, owners, REPLACED)
        findings.urgent |= {str(own) for own in data_findings(images, owners) if own.kind == "groups as classes"}
        if site.policy.level == "masks":
            owners = _usable_with_masks(owners, site.policy, findings)
        findings.warnings += untested_at_site(site, images, owners)
        _check_images(owners, findings, status, decoded=site.data.params.get("on_unreadable") == "skip")
        findings.summary += _notes_on_labels(images)
        findings.warnings += name_warnings(owners.classes)
        _check_shapes(images.paths, None, findings)
        training_time.check_cores_of_site(images.paths, findings)
        findings.warnings[:0] = unconfirmed = list(class_warnings(site, owners.classes))
        findings.urgent.update(unconfirmed)
        findings.facts += _what_leaves(site, owners)
        findings.facts += (f"policy: {line}" for line in policy_lines(site, unit))
        exposure = list(_what_sums_show(site.policy, owners, unit))
        findings.facts += exposure
        _note_weak_units(site.policy, owners, environment.cache, findings)
        findings.summary += _site_summary(site, owners, exposure, unit)
        is_masked = bool(site.policy.needs_masks or site.key_holder)
        refused = refusals.of_counts(site.policy, (owners.clients | owners.held_out).values(), masked=is_masked)
        findings.warnings += (refusal.message for refusal in refused)


def _site_images(site: SiteData, cache: Path, findings: Findings) -> tuple[Images, str]:
    """Return the images with the groups that runs give them, and the unit of the site's budget if it has one."""
    if site.policy.level != "noise":
        return with_copies(read_images(site.data, cache), cache), ""
    with patients_apart():
        images = with_copies(read_images(site.data, cache), cache)
    units = SiteUnits.read(site, cache)
    findings.problems += filter(None, [units.question])
    if lacking := sorted(set(images.paths) - {*units.used.paths, *units.used.skipped}):
        count = counted(len(lacking), "image")
        warning = f"runs leave out {count} without a group, such as {path_text(lacking[0])} (name the group of each)"
        findings.warnings.append(warning)
        findings.urgent.add(warning)
    return SiteUnits(site, with_pictures(images, cache), cache).used, units.unit


def _usable_with_masks(owners: Owners, policy: Policy, findings: Findings) -> Owners:
    """Return the owners as a run would have them, and warn of what stays out. Raises ConfigError if that is all."""
    left, hidden = without_rare_images(owners, policy)
    rule = f"at the level masks, a class or a part of the split needs {policy.smallest_count} patients or images"
    if not left.clients or (owners.classes and not left.classes):
        raise ConfigError(f"no run can train at this site: {rule}", hint="add images")
    if count := owners.image_count - left.image_count:
        classes = f", with all of {listed(hidden)}" if hidden else ""
        warning = f"about {counted(count, 'image')} will stay out of each run{classes}: {rule}"
        findings.warnings.append(warning)
        findings.urgent.add(warning)
    return left


def _what_sums_show(policy: Policy, owners: Owners, unit: str) -> Iterator[str]:
    if owners.objective == "captions":
        return _exposure.of_captions(policy)
    return _exposure.of_policy(policy, [len(owner.parts.train) for owner in owners.clients.values()], unit)


def _note_weak_units(policy: Policy, owners: Owners, cache: Path, findings: Findings) -> None:
    """A site without a budget may never have a private run, so it gets no warning."""
    if promise := Promise.of_policy(policy):
        weak = WeakUnits(owners, promise, cache)
        findings.warnings[:0] = urgent = list(weak.warnings(at_site=True))
        findings.urgent.update(urgent)
    else:
        weak = WeakUnits(owners, Promise(USUAL_EPSILON, policy.delta, "image"), cache)
        findings.facts += (f"in a private run, {warning}" for warning in weak.of_copies())
    findings.facts += weak.listing()


def _site_summary(site: SiteData, owners: Owners, exposure: Sequence[str], unit: str) -> Iterator[str]:
    yield f"Policy: {policy_rules(site, unit)}."
    leaving = _exposure.may_leave_in_brief(site, has_captions=not owners.classes)
    endpoints = listed([*map(str, site.endpoints)])
    images = f"The images themselves can go to {endpoints}" if endpoints else "Images do not"
    when = "before any run" if _announcement.is_announcing(site.policy) else "in a run"
    names = f" Class names leave {when}." if owners.classes else ""
    yield f"What can leave this site: {leaving}. {images}.{names}"
    risks = [*exposure[:2]]
    if _exposure.MASKS_DO_NOT_HELP in exposure:
        privacy = f"privacy per image or patient limits it (`policy: {{epsilon: {USUAL_EPSILON}}}`)"
        risks.append(f"masks do not prevent that; {privacy if owners.classes else _exposure.CLEAN_CAPTIONS}")
        if owners.classes and site.policy.allows_folds:
            risks.append("small runs train on the validation and test images too")
    yield " ".join(f"{sentence[0].upper()}{sentence[1:]}." for sentence in risks)


def _what_leaves(site: SiteData, owners: Owners) -> Iterator[str]:
    domains = sorted({domain for names in shared_domains(owners, site).values() for domain in names})
    named = f"the domains {', '.join(domains)}" if domains else "no domain"
    yield f"names that runs learn: the {'classes and ' if owners.classes else ''}owners above, and {named}"
    if _announcement.is_announcing(site.policy):
        what = "its classes, and whether an image can have several" if owners.classes else "that it has captions"
        yield f"before any run, this site tells the coordinator {what}"
    yield "what leaves this site in a run:"
    yield from (f"- {item}" for item in _exposure.may_leave(site, has_captions=not owners.classes))
    yield from (f"- the images themselves, to {url} (if the experiment names it)" for url in site.endpoints)


def _check_images(owners: Owners, findings: Findings, status: Status, *, decoded: bool) -> None:
    """Note what each owner has, and which images are damaged. decoded: reading the data has shown that already."""
    classes = (repr(name) if "," in name else name for name in owners.classes)
    if owners.objective != "single_label":
        findings.facts.append(f"{IN_WORDS[owners.objective]}, for runs with `objective: {owners.objective}`")
    if owners.classes:
        findings.facts.append(f"{counted(len(owners.classes), 'class')}: {', '.join(classes)}")
    findings.facts += owners.notes
    if owners.ignored:
        findings.facts.append(f"ignored (side files, and what operating systems add): {owners.ignored:,}")
    findings.skipped += map(path_text, owners.skipped)
    findings.summary += _data_summary(owners)
    everyone = owners.clients | owners.held_out
    for name, owner in everyone.items():
        findings.facts.append(f"{name}{_domain(owner)}: {owner_counts(owner, held_out=name in owners.held_out)}")
    damaged = [] if decoded else list(_damaged([p for o in everyone.values() for p in o.images.paths], status))
    findings.problems += damaged
    if not damaged:
        status.text = "looking for test images that are also training images"
        findings.warnings += leak_warnings(owners)


def _data_summary(owners: Owners) -> Iterator[str]:
    images = counted(sum(len(owner.images) for owner in (owners.clients | owners.held_out).values()), "image")
    several = ", several per image" if owners.objective == "multi_label" else ""
    classes = f"of {counted(len(owners.classes), 'class')}{several}: {listed(owners.classes, _MOST_NAMED)}"
    yield f"{images} {classes if owners.classes else 'with captions'}."
    headings = {counted(len(owners.clients), "owner"): owners.clients, "Held out of the training": owners.held_out}
    for heading, some in headings.items():
        if some and len(owners.clients) + len(owners.held_out) > 1:
            sizes = [f"{name} ({counted(len(owner.images), 'image')})" for name, owner in some.items()]
            yield f"{heading}: {listed(sizes, _MOST_NAMED - 1)}."


def _notes_on_labels(images: Images) -> list[str]:
    kinds = ("unknown labels", "unknown by label", CAN_TEST)
    return [f"{text[0].upper()}{text[1:]}." for text in (str(own) for own in images.findings if own.kind in kinds)]


def _domain(owner: Owner) -> str:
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

    with ThreadPoolExecutor(usable_cores()) as pool:
        for start in range(0, len(paths), BATCH):
            status.text = f"checking the images: {start:,} of {len(paths):,}"
            yield from filter(None, pool.map(verify, paths[start : start + BATCH]))


def _check_backbone(plan: Plan, classes: tuple[str, ...], environment: Settings, findings: Findings) -> bool:
    """Try the backbone on the classes, if its weights are on this machine or this machine is to do the work.

    Returns whether it could be loaded.
    """
    backbone = plan.experiment.model.backbone
    missing = list(preflight.missing_files(plan.experiment))
    is_downloaded = (backbone.params.get("pretrained") or backbone.params.get("repo")) and not backbone.params.get(
        "weights"
    )
    if not environment.bus.startswith("local:") and (missing or is_downloaded):
        findings.add_fact("the workers check the backbone and the class names when a run begins")
        return False
    findings.problems += missing
    if missing:
        return False
    with findings.step("loading the backbone", LOADING_S):
        features = preflight.checked_features(plan.backbone, environment)
        findings.facts.append(f"backbone {backbone.name}: fingerprint {features.backbone.fingerprint[:12]}")
        if len(classes) >= FEWEST_CLASSES[plan.experiment.objective]:
            verdict = preflight.judge_classes(plan, classes, features)
            findings.warnings += verdict.warnings
            findings.problems += filter(None, [verdict.refused])
        return True
    return False


def _check_shapes(paths: Sequence[Path], backbone: Backbone | None, findings: Findings) -> None:
    """Note how much of the images the backbone sees."""
    notes = describe_shapes(paths, backbone)
    findings.facts += notes.facts
    findings.warnings += notes.warnings


def check_copies(root: Path, findings: Findings) -> None:
    """Compare each copy with its hashes, and note which backbones need no download."""
    folders = list(_local_copies.folders_in(root))
    if not folders:
        findings.add_fact(NO_COPY)
    for folder in folders:
        with findings.step("checking the copy of the weights"):
            copy = _local_copies.Copy.read(folder)
            copy.check(contents=True)
            findings.facts.append(f"{copy.name} needs no download: its copy in {root} is complete")


def after_earlier_run(
    plan: Plan, earlier: EarlierRun, images: Images, findings: Findings
) -> tuple[Owners, tuple[str, ...]]:
    """With `start_from`: return the owners with the split that they will have, and the classes of the run."""
    experiment, images = plan.experiment, with_contents(images)
    assert experiment.data is not None, "it is a simulation"
    splitter = Splitter.of(experiment, experiment.data)
    before = earlier.split or splitter.guess_of(earlier, images)
    record, changes = splitter.decide(images, [before])
    findings.warnings += starting_model.split_warnings(changes)
    adapter = starting_model.read(str(experiment.start_from))
    owners, known = splitter.owners(images, record), adapter.facts.classes
    changes = changes and with_relabelled(changes, images, before, known)
    renames = Renames(experiment, known, [Holding(owners.classes, changes)])
    classes = starting_model.classes_of(experiment, owners.classes, renames.clear)
    class_changes = EarlierClasses.among(classes, known, renames.clear).changes(classes)
    for sentence in class_changes.sentences():
        findings.add_fact(sentence, is_main=True)
    findings.warnings += Differences(adapter, experiment, plan.method).renamed_texts(class_changes)
    findings.warnings += _earlier_classes.warnings(earlier.run, renames, plan.method)
    return owners, classes


def encoding_time(features: Features, paths: Sequence[Path]) -> Iterator[str]:
    """A sentence on how long this machine needs for the images that are not cached. Times a batch for each thread.

    Nothing if a file cannot be read, which the check of the images reports.
    """
    backbone = features.backbone
    if not paths:
        return
    try:
        missing = len(features.missing(paths))
    except DataError:
        return
    if not missing:
        yield "the features of all images are cached"
        return
    blank = backbone.preprocess(Image.new("RGB", (256, 256)))[None]
    backbone.encode_images(blank)  # loads the weights
    began, count = time.monotonic(), backbone.image_batch * torch.get_num_threads()
    backbone.encode_images(blank.expand(count, *blank.shape[1:]))
    seconds = missing * (time.monotonic() - began) / count
    yield f"the first run encodes {counted(missing, 'image')}: about {duration(seconds)} on this machine"


def untested_in_experiment(experiment: Experiment, owners: Owners) -> Iterator[str]:
    """Warn of owners and classes that a simulation will be unable to test. owners: with the split of its run."""
    if gaps := site_test(owners, experiment).gaps:
        found = _untested(gaps, owners.classes)
        yield from untested.of_owners(found, has_captions=owners.objective == "captions")
        if not owners.clients.keys() <= gaps.owners.keys():
            yield from untested.of_classes(found, _noun(owners))


def untested_at_site(site: SiteData, images: Images, owners: Owners) -> Iterator[str]:
    """Warn of the same at a site, which does not know its runs. owners: with the split 60/20/20."""
    has_folds = site.policy.allows_folds and not site.policy.epsilon
    when = "without cross-validation, there is " if has_folds else ""
    gaps = find_gaps(owners)
    others = {name: cause for name, cause in gaps.owners.items() if name not in gaps.chosen}
    yield from untested.of_owners(Untested(chosen=gaps.chosen))
    yield from (when + text for text in untested.of_owners(Untested(owners=others), for_site=True))
    if site.policy.epsilon and not owners.has_given_split:
        tested = (owner for name, owner in owners.clients.items() if name not in gaps.owners)
        if small := [owner.name for owner in tested if len(set(units_of(owner.images))) < _FEWEST_PRIVATE]:
            yield (
                f"with privacy, chance decides the part of each image or group, and may leave no test image at "
                f"{listed(small)} (add images of other patients or groups)"
            )
    if has_folds:
        splitter = Splitter(site.data, 0, "site", uses_all_labels=True)
        gaps = find_gaps(splitter.owners(images, splitter.decide(images)[0]))
    if not owners.clients.keys() <= gaps.owners.keys():
        for text in untested.of_classes(_untested(gaps, owners.classes), _noun(owners)):
            yield f"unless other sites make up for it, {text}"


def _untested(gaps: Gaps, classes: Sequence[str]) -> Untested:
    """Without the classes that lack training images, of which `data_warnings` speaks."""
    found = Untested.of([SiteTest(classes=tuple(classes), gaps=gaps)], classes, gaps.owners)
    return found.model_copy(update={"without_training": ()})


def _noun(owners: Owners) -> str:
    return "label" if owners.objective == "multi_label" else "class"
