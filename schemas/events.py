"""The facts of the journal's events. `AskedEvent` has those of the event `asked`, and so on.

Facts have defaults, because a stored journal may lack some. Unknown facts and events are passed over.
"""

import operator
import re
from collections.abc import Iterable, Iterator
from typing import Any, Literal, Self

from pydantic import Field, ValidationError

from quorate.schemas.base import Facts, Frozen
from quorate.schemas.errors import ConfigError
from quorate.schemas.messages import ALL
from quorate.schemas.method_profile import profile_of
from quorate.schemas.migrations import behaviours
from quorate.schemas.names import first_names
from quorate.schemas.policy import Level
from quorate.schemas.presets import has_narrow_preset
from quorate.schemas.privacy import Guarantee, PrivacySpent
from quorate.schemas.run_records import Event
from quorate.schemas.scores.class_changes import ClassChanges
from quorate.schemas.scores.headline import Headline
from quorate.schemas.scores.untested import SiteTest
from quorate.schemas.waiting import WaitingEvent

MOST_NAMED = 8

STARTS_ANEW = "the training starts anew with all sites that are ready"
"""The words for `ClosedEvent.starts_anew`."""

COARSE_NUMBERS = "the last bits of its masked sums can show the coordinator each owner's mean feature"
"""What holds for a run whose owners round wide numbers to float32."""


class Problem(Facts):
    """Something went wrong. task, site: which one, if the event is about one.

    cause: a code of `schemas.causes`; empty if the kind of the event is its only code. reason: for people.
    """

    cause: str = ""
    reason: str = ""
    detail: str = ""
    task: str = ""
    site: str = ""


class Owners(Facts):
    """Who takes part. clients: their numbers of images, if they tell. adapters: by client, unless all train the same.

    tests: by site. The pool, and a site in its own copy, have the empty name. levels: of the sites' protection.
    """

    tests: dict[str, SiteTest] = {}
    levels: dict[str, Level] = {}
    clients: dict[str, dict[str, int]] = {}
    held_out: tuple[str, ...] = ()
    domains: dict[str, tuple[str, ...]] = {}
    adapters: dict[str, str] = {}


class Update(Facts):
    """A step in the life of an update. bytes: of the model that was sent, or of the update that has arrived."""

    task: str = ""
    base: int = 0
    group: str = ALL
    bytes: int = 0


class Ancestor(Frozen, extra="ignore"):
    """A run whose result a later run took over.

    version: the one that was taken over; null at a site, which is not told.
    owners: the clients that trained in it. Null if that is not on record; its own ancestors are then unknown too.
    at_sites: it is known to have been no simulation. privacy: of its joint model, if that is known to have any.
    """

    run: str
    version: int | None = None
    owners: tuple[str, ...] | None = None
    at_sites: bool = Field(default=False, exclude_if=operator.not_)
    privacy: Guarantee | None = Field(default=None, exclude_if=operator.not_)

    def has_owner(self, name: str) -> bool:
        """Whether this client, or a client of this site, trained in the run."""
        return any(owner == name or owner.startswith(f"{name}.") for owner in self.owners or ())


