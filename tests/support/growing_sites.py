"""Sites whose images change between masked runs."""

import random
import shutil

import pytest
from PIL import Image

from tests.support.four_sites import FOUR, four, joint

CLASSES = ("blue", "green")


def add_images(sites, site, count, classes=CLASSES, stem="new"):
    """Add so many images of each class, which no other site or call has."""
    for name in classes:
        folder = sites.images / site / name
        folder.mkdir(parents=True, exist_ok=True)
        for number in range(count):
            noise = random.Random(f"{site} {name} {stem} {number}").randbytes(192)
            Image.frombytes("RGB", (8, 8), noise).save(folder / f"{stem}{number}.png")


def grow(sites, names, count, classes=CLASSES, stem="new"):
    for site in names:
        add_images(sites, site, count, classes, stem)


def replace_images(sites, names, count, stem="other"):
    for site in names:
        shutil.rmtree(sites.images / site, ignore_errors=True)
    grow(sites, names, count, stem=stem)


def logistic(**changes):
    document = {"method": "logistic", "secure_aggregation": True, "rounds": {"versions": 1}}
    return joint(**document | {"use_all_labels": True, "pause_s": 1000} | changes)


def news(outcome):
    return [(found.kind, *found.sites) for found in outcome.report.exposures if not found.is_earlier]


@pytest.fixture
def sites(tmp_path, monkeypatch):
    """Four sites with ten images of each class."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_BLOBS", f"file:{tmp_path / 'blobs'}")
    found = four(tmp_path, tmp_path / "images")
    grow(found, FOUR, 10, stem="old")
    return found
