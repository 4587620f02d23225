"""Takes the patient ids of DICOM files as groups."""

from collections import defaultdict
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from quorate.schemas.errors import DataError
from quorate.workers.data import image_files
from quorate.workers.data.images import Images, group_names

NEVER_DICOM = frozenset({".png", ".jpg", ".jpeg", ".webp", ".bmp", ".gif", ".tif", ".tiff", ".avif", ".heic"})
"""Files that are not opened to look for an id."""

PLACEHOLDER = (
    "all DICOM files of an owner have one patient id, so it is not used and a patient may be both trained and tested "
    "on (name the patients with {group} in the layout, or with a column `group`)"
)


def with_patients(images: Images) -> Images:
    """The images with the patient of each DICOM file as its group, unless they have groups."""
    if images.groups:
        return images
    patients = [_patient(path) for path in images.paths]
    owners = images.clients or images.domains
    by_owner: dict[str, list[str]] = defaultdict(list)
    for owner, patient in zip(owners, patients, strict=True):
        by_owner[owner] += [patient] if patient else []
    # Tools that anonymise often write the same id into every file.
    anonymous = {owner for owner, ids in by_owner.items() if len(ids) > len(set(ids)) == 1}
    patients = ["" if owner in anonymous else patient for owner, patient in zip(owners, patients, strict=True)]
    notes = [f"DICOM's patient id is the group: {len(set(patients) - {''}):,} patients"] if any(patients) else []
    return replace(
        images,
        groups=group_names(patients, images.paths),
        notes=(*images.notes, *notes),
        warnings=(*images.warnings, *([PLACEHOLDER] if anonymous else [])),
    )


def _patient(path: Path) -> str:
    if path.suffix.lower() not in NEVER_DICOM:
        with suppress(DataError):  # the task that needs the image reports it
            return image_files.patient_id(path)
    return ""
