"""What `init --epsilon` chooses, and how it explains that."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from quorate.data.splitting.owners import Owners
from quorate.discovery.options import GIVE_GROUPS
from quorate.discovery.twins import file_size
from quorate.infra.terminal.formatting import listed
from quorate.schemas.advice import Command, Flag, Wording, advise
from quorate.schemas.errors import ConfigError
from quorate.schemas.method_profile import profile_of
from quorate.schemas.objective import IN_WORDS, Objective
from quorate.schemas.policy import DELTA
from quorate.schemas.site_terms import SiteTerms

MOST_DECODED, MOST_BYTES_DECODED = 3000, 200_000_000
"""Up to so many images and bytes, `init` also searches for copies that were saved again."""
BALANCED = "# If rare classes matter, write `method: {name: logistic, params: {class_weight: balanced}}` above.\n"


@dataclass(frozen=True)
class PrivateRun:
    """why_images: why it protects images and not patients; empty if it protects patients."""

    epsilon: float
    why_images: str
    delta: float = DELTA

    @classmethod
    def of_owners(cls, epsilon: float, owners: Owners) -> Self:
        """Return that of a simulation."""
        has_some = any(any(owner.images.groups) for owner in owners.clients.values())
        cure = Wording("name them with " + Flag("role", {"group": "FIELD"}), datasets=GIVE_GROUPS)
        why = (
            "some images have no patient (name one for each)"
            if has_some
            else advise("no patients were found ({})", cure)
        )
        return cls(epsilon, "" if owners.has_groups else why)

    @classmethod
    def of_sites(cls, epsilon: float, sites: Sequence[str], announced: Mapping[str, SiteTerms]) -> Self:
        """Return that of real sites. A site without patients refuses to protect them before anybody is charged."""
        terms = {site: announced.get(site, SiteTerms()) for site in sites}
        lacking = [site for site, own in terms.items() if own.has_groups is False]
        why = f"images lack patients at {listed(lacking)}" if lacking else ""
        if all(own.has_groups is None for own in terms.values()):
            why = "no site has said whether it has patients (if all do, write `unit: group`)"
        is_demanded = any(own.unit == "group" for own in terms.values())
        return cls(epsilon, "" if is_demanded else why, min(DELTA, *(own.delta for own in terms.values())))

    def text(self, objective: Objective) -> str:
        """Return its lines of the experiment. Raises ConfigError."""
        if objective != "single_label":
            message = f"privacy per image or patient does not take {IN_WORDS[objective]}"
            raise ConfigError(message, hint=advise("leave out {}, or give each image one class", Flag("epsilon")))
        delta = "" if self.delta == DELTA else f", delta: {self.delta:.6e}"
        unit = "image" if self.why_images else "group"
        return f"privacy: {{epsilon: {self.epsilon:g}, unit: {unit}{delta}}}\n{BALANCED}"

    def notes(self, asked: str | None, *, has_masks: bool) -> Iterator[str]:
        """Yield what was chosen. asked: the method that the user has named."""
        unit = f"image file, because {self.why_images}" if self.why_images else "patient or other group at each owner"
        yield f"epsilon {self.epsilon:g} protects each {unit}"
        yield "with masks, each owner adds a share of the noise" if has_masks else "each owner adds the full noise"
        if asked and not profile_of(asked).allows_privacy_per_image:
            yield f"the method is logistic, not {asked}: every weight gets noise, so only a linear head is offered"

    def warnings(self, owners: Owners, cache: Path, *, has_masks: bool) -> Iterator[str]:
        """Yield the lines on the images for which epsilon does not hold. Many images are not decoded for that."""
        from quorate.workers.privacy.weak_units import Promise, WeakUnits  # noqa: PLC0415  few calls need it

        paths = [path for owner in owners.clients.values() for path in owner.images.paths]
        decodes = len(paths) <= MOST_DECODED and sum(map(file_size, paths)) <= MOST_BYTES_DECODED
        promise = Promise(self.epsilon, self.delta, "image" if self.why_images else "group", has_masks)
        yield from (f"warning: {said}" for said in WeakUnits(owners, promise, cache if decodes else None).warnings())
        if not decodes:
            finder = Wording(Command("check").quoted, datasets="the run")
            yield advise("only identical files were compared; {} also finds pictures that were saved again", finder)


def training_owners(owners: Owners) -> int:
    """Return how many simulated owners train. With privacy, chance may put all images of a small one into the test."""
    return sum(len(owner.parts.test) < len(owner.images) for owner in owners.clients.values())
