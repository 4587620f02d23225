"""Takes the patients of DICOM files as groups, or their studies where the patient ids say nothing."""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from pathlib import Path

from quorate.schemas.names import reading
from quorate.workers.data._dicom_files import NEVER_DICOM, tags_of
from quorate.workers.data.disjoint_sets import DisjointSets
from quorate.workers.data.images import Images
from quorate.workers.pixels.dicom import _Tags

__all__ = ["NEVER_DICOM", "PLACEHOLDER", "patient_finder", "patient_of", "with_patients"]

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
    ids = list(map(reading, _patient_ids(files)))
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


def patient_finder(paths: Iterable[Path]) -> Callable[[Path], str]:
    """A function that names the patient of one of these files, or else its study, as `with_patients` would.

    But a single id is not taken for a placeholder, because the files may really show one patient.
    """
    files = _two_of_each(filter(None, map(tags_of, paths)))
    ids = _patient_ids(files)
    own_studies = _without_placeholders([tags.study for tags in files], [""] * len(files))
    studies = _studies(own_studies, list(map(reading, ids)))
    names = {
        _identity(tags): study.removeprefix("~") or patient
        for tags, patient, study in zip(files, ids, studies, strict=True)
    }
    return lambda path: names.get(_identity(tags), "") if (tags := tags_of(path)) else ""


def patient_of(path: Path) -> str:
    """The patient id of a DICOM file; empty for any other file."""
    tags = tags_of(path)
    return tags.patient if tags else ""


def _two_of_each(files: Iterable[_Tags]) -> list[_Tags]:
    """Two files of each patient and study are enough to tell which ids repeat, and need little memory."""
    kept, counts = [], Counter[tuple[str, ...]]()
    for tags in files:
        counts[_identity(tags)] += 1
        if counts[_identity(tags)] <= 2:
            kept.append(tags)
    return kept


def _identity(tags: _Tags) -> tuple[str, ...]:
    return tags.patient, tags.issuer, tags.study


def _patient_ids(files: Sequence[_Tags | None]) -> list[str]:
    """The id of each file's patient. An id that several issuers have given means several patients."""
    issuers = defaultdict(set)
    for tags in filter(None, files):
        issuers[reading(tags.patient)].add(reading(tags.issuer))

    def full_id(tags: _Tags) -> str:
        patient = reading(tags.patient)
        is_shared = patient and len(issuers[patient]) > 1 and "" not in issuers[patient]
        return f"{tags.patient} of {tags.issuer}" if is_shared else tags.patient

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
