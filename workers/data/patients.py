"""Takes the patient ids of DICOM files as groups."""

from collections import defaultdict
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from quorate.schemas.errors import DataError
from quorate.schemas.names import reading
from quorate.workers.data.disjoint_sets import DisjointSets
from quorate.workers.data.images import Images
from quorate.workers.pixels import image_files

NEVER_DICOM = frozenset({".png", ".jpg", ".jpeg", ".webp", ".bmp", ".gif", ".tif", ".tiff", ".avif", ".heic"})
"""Files that are not opened to look for an id."""

PLACEHOLDER = (
    "all DICOM files of an owner have one patient id, so it is not used and a patient may be both trained and tested "
    "on (name the patients with {group} in the layout, or with a column `group`)"
)


def with_patients(images: Images) -> Images:
    """The images with the DICOM files of each patient in one group. Given groups, such as studies, are joined."""
    patients, owners = [reading(patient_of(path)) for path in images.paths], images.clients or images.domains
    by_owner: dict[str, list[str]] = defaultdict(list)
    for owner, patient in zip(owners, patients, strict=True):
        by_owner[owner] += [patient] if patient else []
    # Tools that anonymise often write the same id into every file.
    anonymous = {owner for owner, ids in by_owner.items() if len(ids) > len(set(ids)) == 1}
    patients = ["" if owner in anonymous else patient for owner, patient in zip(owners, patients, strict=True)]
    if anonymous and not images.groups:
        images = replace(images, warnings=(*images.warnings, PLACEHOLDER))
    if not any(patients):
        return images
    pairs = list(zip(patients, images.groups or patients, strict=True))
    joined = DisjointSets(pair for pair in pairs if all(pair))
    note = f"DICOM's patient ids keep the images of {len(set(patients) - {''}):,} patients together"
    groups = tuple(joined.root(patient or group) for patient, group in pairs)
    return replace(images, groups=groups, notes=(*images.notes, note))


def patient_of(path: Path) -> str:
    """The patient id of a DICOM file; empty for any other file."""
    if path.suffix.lower() not in NEVER_DICOM:
        with suppress(DataError):  # the task that needs the image reports it
            return image_files.patient_id(path)
    return ""