class StartedEvent(Facts):
    """The run began. virtual: its clock is simulated. site: the one that has kept this copy of a result.

    earlier: in a site's copy, the run that this one started from. earlier_privacy: that of its model.
    personal_models, untrained_shared: what the method is like. A site's copy and some stored runs do not say it.
    split_numbers: in a site's copy, as in `ClosedEvent` for any sum.
    plugin_code: a digest of the code of each plugin from outside Quorate. A stored run may lack it.
    """

    experiment: dict[str, Any] = {}
    seed: int = 0
    code_version: str = ""
    plugin_code: dict[str, str] = {}
    virtual: bool = True
    site: str = ""
    earlier: str = ""
    earlier_privacy: Guarantee | None = None
    personal_models: bool = False
    untrained_shared: bool = False
    split_numbers: bool = False

    def with_split_numbers(self, is_split: bool) -> Self:
        """These facts, with what a later event or the report says of the sums."""
        return self.model_copy(update={"split_numbers": True}) if is_split else self

    def with_edits(self, plugin_code: dict[str, str]) -> Self:
        """These facts, with each new digest behind those that its plugin has had."""
        edited = {name: f"{self.plugin_code.get(name, '')}+{code}" for name, code in plugin_code.items()}
        return self.model_copy(update={"plugin_code": self.plugin_code | edited})

    @property
    def has_split_numbers(self) -> bool:
        """Whether masked numbers were summed in parts."""
        return self.split_numbers or (behaviours.always_splits_numbers(self.code_version) and self._has_wide_numbers)

    @property
    def has_coarse_numbers(self) -> bool:
        """Whether the run's masked numbers of 64 bits end in telling zeros."""
        return behaviours.rounds_wide_numbers(self.code_version) and self._has_wide_numbers

    @property
    def _has_wide_numbers(self) -> bool:
        method, model, rounds = (self.experiment.get(key) or {} for key in ("method", "model", "rounds"))
        has_gate = has_narrow_preset(method.get("params", {})) and not behaviours.repeats_constants(self.code_version)
        is_wide = profile_of(str(method.get("name"))).always_has_constants or has_gate or model.get("standardise")
        is_masked = self.experiment.get("secure_aggregation") and not self.experiment.get("privacy")
        return bool(is_wide and is_masked and rounds.get("versions"))

    @property
    def is_private_copy(self) -> bool:
        """Whether this is a site's copy of a run with noise. The site's own figures in it are exact."""
        return bool(self.site and self.experiment.get("privacy"))


class DescribedEvent(Owners):
    """The owners of version 0. skipped: unreadable files by site. unknown: names in `simulate`. missing: sites.

    images, test_images: in a simulation, digests of all images and of those that are tested on.
    held_out_images: one of those that no owner has, such as the central test set.
    site_classes: the classes of each site. same_members: every masked sum must have the owners of the first one.
    """

    site_classes: dict[str, tuple[str, ...]] = {}
    classes: tuple[str, ...] | None = None
    fingerprint: str = ""
    skipped: dict[str, int] = {}
    unknown: dict[str, tuple[str, ...]] = {}
    missing: tuple[str, ...] = ()
    images: str = ""
    test_images: str = ""
    held_out_images: str = ""
    same_members: bool = False


class JoinedEvent(Owners):
    """A site joined after version 0."""

    site: str = ""


class DeferredEvent(Facts):
    """The rounds begin without these sites, which are still encoding or have not answered.

    restarts: the training will start anew for them. uses_half: until then, each owner trains on half of its images.
    """

    sites: tuple[str, ...] = ()
    restarts: bool = False
    uses_half: bool = False

    @property
    def line(self) -> str:
        """The same in words."""
        are, them = ("it is", "it") if len(self.sites) == 1 else ("they are", "them")
        half = ", on half of the images" if self.uses_half else ""
        then = "the training starts anew" if self.restarts else f"the run takes {them} in"
        return f"the training begins without {first_names(self.sites, MOST_NAMED)}{half}; when {are} ready, {then}"


class ContinuedEvent(Facts):
    """Version 0 is the result of this earlier run. ancestors: that run and those that it descends from."""

    run: str = ""
    version: int = 0
    sha256: str = ""
    ancestors: tuple[Ancestor, ...] = ()
    class_changes: ClassChanges = ClassChanges()


class ExtendedEvent(Facts):
    """A run goes on with more versions or sites. rounds: other keys of `rounds` that have grown."""

    versions: int = 0
    rounds: dict[str, Any] = {}


class LoadedEvent(Facts):
    """A loop loaded a commit. open: the task of each client in flight. accepted: (client, task, base) of updates.

    first_version: from which the training has started anew.
    """

    first_version: int = 0
    open: dict[str, str] = {}
    accepted: tuple[tuple[str, str, int], ...] = ()


class AskedEvent(Update):
    """A client was asked to train."""


