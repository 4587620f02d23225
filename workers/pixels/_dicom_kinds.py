"""The few tags of a DICOM file that say whom it shows and what kind of picture it is. They never leave a site."""

from dataclasses import dataclass
from typing import Any, Self

SEGMENTATION, CAPTURE = "1.2.840.10008.5.1.4.1.1.66.", "1.2.840.10008.5.1.4.1.1.7."
"""How the classes of segmentations and of secondary captures begin."""

IMAGE_TYPES = {
    "localizers": {"LOCALIZER", "SCOUT", "TOPOGRAM"},
    "screenshots": {"SCREEN SAVE", "SCREENSAVE", "SCREENSHOT", "DOSE_INFO", "DOSE REPORT", "CT_SOM5 PROT"},
}
"""Values of ImageType."""


@dataclass(frozen=True, repr=False, slots=True)
class Tags:
    """An empty text is a missing tag. kind: what the file is if it is no scan. is_capture: a secondary capture."""

    patient: str
    issuer: str
    study: str
    series: str
    kind: str
    is_capture: bool

    @classmethod
    def of(cls, dataset: Any) -> Self:
        """The tags in a data set of pydicom."""

        def text(name: str) -> str:
            return str(dataset.get(name) or "").strip()

        types = dataset.get("ImageType") or ()
        types = {str(name).strip().upper() for name in ([types] if isinstance(types, str) else types)}
        kind = next((kind for kind, names in IMAGE_TYPES.items() if names & types), "")
        sop_class = f"{text('SOPClassUID')}."
        is_segmentation = sop_class.startswith(SEGMENTATION) or text("Modality") == "SEG"
        return cls(
            patient=text("PatientID"),
            issuer=text("IssuerOfPatientID"),
            study=text("StudyInstanceUID"),
            series=text("SeriesInstanceUID"),
            kind="segmentations" if is_segmentation else kind,
            is_capture=sop_class.startswith(CAPTURE),
        )
