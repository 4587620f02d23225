"""The privacy that `init` chooses, for `--epsilon` or for sites at the level `noise`, and how it explains that."""

from collections.abc import Collection, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from quorate.data.splitting.owners import Owners
from quorate.discovery.options import GIVE_GROUPS
from quorate.discovery.twins import file_size
from quorate.schemas.advice import Command, Flag, Wording, advise
from quorate.schemas.method_profile import profile_of
from quorate.schemas.objective import Objective
from quorate.schemas.policy import DELTA
from quorate.schemas.site_terms import SiteTerms, rounded_down

MOST_DECODED, MOST_BYTES_DECODED = 3000, 200_000_000
"""Up to so many images and bytes, `init` also searches for copies that were saved again."""


@dataclass(frozen=True)
class PrivateRun:
    """lacks_patients: why it protects only single images, if that is known."""

    epsilon: float
    lacks_patients: str = ""
    delta: float = DELTA

    @classmethod
    def of_owners(cls, epsilon: float, owners: Owners) -> Self:
        """Return that of a simulation."""
        if any(any(owner.images.groups) for owner in owners.clients.values()):
            return cls(epsilon)
        cure = Wording("name them with " + Flag("role", {"group": "FIELD"}), datasets=GIVE_GROUPS)
        return cls(epsilon, advise("no patients were found ({})", cure))

    @classmethod
    def of_sites(cls, epsilon: float | None, terms: Collection[SiteTerms]) -> Self | None:
        """Return the run that real sites allow; None if none of them needs noise. epsilon: the user's wish."""
        noisy = [own for own in terms if own.policy.level == "noise"]
        if not (epsilon or noisy):
            return None
        return cls(epsilon or min(map(_affordable, noisy)), delta=min([DELTA, *(own.policy.delta for own in noisy)]))

    def text(self, method: str, objective: Objective) -> str:
        """Return its lines of the experiment."""
        delta = "" if self.delta == DELTA else f", delta: {self.delta:.6e}"
        return f"privacy: {{epsilon: {self.epsilon:g}{delta}}}  # per patient, or else per image\n"

    def notes(self, *, shares_noise: bool) -> Iterator[str]:
        """Yield what was chosen."""
        if self.lacks_patients:
            yield advise(f"epsilon {self.epsilon:g} protects each image, because {{}}", self.lacks_patients)
        else:
            yield f"epsilon {self.epsilon:g} protects each patient at each owner, and each image without a patient"
        yield (
            "with masks, each owner adds a share of the noise"
            if shares_noise
            else "each owner adds the full noise, as sites do by default"
        )

    def warnings(self, owners: Owners, cache: Path, *, has_masks: bool) -> Iterator[str]:
        """Yield the lines on the images for which epsilon does not hold. Many images are not decoded for that."""
        from quorate.workers.privacy.weak_units import Promise, WeakUnits  # noqa: PLC0415  few calls need it

        paths = [path for owner in owners.clients.values() for path in owner.images.paths]
        decodes = len(paths) <= MOST_DECODED and sum(map(file_size, paths)) <= MOST_BYTES_DECODED
        promise = Promise(self.epsilon, self.delta, "auto", has_masks)
        yield from (f"warning: {said}" for said in WeakUnits(owners, promise, cache if decodes else None).warnings())
        if not decodes:
            finder = Wording(Command("check").quoted, datasets="the run")
            yield advise("only identical files were compared; {} also finds pictures that were saved again", finder)


def _affordable(terms: SiteTerms) -> float:
    """The epsilon of the site's next run. With less than half of it left, its owner had better be asked for more."""
    usual = terms.policy.usual_epsilon
    return min(usual, rounded_down(terms.left)) if 2 * terms.left >= usual else usual


def is_one_clipped_sum(method: str) -> bool:
    """Whether a private task of the method is that, so that masked owners can share the noise."""
    profile = profile_of(method)
    return bool(profile.private_form or profile.private_form_of)
