"""The images of one run on this machine: listed and split when the run begins, and read back by later tasks."""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import structlog

from quorate.data.image_contents import ImageTracker, with_contents
from quorate.data.image_list_cache import FileId, ImageListCache
from quorate.data.images import Images
from quorate.data.pictures import with_pictures
from quorate.data.reading.group_rules import patients_apart
from quorate.data.reading.unsure import foreign_paths
from quorate.data.splitting.central_images import with_central_keys
from quorate.data.splitting.copy_records import with_copy_sets, with_recorded_copies
from quorate.data.splitting.label_records import with_labels, with_relabelled
from quorate.data.splitting.owners import Owners, read_images
from quorate.data.splitting.run_split import SiteRecords, Splitter, ignoring_copies
from quorate.data.splitting.scoring_split import ScoringSplitter
from quorate.data.splitting.shared_tests import shared_tests
from quorate.data.splitting.split_records import require_known
from quorate.data.splitting.train_test_overlap import find_overlap, find_shared_groups
from quorate.infra.disk.files import store_errors
from quorate.learning.privacy.units import check_units
from quorate.schemas.advice import Command, advise
from quorate.schemas.base import canonical, digest
from quorate.schemas.errors import ConfigError, Refused
from quorate.schemas.experiment import Setting
from quorate.schemas.migrations.readings import as_read
from quorate.schemas.policy import Policy
from quorate.schemas.splits import EarlierRun, SplitChanges, SplitRecord
from quorate.workers.execution.site import Site, site_secret
from quorate.workers.governance import refusals
from quorate.workers.governance.approvals import as_agreed
from quorate.workers.governance.kept_results import KeptResults
from quorate.workers.governance.rare_images import without_rare_images
from quorate.workers.privacy import choice
from quorate.workers.privacy.answers import NEW_NAME, has_answered
from quorate.workers.privacy.group_table import with_fixed_groups
from quorate.workers.privacy.usable_images import Usable, images_of_one_owner
from quorate.workers.privacy.weak_units import Promise, WeakUnits

log = structlog.get_logger()


