"""How masked sums single a site out, and what that gives away (docs/masked-rounds.md)."""

import operator
from collections.abc import Iterable, Mapping, Sequence
from typing import Annotated, Any, Literal, Self, cast

from pydantic import Field, StringConstraints

from quorate.schemas.base import Frozen, Name
from quorate.schemas.names import joined

FEW = 2
"""So many sites, or fewer, do not protect each other in a sum: each can work out the other's part."""

MOST_NAMED, LONGEST_SENTENCE, MOST_SENTENCES = 5, 600, 16

ADDING = (
    "after a masked run, adding a site exposes it: the coordinator can compare the sums with and without it, and work "
    "out its part, such as its class counts, mean feature or clipped update. Enough new images at the other sites "
    "lessen that (docs/grow.md). Tell its owner first"
)
REMOVING = (
    "if {site} was in a masked run, any further sum without it exposes {site}: the coordinator can compare the sums "
    "with and without it, and work out its part, such as its class counts, mean feature or clipped update. Enough new "
    "images at the other sites lessen that (docs/grow.md). Tell its owner first"
)

Case = Literal["constants", "projection", "first_update", "missed", "steady", "images", "weight", "classes", "unmasked"]
Cause = Literal["weighting", "labels", "unconfirmed_classes", "folds", "few_images", "unconfirmed_changes"]
Kind = Case | Cause

CASE_OF_CAUSE: dict[Cause, Case] = {
    "weighting": "constants",
    "labels": "constants",
    "unconfirmed_classes": "classes",
    "folds": "classes",
    "few_images": "images",
    "unconfirmed_changes": "images",
}
"""Programs rely on the list of cases. So a newer kind of exposure has the nearest of them, and a cause."""

OF_CLASSES: tuple[Kind, ...] = ("classes", "unconfirmed_classes", "folds")
"""The kinds that are about rare classes."""

UNCERTAIN: tuple[Kind, ...] = ("unconfirmed_classes", "few_images", "unconfirmed_changes")
"""With these kinds, a run may well be sound. So it only warns, and neither pauses nor fails."""

_SENTENCES: dict[Kind, str] = {
    "constants": "comparing this run with {runs} singles out {who}, so the coordinator can work out {their} constants "
    "exactly, such as the mean feature or the class counts",
    "projection": "{who} missed some masked sums, so the coordinator can work out {their} constants, such as "
    "the mean feature",
    "first_update": "comparing this run with {runs} singles out {who}, so the coordinator can estimate {their} updates",
    "missed": "{who} missed some masked sums, so the coordinator can estimate {their} updates and mean feature",
    "steady": "only {who} took part in every masked sum, so the coordinator can estimate {their} updates",
    "images": "the images of {who} have changed since {runs} or are split differently, so the difference of the sums "
    "shows the images that were added, removed, relabelled or moved",
    "weight": "{who} has most of the weight in {where}, which thus reveals much of its update",
    "classes": "fewer than three sites in {where} have {classes}, which can reveal the number and the mean feature "
    "of such images at {who}; the features of a lone image can be read exactly",
    "unmasked": "{who} sent unmasked updates in {runs}, so the coordinator can already know {their} constants",
    "weighting": "this run weights the sites differently from {runs}, which singles out {who}, so the coordinator can "
    "work out {their} constants, such as the mean feature",
    "labels": "not every owner records {labels}, so comparing the sums of the labels singles out {who}, and the "
    "coordinator can estimate {their} mean feature",
    "unconfirmed_classes": "the run cannot check that three sites train on {classes}, because per_class: false or a "
    "min_count hides that; if fewer do, {where} can show a lone image of {who}",
    "folds": "fewer than three sites have changed images of {classes} in every fold, so {where} can show single "
    "images of {who}",
    "few_images": "few images have changed since {runs}, so the difference of the sums reveals much about those at "
    "{who}",
    "unconfirmed_changes": "the images of {who} have changed since {runs}, and the run cannot check that the changes "
    "hide each other, so the difference of the sums may show single images",
}

_EARLIER = "{runs} had already singled out {who}"
"""The sentence for what earlier runs show without this one."""

_BEFORE_NOISE: dict[Kind, str] = {
    "first_update": "comparing this run with {runs} singles out {who}, so the coordinator can estimate {their} clipped "
    "updates, sometimes exactly",
    "missed": "{who} missed some masked sums, so the coordinator can estimate {their} clipped updates",
    "steady": "only {who} took part in every masked sum, so the coordinator can estimate {their} clipped updates",
    "images": "the images of {who} have changed since {runs} or are split differently, so the difference of the sums "
    "can show how that has changed {their} clipped updates",
    "classes": "fewer than three sites in {where} have {classes}, so the sum of the clipped updates can reveal such "
    "images at {who}, even a lone image",
    "unmasked": "{who} sent unmasked updates in {runs}, so the coordinator has already seen {their} clipped updates",
    "labels": "not every owner records {labels}, so comparing the sums of the labels singles out {who}, and can "
    "reveal a part of {their} clipped updates",
}
"""The sentences that differ for a private run, whose sums hold no constants."""

WITHOUT_NOISE = "privacy hides no sum from the coordinator, unless privacy.noise_by is clients"


def shows_exact_sums(experiment: Mapping[str, Any]) -> bool:
    """Whether the coordinator sees sums without noise in a run of this experiment, as a journal has it.

    It does without privacy, and if it adds the noise itself. An unmasked update is a sum of one.
    """
    privacy = experiment.get("privacy") or {}
    return (privacy.get("unit", "client"), privacy.get("noise_by", "server")) == ("client", "server")