class AcceptedEvent(Update):
    """An update was admitted.

    steps: the owner's local steps, with `rounds.short_tasks`; else 0. share: how much of a whole task that was.
    """

    weight: float = 0.0
    lag: int = 0
    metrics: dict[str, float] = {}
    steps: int = 0
    share: float = 1.0


class LateEvent(AcceptedEvent):
    """An update was admitted after its round had closed."""


class RejectedEvent(Update, Problem):
    """An update arrived, but does not count."""


class LostEvent(Update, Problem):
    """An update was given up. It may still come late."""


class AnsweredEvent(Facts):
    """A worker answered a task. encodes: images that passed through the backbone."""

    task: str = ""
    kind: str = ""
    attempt: int = 1
    worker: str = ""
    device: str | None = None
    seconds: float = 0.0
    encodes: int = 0


class QueriedEvent(Facts):
    """A task sent so many images to a black box."""

    task: str = ""
    queries: int = 0


class ClosedEvent(Facts):
    """A round closed. updates, replaced: (client, base). lags: numbers of updates. changed: groups with a new model.

    change: how far the model has moved, in a run with `rounds.tolerance`.
    stand_ins: the clients that count with their latest model again, in a run with `rounds.keep_latest`.
    stamps: the total of the stamps in a running sum. restarts: that sum drops all shares after this version.
    constants: this masked sum holds the owners' constants. key_holder_bytes: what the key holder sent to unmask it.
    split_numbers: its numbers were summed in parts, which show more than the total. Only stored runs have them.
    starts_anew: this version counts no update, and has the model of version 0. `rounds.versions` counts from it.
    """

    group: str = ALL
    counted: int = 0
    late: int = 0
    updates: tuple[tuple[str, int], ...] = ()
    replaced: tuple[tuple[str, int], ...] = ()
    stand_ins: tuple[str, ...] = ()
    stamps: int | None = None
    restarts: bool = False
    constants: bool = False
    key_holder_bytes: int = 0
    split_numbers: bool = False
    starts_anew: bool = False
    without: tuple[str, ...] = ()
    weights: dict[str, float] = {}
    lags: dict[int, int] = {}
    changed: tuple[str, ...] = ()
    change: float | None = None
    seconds: float = 0.0
    quorum_s: float | None = None
    grace_s: float | None = None
    privacy: PrivacySpent | None = None


class RefinedEvent(Problem):
    """A merge task ended. model: whether its model is used."""

    group: str = ALL
    model: bool = False


class CommittedEvent(Facts):
    """A version was stored, after so many real seconds of aggregating and of storing."""

    fold_s: float = 0.0
    commit_s: float = 0.0


class EvaluatedEvent(Facts):
    """An owner evaluated a version. `Evaluations` reads the facts, which are whatever its worker has measured."""


EARLY = "early"
"""The fact of an `evaluated` event that has an owner's scores, but not its part of the verdict."""


class DeliveredEvent(Facts):
    """The last version has its scores and can be used, and the verdict follows. The journal does not keep this event.

    mean, worst: over the owners; None if they keep their scores or have no test images. left_out: whom they lack.
    expected: the sites that are not ready yet, or are offline and may still return. More versions may then follow.
    """

    headline: Headline = Headline()
    measure: str = "accuracy"
    mean: float | None = None
    worst: float | None = None
    left_out: tuple[str, ...] = ()
    expected: tuple[str, ...] = ()


class UnevaluatedEvent(Problem):
    """An owner did not evaluate the version `base`."""

    base: int = 0


class RetriedEvent(Facts):
    """A round asked for replacements, because it had accepted only so many updates."""

    group: str = ALL
    accepted: int = 0


class ResentEvent(Problem):
    """A task was sent again, as this attempt."""

    attempt: int = 1


class IgnoredEvent(Problem):
    """A message answered no known task."""


class RefusedEvent(Problem):
    """A site cannot take part."""


class PostponedEvent(Problem):
    """A worker cannot do a task yet, and it is sent again. The pool has no `site`."""