class RunData:
    """The data of a run in the pool, or at a site, which has its own whatever the experiment names.

    Everything raises ConfigError, DataError and PluginError.
    """

    def __init__(self, setting: Setting, run: str, cache: Path, site: Site | None) -> None:
        data = site.data.data if site else setting.experiment.data
        if data is None:
            raise ConfigError("the experiment is for sites, but this worker belongs to none")
        self._setting, self._run, self._cache = setting, run, cache
        privacy, self._site = setting.experiment.unit_privacy, site.data if site else None
        if site and privacy and setting.experiment.evaluate.all_images:
            hint = advise("send its owner an export, to run `{}` there", Command("evaluate"))
            raise Refused("privacy per image or group does not cover scores on all images", hint=hint)
        if site and privacy:
            choice.require_same(site.data.private, run, setting)
        secret = int.from_bytes(site_secret(site.data.private)) if site and privacy else 0
        splitter = ScoringSplitter if setting.experiment.evaluate.all_images else Splitter
        agreed = as_agreed(setting.experiment, site.data) if site else setting.experiment
        self._splitter = replace(splitter.of(agreed, data, site.name if site else None), secret=secret)
        self._usable = Usable.of(site.data, setting) if site and privacy else None
        if self._usable:
            as_one = data.model_copy(update={"partition": None})
            self._splitter = replace(self._splitter, data=as_one, usable=self._usable)
        self._records = SiteRecords(site.data.private) if site else None
        self._lists = ImageListCache(cache / "listings")
        self.key = self._key(f"{run} per {privacy.unit}" if privacy else run, setting.experiment.seed)

    @property
    def owners_key(self) -> str:
        """The same for all tasks that have the same owners. Until a run has agreed, its folds are only a draft."""
        is_draft = self._splitter.cross_validates and not self._setting.fingerprint
        chosen = self._usable and (self._usable, choice.choice_of(self._setting)["start"])
        return f"{self.key} {self._splitter.uses_all_labels} {is_draft} {chosen}"

    def list_id(self) -> FileId:
        """Changes when a run of this name begins anew."""
        return self._lists.file_id(self.key)

    def begin(self) -> tuple[SplitRecord | None, SplitChanges | None]:
        """List and split the images. Returns the record unless a site keeps it, and what to say about the split."""
        start = self._setting.earlier
        earlier = [self._record_of(start)] if start else []
        fixed = self._fixed_record()
        images = self._splitter.with_copies(self._listed(refresh=not fixed), self._cache, *earlier)
        record, changes = self._splitter.decide(images, earlier)
        namesake = self._records.read(self._run, draft=self._splitter.cross_validates) if self._records else None
        if self._site and not namesake and (errors := foreign_paths(images.findings)):
            raise errors[0]
        if namesake and _sides(namesake) != _sides(record):
            record = self._beside(namesake.without_labels(), images, earlier)
        if not self._setting.experiment.evaluate.all_images:
            record = with_labels(record, images, earlier[0] if earlier else None)
            if self._splitter.data.test:
                record = with_central_keys(record, self._splitter.owners(images, record), images, self._cache)
            if start and changes:
                changes = with_relabelled(changes, images, earlier[0], self._classes_of(start))
        if not self._splitter.independent:  # with privacy, no image may change how another one counts
            record = with_copy_sets(record, images)
        if fixed:
            record = fixed
            log.info("this run has begun here before, so it keeps the images that it had", run=self._run)
        elif self._records:
            is_needed = bool(earlier or namesake or record.folds or record.seen or self._usable)
            self._keep(self._records, record, is_needed=is_needed)
        has_units = not images.is_pinned and (
            images.groups or len(set(images.near_copies or images.copies)) < len(images)
        )
        may_leave_out = has_units or record.central_test is not None
        found = _with_leaks(changes, self._splitter.owners(images, record)) if may_leave_out else changes
        if self._records is None:
            return record, found
        return None, self._told_at_site(images, record, changes, found)

    def _told_at_site(
        self, images: Images, record: SplitRecord, changes: SplitChanges | None, found: SplitChanges | None
    ) -> SplitChanges | None:
        """Log what only the site's owner may know, and return the rest. found: the changes with the leaks."""
        for warning in images.warnings:  # they name files and patients, so they stay at the site
            log.warning("the data may be misread", reason=warning)
        if promise := Promise.of(self._setting.experiment):
            for warning in WeakUnits(self._splitter.owners(images, record), promise, self._cache).warnings(
                at_site=True
            ):
                log.warning("some images have less privacy", run=self._run, reason=warning)
        if found and found.shared:
            log.warning("owners share test images, and each counts once", images=found.shared)
        if found and (found.copied or found.grouped):
            counts = found.model_dump(include={"copied", "grouped"})
            log.warning(
                advise("test images have copies or groups in training; `{}` says more", Command("check", "FILE")),
                **counts,
            )
        if not (found and found.not_tested):
            return changes
        log.info("the test leaves out images that the model has seen", run=self._run, images=found.not_tested)
        return found.model_copy(update={"copied": 0, "grouped": 0, "shared": 0})  # these stay here

    def owners(self) -> tuple[Owners, ImageTracker]:
        """The owners as they were when the run began, and what finds their images now."""
        has_folds = self._splitter.cross_validates
        if self._usable and self._records and not self._records.read(self._run):
            self.begin()  # no update may leave before the sides are on record
        if self._records and has_folds and self._setting.fingerprint:
            with store_errors("the record of the split"):
                self._records.confirm(self._run)
        record = self._records.read(self._run, draft=has_folds) if self._records else self._setting.split
        if self._records and record is None and (self._setting.earlier or has_folds):
            hint = "give all workers of the site the same folder `private`"
            raise ConfigError(f"this worker lacks the record of the split of run {self._run}", hint=hint)
        images = self._listed(refresh=False)
        if self._site and record and not self._setting.experiment.evaluate.all_images:  # that scores new images
            require_known(images, record, self._splitter.data)
        owners = replace(self._splitter.owners(images, record), warnings=images.warnings)
        owners.check_objective(self._setting.experiment.objective)
        self._check_privacy(owners, images)
        if self._site and self._site.policy.level == "masks":
            owners = self._without_rare_images(owners, self._site.policy)
        keeps_damaged = not (self._site and self._site.policy.level == "noise")
        return with_recorded_copies(owners, record), ImageTracker(images, self._read, keeps_damaged=keeps_damaged)

    def _fixed_record(self) -> SplitRecord | None:
        """The record of a private run from a site's first update on. A unit on two sides would pay twice."""
        if not (self._usable and self._records and has_answered(self._records.private, self._run)):
            return None
        if (record := self._records.read(self._run)) is None:
            raise Refused(f"this site has lost its record of the split of run {self._run}", hint=NEW_NAME)
        return record

    def _without_rare_images(self, owners: Owners, policy: Policy) -> Owners:
        """Tells the site's owner what stays out when a run begins. Raises Refused if that leaves no class."""
        left, hidden = without_rare_images(owners, policy)
        count = owners.image_count - left.image_count
        if count and not self._setting.fingerprint:
            reason = f"their class or part has fewer than {policy.smallest_count} patients or images"
            told = {"images": count, "classes": list(hidden), "reason": reason}
            log.warning("some images stay out of the run", run=self._run, **told)
        if not left.clients or (owners.classes and not left.classes):
            raise Refused(f"this site has no class with {policy.smallest_count} or more patients or images to train on")
        return left

    def _check_privacy(self, owners: Owners, images: Images) -> None:
        site = self._site
        privacy = self._setting.experiment.unit_privacy
        if not (site and privacy and self._usable):
            check_units(self._setting.experiment, owners)
            return
        refusals.raise_first(refusals.of_unit(site.policy, privacy, has_patients=any(images.groups)))
        self._usable.note(images)

    def list_again(self, check: Callable[[Images, Owners], None]) -> None:
        """List the pool's images at their new place. check: raises an error for other owners, and nothing is kept."""
        images, record = self._hashed(self._read()), self._setting.split
        if record:
            require_known(images, record, self._splitter.data)
        check(images, self._splitter.owners(images, record))
        self._lists.get(self.key, lambda: images, refresh=True)  # another run of this name may have been here

    def _beside(self, namesake: SplitRecord, images: Images, earlier: list[SplitRecord]) -> SplitRecord:
        """The record at a site that has one of this name. A site knows runs only by name, so it holds for both."""
        pinned, _ = self._splitter.decide(replace(images, copies=(), is_pinned=True), earlier)
        is_resumed = _sides(namesake) == _sides(pinned)  # the run began before copies and groups were kept together
        return namesake if is_resumed else self._splitter.decide(images, earlier, namesake)[0]

    def _keep(self, records: SiteRecords, record: SplitRecord, *, is_needed: bool) -> None:
        """Write the record at a site. is_needed: the run cannot go on without it."""
        try:
            records.write(self._run, record)
        except OSError as e:
            if is_needed:
                hint = "let the worker write to the folder `private` of site.yaml"
                raise ConfigError(f"cannot record the split: {e.strerror}", hint=hint) from None
            log.warning("cannot record the split, so later runs cannot keep it", error=str(e))

    def _record_of(self, earlier: EarlierRun) -> SplitRecord:
        if record := self._records.read(earlier.run) if self._records else earlier.split:
            lacks_fold_models = self._splitter.cross_validates and not earlier.has_folds
            return record.model_copy(update={"folds": ()}) if lacks_fold_models else record  # so they test nothing
        if self._splitter.site in earlier.new_sites:
            return SplitRecord(keys={})
        images = self._lists.load(self._key(earlier.run, earlier.seed)) or self._read()
        return self._splitter.guess_of(earlier, images)

    def _classes_of(self, earlier: EarlierRun) -> tuple[str, ...]:
        """Those of the earlier model, as far as they are known here. A site finds them in its copy of that run."""
        if self._site is None:
            return earlier.classes
        kept = KeptResults(self._site.private)
        with suppress(ConfigError):
            for version in kept.versions(earlier.run)[-1:]:
                for evaluation in kept.read(earlier.run, version).values():
                    return evaluation.setting.classes or ()
        return ()

    def _listed(self, *, refresh: bool) -> Images:
        images = self._lists.get(self.key, lambda: self._hashed(self._read()), refresh=refresh)
        return self._hashed(images)  # a stored list may lack them

    def _hashed(self, images: Images) -> Images:
        return with_pictures(images, self._cache) if self._splitter.independent else with_contents(images)

    def _read(self) -> Images:
        # Any plugin may be named here: in the pool the experiment names it, at a site the site itself.
        experiment = self._setting.experiment
        with patients_apart(self._splitter.independent):
            if self._site and self._usable:
                data = as_read(self._site.data, experiment)
                images = images_of_one_owner(self._site.model_copy(update={"data": data}), self._cache)
                images = with_fixed_groups(images, self._site)
            else:
                images = read_images(as_read(self._splitter.data, experiment), self._cache)
        return ignoring_copies(images) if "split" in experiment.legacy else images

    def _key(self, run: str, seed: int) -> str:
        return digest(canonical([run, self._splitter.site, seed, self._splitter.data.model_dump(mode="json")]))


def _sides(record: SplitRecord) -> SplitRecord:
    return record.model_copy(update={"labels": {}, "seen": {}, "copies": ()})


def _with_leaks(changes: SplitChanges | None, owners: Owners) -> SplitChanges | None:
    """The changes with what copies and groups mean for the test; still None in a first run that has nothing to say."""
    everyone = (owners.clients | owners.held_out).values()
    counts = {"copied": len(list(find_overlap(everyone))), "grouped": len(list(find_shared_groups(everyone)))}
    counts["shared"] = len(shared_tests(owners))
    if changes:
        return changes.model_copy(update=counts)
    counts["not_tested"] = owners.not_tested + sum(own.not_tested for own in owners.held_out.values())
    return SplitChanges.model_validate({"new": 0, "is_complete": True, **counts}) if any(counts.values()) else None
