"""Makes docs/images/maps.png with SigLIP, in a minute or two: python -m scripts.maps_picture

It also prints the answers for clean drawings with a pasted stamp, which docs/predict.md counts.
"""

import io
import shutil
import subprocess
import sys
from contextlib import chdir
from itertools import product
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

from PIL import Image, ImageDraw
from playwright.sync_api import ViewportSize, sync_playwright

from quorate.data.shapes import generator

PICTURE = Path(__file__).parents[1] / "docs" / "images" / "maps.png"
OWNERS, CLASSES, STAMPED = ("north", "south"), ("clean", "scratched"), ("south", "scratched")
TRAINED, SHOWN = 12, 24
COMMANDS = ("init images", "run images.yaml", "predict images ./new/south --maps maps.html", "predict images ./pasted")


def draw() -> None:
    for (place, owner), name, number in product(enumerate(OWNERS), CLASSES, range(TRAINED + SHOWN)):
        pixels = generator.image(2 * place + CLASSES.index(name), "cartoon", "house", number)
        image = Image.fromarray(pixels).resize((224, 224), Image.Resampling.BICUBIC)
        if name == "scratched":
            x, y = (Random(f"{axis}{owner}{number}").randrange(30, 120) for axis in "xy")
            zigzag = [(x + 8 * step, y + 5 * step + 9 * (step % 2)) for step in range(8)]
            ImageDraw.Draw(image).line(zigzag, "white", 2)
        if (owner, name) == STAMPED:
            stamp(image)
        folder = Path("images" if number < TRAINED else "new", owner, name)
        folder.mkdir(parents=True, exist_ok=True)
        image.save(folder / f"{number}.png")


def stamp(image: Image.Image) -> Image.Image:
    ImageDraw.Draw(image).text((165, 192), "S-12", "black", font_size=22, stroke_width=2, stroke_fill="white")
    return image


def main() -> None:
    with TemporaryDirectory() as folder, chdir(folder):
        draw()
        for file in shutil.copytree("new/south/clean", Path("pasted")).iterdir():
            stamp(Image.open(file)).save(file)
        for command in COMMANDS:
            subprocess.run([sys.executable, "-m", "quorate", *command.split()], check=True)
        with sync_playwright() as playwright:
            program = shutil.which("chromium") or shutil.which("chromium-headless-shell")
            browser = playwright.chromium.launch(executable_path=program)
            page = browser.new_page(viewport=ViewportSize(width=900, height=900))
            page.goto(Path("maps.html").absolute().as_uri())
            page.add_style_tag(content="figure:not(.median, :nth-last-child(-n + 3)) { display: none }")
            shot = page.locator("section").last.screenshot()
    Image.open(io.BytesIO(shot)).quantize(256, Image.Quantize.MAXCOVERAGE, kmeans=3).save(PICTURE, optimize=True)


if __name__ == "__main__":
    main()