class Exposure(Frozen):
    """One way in which the sums single sites out."""

    case: Case = Field(description="what singles them out (docs/masked-rounds.md)")
    sites: tuple[Name, ...]
    runs: tuple[Name, ...] = Field(default=(), exclude_if=operator.not_, description="the other runs that it takes")
    classes: tuple[str, ...] = Field(default=(), exclude_if=operator.not_, description="those that too few sites have")
    before_noise: bool = Field(
        default=False, exclude_if=operator.not_, description="it takes a private run whose coordinator adds the noise"
    )
    cause: Cause | None = Field(default=None, exclude_if=operator.not_, description="a special form of the case")
    is_earlier: bool = Field(
        default=False, exclude_if=operator.not_, description="earlier runs have revealed this already"
    )

    @classmethod
    def of(cls, kind: Kind, sites: tuple[str, ...], runs: tuple[str, ...] = ()) -> Self:
        """Return an exposure of any kind."""
        for cause, case in CASE_OF_CAUSE.items():
            if kind == cause:
                return cls(case=case, cause=cause, sites=sites, runs=runs)
        return cls(case=cast(Case, kind), sites=sites, runs=runs)

    @property
    def kind(self) -> Kind:
        """The cause, or else the case."""
        return self.cause or self.case

    @property
    def is_certain_news(self) -> bool:
        """Whether this very run singles the sites out, and not only may do so."""
        return not self.is_earlier and self.kind not in UNCERTAIN

    def __str__(self) -> str:
        return self._sentence(self.sites)

    def told_to(self, site: str) -> str:
        """Return the sentence for one of the sites. It names no other site, whose data are none of its business."""
        is_of_group = self.kind in ("constants", "first_update", "steady", "weighting", "labels")
        is_one_of_two = is_of_group and len(self.sites) > 1
        return self._sentence((site, "one other site") if is_one_of_two else (site,))[:LONGEST_SENTENCE]

    @property
    def _template(self) -> str:
        if self.is_earlier and self.kind in ("constants", "first_update", "images"):
            return _EARLIER
        usual = _SENTENCES[self.kind]
        return f"{_BEFORE_NOISE.get(self.kind, usual)}; {WITHOUT_NOISE}" if self.before_noise else usual

    def _sentence(self, sites: Sequence[str]) -> str:
        runs = f"{'runs' if self.runs[1:] else 'run'} {joined(self.runs, MOST_NAMED)}"
        classes = joined([*map(repr, self.classes)], MOST_NAMED)
        return self._template.format(
            who=joined(sites),
            their="their" if sites[1:] else "its",
            runs=runs,
            where=f"the difference between this run and {runs}" if self.runs else "a masked sum",
            classes=f"the {'classes' if self.classes[1:] else 'class'} {classes}",
            labels=f"the {'labels' if self.classes[1:] else 'label'} {classes}",
        )


Sentences = Annotated[
    tuple[Annotated[str, StringConstraints(max_length=LONGEST_SENTENCE)], ...], Field(max_length=MOST_SENTENCES)
]


class Digests(Frozen):
    """Digests of a site's images with their labels, under its secret. Only those of the same `key_id` can be compared.

    images: of all, whatever their split, file names and owners are. training: of those that it trains on.
    validation: of those that it validates with, if the method sums them too.
    version: of its images with their names, parts and folds. Later runs say what has changed since this version.
    """

    key_id: str = Field(max_length=64)
    images: str = Field(max_length=64)
    training: str = Field(max_length=64)
    validation: str = Field(default="", max_length=64, exclude_if=operator.not_)
    version: str = Field(default="", max_length=64, exclude_if=operator.not_)


class Notice(Frozen):
    """What a task tells its site about the sums of the run.

    exposures: how the sums so far single the site out. The other fields are for a site with `policy.same_members`.
    members: the number of owners that are in every sum. foreseen: how the first sum would single the site out.
    """

    exposures: Sentences = ()
    members: int = Field(default=0, ge=0)
    foreseen: Sentences = ()


def news(exposures: Iterable[Exposure]) -> list[Exposure]:
    """Return those that earlier runs have not revealed."""
    return [exposure for exposure in exposures if not exposure.is_earlier]


def warnings(exposures: Iterable[Exposure]) -> list[str]:
    """Return a sentence for each new exposure. The rare classes of all sites share one."""
    groups: dict[object, list[Exposure]] = {}
    for exposure in news(exposures):
        key = (exposure.kind, exposure.runs, exposure.before_noise) if exposure.kind in OF_CLASSES else exposure
        groups.setdefault(key, []).append(exposure)
    return [str(_merged(group)) for group in groups.values()]


def _merged(exposures: Sequence[Exposure]) -> Exposure:
    sites = sorted({site for exposure in exposures for site in exposure.sites})
    classes = sorted({name for exposure in exposures for name in exposure.classes})
    return exposures[0].model_copy(update={"sites": tuple(sites), "classes": tuple(classes)})


def about_earlier_runs(exposures: Iterable[Exposure]) -> str:
    """Return one line on the sites that earlier runs have exposed; empty if there are none."""
    sites = sorted({site for exposure in exposures if exposure.is_earlier for site in exposure.sites})
    return f"earlier runs have already exposed {joined(sites, MOST_NAMED)}" if sites else ""


def told_to(site: str, exposures: Iterable[Exposure]) -> tuple[str, ...]:
    """Return the sentences of the new exposures that concern a site."""
    concerning = (found for found in news(exposures) if site in found.sites)
    return tuple(dict.fromkeys(found.told_to(site) for found in concerning))[:MOST_SENTENCES]


def notices(exposures: Sequence[Exposure]) -> dict[str, Notice]:
    """Return a notice for each site that is newly exposed."""
    sites = sorted({site for exposure in news(exposures) for site in exposure.sites})
    return {site: Notice(exposures=told_to(site, exposures)) for site in sites}
