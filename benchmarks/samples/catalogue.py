"""Each set's sources, encoding and checksum. The published figures rest on exactly these bytes."""

from dataclasses import dataclass

from PIL.Image import Resampling

from benchmarks.samples import labels


@dataclass(frozen=True)
class Sample:
    """A set, and how its images become JPEG files.

    side: the short side of every image, in pixels. By default, larger images are reduced to 256.
    optimises: whether each file gets its own Huffman tables.
    copies_small: whether images of at most 256 pixels on both sides are copied as they are.
    """

    name: str
    checksum: str
    resampling: Resampling = Resampling.BICUBIC
    side: int | None = None
    quality: int = 90
    optimises: bool = False
    copies_small: bool = False
    table: labels.Table | None = None


SAMPLES = {
    sample.name: sample
    for sample in (
        Sample("blood-cells", "793545298cc76caf", Resampling.LANCZOS),
        Sample("pacs", "0d70fa4f92aa243c", copies_small=True),
        Sample("solar-cells", "657daab7f8d0c4b7"),
        Sample("cracks", "e280c4c13fc0d3d7", Resampling.LANCZOS, side=128),
        Sample("brain-mri", "0283a2200b82b166", copies_small=True),
        Sample("eurosat", "e35058daad720c20", copies_small=True),
        Sample("steel", "e474d3d7e0a4d6c1"),
        Sample("trashnet", "f6a58e35b43bc69e"),
        Sample("groceries", "16f0d68d74e5989d", Resampling.LANCZOS, optimises=True, quality=88),
        Sample("chest-labels", "4b3222fe7613f63f", Resampling.LANCZOS, optimises=True, table=labels.CHEST),
        Sample("aerial-labels", "2c01e2616f3c2f10", Resampling.LANCZOS, optimises=True, table=labels.AERIAL),
    )
}

# The account on GitHub and the commit, by the repository's name.
REPOSITORIES = {
    "AAI3001_EuroSAT": ("wongyufei1", "ec3907fd9a75"),
    "BCCD_Dataset": ("Shenggan", "d272fb14cdff"),
    "bigearth.eu": ("rsim-tu-berlin", "0b0d5aef0ac7"),
    "Brain-Tumor-Classification-DataSet": ("SartajBhuvaji", "3ea9f4eae54c"),
    "CheXNet": ("arnoweng", "3d45ee77e2cf"),
    "crack_detection_CNN_masonry": ("dimitrisdais", "83c371c70a27"),
    "CrackForest-dataset": ("cuilimeng", "ed57c2d96754"),
    "Cracks-and-Potholes-in-Road-Images-Dataset": ("biankatpas", "1f200541d2e8"),
    "elpv-dataset": ("zae-bayern", "411fd729dad1"),
    "GNR638_Assignment1": ("siddhant3c", "e6ad4f752b24"),
    "GroceryStoreDataset": ("marcusklasson", "fc80ba90f803"),
    "Homework3-PACS": ("MachineLearning2020", "d586a6cf3db8"),
    "reproduce-chexnet": ("jrzech", "a011a9ab108c"),
    "segmentation_WBC": ("zxaoyou", "fa9c01622f52"),
    "Trash-Classification-": ("congduytran12", "00212f2c18dc"),
    "YOLOv3_PyTorch": ("duanhan123", "3d2a7e486d31"),
}
