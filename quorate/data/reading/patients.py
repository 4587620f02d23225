"""Takes the patients of DICOM files as groups, or their studies where the patient ids say nothing."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import replace
from pathlib import Path

from quorate.data.disjoint_sets import connected
from quorate.data.findings import Finding, note
from quorate.data.images import Images
from quorate.data.multimaps import lists_by_key
from quorate.data.reading.cells import id_key
from quorate.data.reading.dicom_files import NEVER_DICOM, tags_of
from quorate.data.reading.group_rules import are_patients_apart, by_majority
from quorate.pixels.dicom import _Tags
from quorate.schemas.names import reading

__all__ = ["NEVER_DICOM", "PLACEHOLDER", "PatientFinder", "patient_of", "with_patients"]

PLACEHOLDER = (
    "all DICOM files of an owner have one patient id, so it is not used and a patient may be both trained and tested "
    "on (name the patients with {group} in the layout, or with a column `group`)"
)
_NO_ID = (
    "DICOM files without a patient id or a study: {:,}; a patient may be both trained and tested on (name the patients "
    "with {{group}} in the layout, or with a column `group`)"
)

_ANONYMOUS = frozenset({"", "anon", "anonym", "anonymous", "anonymised", "anonymized"})
"""What `id_key` gives for ids that name nobody."""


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
        images = images.with_findings(Finding("no patient ids", warning))
    if not any(patients) and not any(studies):
        return images
    if images.groups and are_patients_apart():
        groups = by_majority(images.groups, connected(zip(patients, studies, strict=True)))
    else:
        groups = tuple(connected(zip(patients, images.groups or patients, studies, strict=True)))
    return replace(images, groups=groups).with_findings(*(note("DICOM", text) for text in _notes(patients, studies)))


class PatientFinder:
    """Names the patient of each of some files, or else its study, where the owners of the files are not known.

    The files may show one patient. So an id is a placeholder only if it says so, as `ANON` does, and the only study
    is the group of files without an id. If all files share one study but have different ids, the ids count, because
    the study may be a placeholder.

    studies_of: the studies of each id that names a group. lone_studies: the studies that are groups themselves.
    """

    def __init__(self, paths: Iterable[Path]) -> None:
        files = _two_of_each(filter(None, map(tags_of, paths)))
        ids = [own if _names_somebody(tags) else "" for tags, own in zip(files, _patient_ids(files), strict=True)]
        has_several = len({tags.study for tags in files} - {""}) > 1
        usable = [tags.study if has_several or not own else "" for tags, own in zip(files, ids, strict=True)]
        self.studies_of, self.lone_studies = dict[str, set[str]](), set[str]()
        self._names, spellings = dict[tuple[str, ...], str](), dict[str, str]()
        for tags, patient, study in zip(files, ids, _studies(usable, list(map(reading, ids))), strict=True):
            name = study.removeprefix("~") or spellings.setdefault(reading(patient), patient)
            self._names[_identity(tags)] = name
            if study:
                self.lone_studies.add(tags.study)
            elif name and tags.study:
                self.studies_of.setdefault(name, set()).add(tags.study)

    def name(self, path: Path) -> str:
        """The group of one of the files; empty if it has none."""
        return self._names.get(_identity(tags), "") if (tags := tags_of(path)) else ""


def patient_of(path: Path) -> str:
    """The patient id of a DICOM file; empty for any other file."""
    tags = tags_of(path)
    return tags.patient if tags else ""


def _names_somebody(tags: _Tags) -> bool:
    return id_key(tags.patient) not in _ANONYMOUS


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
    by_owner = lists_by_key((owner, own) for owner, own in zip(owners, ids, strict=True) if own)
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
