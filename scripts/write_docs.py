"""`make docs`: write the generated pages from the code and the stored results. Nothing is measured."""

from pathlib import Path

from benchmarks import page
from benchmarks.photos import page as photos
from benchmarks.stragglers import picture
from scripts import experiment_page, feature_table, name_lists, plugin_pages, reference_pages

DOCS = Path(__file__).parent.parent / "docs"


def main() -> None:
    pages = plugin_pages.pages() | reference_pages.pages() | experiment_page.pages() | feature_table.pages()
    pages |= name_lists.pages()
    for stale in [*DOCS.glob("methods/*.md"), *DOCS.glob("plugins/*.md")]:
        stale.unlink()
    for path, text in pages.items():
        (DOCS / path).parent.mkdir(exist_ok=True)
        (DOCS / path).write_text(text, encoding="utf-8")
    page.write()
    picture.write()
    photos.PAGE.write_text(photos.text(photos.RESULTS), encoding="utf-8")


if __name__ == "__main__":
    main()