class InvitedEvent(Facts):
    """These sites were asked to join a run that has begun."""

    sites: tuple[str, ...] = ()


class PausedEvent(Problem):
    """The run cannot go on without these sites. unagreed: only stored events have it."""

    sites: tuple[str, ...] = ()
    unagreed: tuple[str, ...] = ()


class OfflineEvent(Facts):
    """A site has shown no sign of life for some time (see `engine.core.site_status`)."""

    site: str = ""


class OnlineEvent(Facts):
    """A site that was offline is waited for again. is_assumed: only because another one is back."""

    site: str = ""
    is_assumed: bool = False


class StoppedEvent(Facts):
    """The current version is the last one, although the experiment allows more. Its evaluation follows."""

    cause: str = ""
    reason: str = ""


class ResumedEvent(Facts):
    """A pause of so many seconds is over."""

    seconds: float = 0.0


class WarnedEvent(Problem):
    """The user should know of something."""


class NotedEvent(Facts):
    """Something that is no problem: what the run will need, or what it has chosen for `auto`."""

    text: str = ""


class AwayEvent(Problem):
    """A store does not answer. store: as in `RecoveredEvent`. The journal does not keep this event."""

    store: str = ""


class RecoveredEvent(Facts):
    """The loop goes on from this version, after a store has not answered for so many seconds.

    store: `redis`, `objects` for the object store, or KEY_HOLDER.
    """

    store: str = ""
    seconds: float = 0.0


class EditedEvent(Facts):
    """The run was resumed with other code in its plugins. plugin_code: their new digests."""

    plugin_code: dict[str, str] = {}


class FinishedEvent(Facts):
    """The run ended. best: its best version and that one's score. private: the ids of private states at sites.

    cause: the code of the reason for which it has finished early. code: that of its failure.
    Only a `snapshot`, the copy of a single version, can end with the status `unfinished`.
    """

    status: Literal["finished", "failed", "cancelled", "unfinished"]
    reason: str = ""
    code: str = ""
    cause: str = ""
    best: dict[str, Any] = {}
    private: dict[str, str] = {}
    snapshot: bool = False


TYPES: dict[str, type[Facts]] = {
    name.removesuffix("Event").lower(): kind for name, kind in globals().items() if re.fullmatch(r"\w+Event", name)
}
"""By the name of the event."""


def facts_of(event: Event) -> Facts:
    """The facts of an event as their type. Raises ConfigError if they do not fit it."""
    try:
        return TYPES.get(event.event, Facts).model_validate(event.facts)
    except ValidationError:
        message = f"the journal has a damaged event `{event.event}` at version {event.version}"
        raise ConfigError(message, hint="quorate audit checks the run") from None


def of_type[F: Facts](events: Iterable[Event], kind: type[F]) -> Iterator[tuple[Event, F]]:
    """The events of one type, each with its facts."""
    for event in events:
        if issubclass(TYPES.get(event.event, Facts), kind) and isinstance(facts := facts_of(event), kind):
            yield event, facts


def first[F: Facts](events: Iterable[Event], kind: type[F]) -> F:
    """The facts of the first event of a type, or else their defaults."""
    return next((facts for _, facts in of_type(events, kind)), None) or kind()


def still_waiting(event: Event, version: int, now: float) -> WaitingEvent:
    """Return what is still true of a `waiting` event when the run is at this version. now: Unix seconds."""
    return first([event], WaitingEvent).after(now - event.wall, is_closed=event.version < version)


def held_versions(events: Iterable[Event], sites: Iterable[str]) -> dict[str, int]:
    """Return the newest trained version that each of a run's sites has got, by its answers to evaluations."""
    names = "|".join(map(re.escape, sorted(sites, key=len, reverse=True)))
    tasks = (re.match(rf"v([1-9]\d*)-evaluate-({names})\b", facts.task) for _, facts in of_type(events, AnsweredEvent))
    return dict(sorted((task[2], int(task[1])) for task in tasks if task and task[2]))
