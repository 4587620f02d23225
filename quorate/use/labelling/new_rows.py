"""What a new row of the table says besides its label. A run refuses a row that lacks the owner which others have."""

from collections import defaultdict
from collections.abc import Iterator, Mapping

from quorate.data.findings import Finding, examples
from quorate.use.labelling.labels import Labels
from quorate.use.labelling.patients import Patients
from quorate.use.labelling.table_view import TableView


class NewRows:
    """Gives an image the owner and the domain of its patient, or else of its folder, if all their rows agree.

    unusable: the open images for which that fails.
    """

    def __init__(self, labels: Labels, table: TableView, patients: Patients) -> None:
        self._listing = labels.listing
        self._patients = patients
        self._table = table.file.name
        given = {role: table.values(role) for role in ("owner", "domain")}
        self._values = {role: self._completed(values) for role, values in given.items() if values}
        lacking = {image for values in self._values.values() for image, value in enumerate(values) if not value}
        self.unusable = sorted(lacking - labels.entries().keys())

    def values(self, image: int) -> tuple[tuple[str, str], ...]:
        """Return the filled cells of an image's row, each with its role."""
        cells = {"group": self._patients.cells[image]} | {role: own[image] for role, own in self._values.items()}
        return tuple((role, cell) for role, cell in cells.items() if cell)

    def findings(self) -> Iterator[Finding]:
        """Yield a warning if images cannot be labelled."""
        if names := [self._listing.names[image] for image in self.unusable]:
            what = " and the ".join(role for role, values in self._values.items() if "" in values)
            fix = f"add rows with the path and the {what} to {self._table}, and leave their labels empty"
            yield Finding("no owner", f"left out, because the {what} is not known: {examples(names)}", fix)

    def _completed(self, given: Mapping[int, str]) -> list[str]:
        seen = defaultdict[str, set[str]](set)
        for image, value in given.items():
            for key in self._keys(image):
                seen[key].add(value)
        nearest = (
            next(seen[key] for key in self._keys(image) if key in seen) for image in range(len(self._listing.names))
        )
        return [given.get(image) or (min(own) if len(own) == 1 else "") for image, own in enumerate(nearest)]

    def _keys(self, image: int) -> Iterator[str]:
        """The patient of an image, and then its folders from the lowest to the whole archive."""
        if patient := self._patients.keys[image]:
            yield f"/{patient}"
        folder = self._listing.names[image]
        while folder:
            folder = folder.rpartition("/")[0]
            yield folder
