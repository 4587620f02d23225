"""Takes the patients of DICOM files as groups, or their studies where the patient ids say nothing."""

from collections import Counter, defaultdict
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from quorate.schemas.names import reading
from quorate.workers.data._dicom_files import NEVER_DICOM, tags_of
from quorate.workers.data.disjoint_sets import DisjointSets
from quorate.workers.data.images import Images
from quorate.workers.pixels.dicom import _Tags

__all__ = ["NEVER_DICOM", "PLACEHOLDER", "patient_of", "with_patients"]

PLACEHOLDER = (
    "all DICOM files of an owner have one patient id, so it is not used and a patient may be both trained and tested "
    "on (name the patients with {group} in the layout, or with a column `group`)"
)
_NO_ID = (
    "DICOM files without a patient id or a study: {:,}; a patient may be both trained and tested on (name the patients "
    "with {{group}} in the layout, or with a column `group`)"
)


def with_patients(images: Images) -> Images:
    """The images with the DICOM files of each patient in one group. Given groups, such as studies, are joined."""
    files, owners = [tags_of(path) for path in images.paths], images.clients or images.domains
    if not any(files):
        return images
    ids = _patient_ids(files)
    patients = _without_placeholders(ids, owners)
    studies = _studies(_without_placeholders([tags.study if tags else "" for tags in files], owners), patients)
    unknown = [i for i, tags in enumerate(files) if tags and not (patients[i] or studies[i])]
    if len(unknown) > 1 and not images.groups:
        warning = PLACEHOLDER if any(ids[i] for i in unknown) else _NO_ID.format(len(unknown))
        images = replace(images, warnings=(*images.warnings, warning))
    if not any(patients) and not any(studies):
        return images
    keys = [list(filter(None, own)) for own in zip(patients, images.groups or patients, studies, strict=True)]
    sets = DisjointSets((own[0], key) for own in keys for key in own[1:])
    groups = tuple(sets.root(own[0]) if own else "" for own in keys)
    return replace(images, groups=groups, notes=(*images.notes, *_notes(patients, studies)))


def patient_of(path: Path) -> str:
    """The patient id of a DICOM file; empty for any other file."""
    tags = tags_of(path)
    return tags.patient if tags else ""


def _patient_ids(files: Sequence[_Tags | None]) -> list[str]:
    """The id of each file's patient. An id that several issuers have given means several patients."""
    issuers = defaultdict(set)
    for tags in filter(None, files):
        issuers[reading(tags.patient)].add(reading(tags.issuer))

    def full_id(tags: _Tags) -> str:
        patient = reading(tags.patient)
        is_shared = patient and len(issuers[patient]) > 1 and "" not in issuers[patient]
        return f"{patient} of {reading(tags.issuer)}" if is_shared else patient

    return [full_id(tags) if tags else "" for tags in files]


def _without_placeholders(ids: Sequence[str], owners: Sequence[str]) -> list[str]:
    """Tools that anonymise often write the same id into every file of an owner."""
    by_owner: dict[str, list[str]] = defaultdict(list)
    for owner, own in zip(owners, ids, strict=True):
        by_owner[owner] += [own] if own else []
    anonymous = {owner for owner, own in by_owner.items() if len(own) > len(set(own)) == 1}
    return ["" if owner in anonymous else own for owner, own in zip(owners, ids, strict=True)]


def _studies(studies: Sequence[str], patients: Sequence[str]) -> list[str]:
    """The study of each file that has no patient id, or one that no other file has although its study has more."""
    of_patient, of_study = Counter(patients), Counter(studies)
    return [
        f"~study {study}" if study and (not patient or of_patient[patient] == 1 < of_study[study]) else ""
        for study, patient in zip(studies, patients, strict=True)
    ]


def _notes(patients: Sequence[str], studies: Sequence[str]) -> list[str]:
    notes = []
    if count := len({patient for patient, study in zip(patients, studies, strict=True) if patient and not study}):
        notes.append(f"DICOM's patient ids keep the images of {count:,} patients together")
    if count := len(set(studies) - {""}):
        notes.append(
            f"the images of {count:,} DICOM studies stay together; they have no usable patient id, so two studies of "
            "one patient may be separated"
        )
    return notes
