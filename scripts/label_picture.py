"""Takes docs/images/label-page.png, with drawn images: python -m scripts.label_picture"""

import shutil
import tempfile
from collections.abc import Sequence
from pathlib import Path
from random import Random

from PIL import Image
from playwright.sync_api import ViewportSize, sync_playwright

from quorate.data.shapes import generator
from tests.support.label_page import served

PICTURE = Path(__file__).parents[1] / "docs" / "images" / "label-page.png"
WINDOW = ViewportSize(width=1000, height=540)
CLASSES = ("house", "tree", "boat")
BATCH = 20
ANSWERS = 107


def drawn(folder: Path, classes: Sequence[str], per_class: int) -> dict[str, str]:
    """Draw a flat folder whose names say nothing, and return the class of each file."""
    folder.mkdir()
    things = [(thing, number) for thing in classes for number in range(per_class)]
    Random(0).shuffle(things)
    for place, (thing, number) in enumerate(things):
        Image.fromarray(generator.image(0, "cartoon", thing, number)).save(folder / f"{place:03}.png")
    return {f"{place:03}.png": thing for place, (thing, _) in enumerate(things)}


def main(folder: Path) -> None:
    truth = drawn(folder, CLASSES, 100)
    with served(folder, CLASSES, BATCH) as server, sync_playwright() as playwright:
        session = server.session
        for given in range(ANSWERS):
            image = session.batch().open[0]
            if given % BATCH == 0:
                session.wait_for_accuracy()
            session.answer(image, truth[session.path(image).name])
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium-headless-shell"))
        page = browser.new_page(viewport=WINDOW, color_scheme="light")
        page.goto(server.url)
        page.locator("#batch img[src]").nth(BATCH - 1).wait_for()
        page.locator("#view[aria-busy=false]").wait_for()
        page.screenshot(path=PICTURE)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        main(Path(temporary, "images"))
