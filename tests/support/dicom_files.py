"""DICOM files with drawn pixels."""

import io

import numpy as np
from pydicom import Dataset, FileMetaDataset, uid

from tests.support.odd_images import Pixels

SECRET = "Zaphod"
"""Part of every tag that says something about the patient."""


def dataset(pixels: Pixels, photometric: str = "MONOCHROME2", **tags: object) -> Dataset:
    """An uncompressed image of (rows, columns), with frames before and channels after them if it has any."""
    made = Dataset()
    made.file_meta = FileMetaDataset()
    made.file_meta.TransferSyntaxUID = uid.ExplicitVRLittleEndian
    made.SOPClassUID, made.SOPInstanceUID = uid.SecondaryCaptureImageStorage, "2.25.1"
    made.PatientID, made.PatientName, made.InstitutionName = f"{SECRET}-42", f"B^{SECRET}", f"St {SECRET}"
    made.set_pixel_data(np.ascontiguousarray(pixels), photometric, 8 * pixels.itemsize, generate_instance_uid=False)
    made.update(tags)
    return made


def item(**tags: object) -> list[Dataset]:
    """A sequence of one item."""
    made = Dataset()
    made.update(tags)
    return [made]


def written(made: Dataset) -> bytes:
    """The file of a dataset."""
    file = io.BytesIO()
    made.save_as(file, enforce_file_format=True)
    return file.getvalue()


def dicom(pixels: Pixels, photometric: str = "MONOCHROME2", **tags: object) -> bytes:
    """The file of an uncompressed image."""
    return written(dataset(pixels, photometric, **tags))
