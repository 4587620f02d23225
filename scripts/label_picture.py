"""Takes docs/images/label-page.png, with drawn images: python -m scripts.label_picture"""

import shutil
import tempfile
from pathlib import Path

from playwright.sync_api import ViewportSize, sync_playwright

from tests.support.label_page import drawn, served

PICTURE = Path(__file__).parents[1] / "docs" / "images" / "label-page.png"
WINDOW = ViewportSize(width=1000, height=540)
CLASSES = ("house", "tree", "boat")
BATCH = 20
ANSWERS = 107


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
