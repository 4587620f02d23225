"""Hooks of MkDocs that make a site of the Markdown files, which are written to be read in the repository.

The README becomes the home page. Files outside docs/ that a page links to are copied into the site: Markdown as pages,
and everything else as plain text.
"""

import posixpath
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from markdown import Extension, Markdown
from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files, InclusionLevel
from mkdocs.structure.pages import Page

ROOT = Path(__file__).parent.parent

FOLDERS = {"methods": "All methods", "plugins": "Other plugins"}
"""Folders of docs/ with a generated page for each plugin or family, and the titles of their sections."""

LINK = re.compile(r"(?ms)^ *```.*?^ *```$|`[^`\n]*`|\]\((?![a-z]+:)(?P<path>[^)\s#]+)")
"""The path of a relative link. Code is matched too, so that nothing in it is taken for a link."""


class NoInlineHtml(Extension):
    """Keeps a placeholder such as <style> in the help of a command as text. As a tag it would hide the page."""

    def extendMarkdown(self, md: Markdown) -> None:
        md.inlinePatterns.deregister("html")


def on_config(config: MkDocsConfig) -> None:
    """Complete the navigation, and set how Markdown is read."""
    config.markdown_extensions.append(NoInlineHtml())
    config.nav = [*(config.nav or []), *generated_sections()]


def on_files(files: Files, config: MkDocsConfig) -> Files:
    """Add the README, the security policy, and all files outside docs/ that can be reached by links."""
    waiting = ["README.md", "SECURITY.md", *(f"docs/{file.src_uri}" for file in files.documentation_pages())]
    seen = set(waiting)
    while waiting:
        source = waiting.pop()
        if not source.startswith("docs/"):
            files.append(_copy(source, config))
        if source.endswith(".md"):
            new = {target for target in _targets(source) if not target.startswith("docs/")} - seen
            seen |= new
            waiting += sorted(new)
    return files


def on_page_markdown(markdown: str, page: Page, **_: Any) -> str:
    """Point the links of a page to the places that their targets have in the site."""
    source = Path(page.file.abs_src_path or "").relative_to(ROOT).as_posix()
    return relinked(markdown, source)


def generated_sections() -> list[dict[str, list[str]]]:
    """A section of the navigation for each of FOLDERS, so that a new plugin needs no line in mkdocs.yml."""
    return [
        {title: sorted(f"{folder}/{page.name}" for page in (ROOT / "docs" / folder).glob("*.md"))}
        for folder, title in FOLDERS.items()
    ]


def place(source: str) -> str:
    """The path in the site of a file of the repository."""
    if source == "README.md":
        return "index.md"
    if source.startswith("docs/"):
        return source.removeprefix("docs/")
    visible = re.sub(r"(^|/)\.", r"\1", source)  # web servers hide names that begin with a dot
    return f"repository/{visible}" if source.endswith(".md") else f"repository/{visible}.txt"


def relinked(markdown: str, source: str) -> str:
    """The text of the file `source`, with links that work in the site."""

    def moved(match: re.Match[str]) -> str:
        if not match["path"]:
            return match[0]
        target = place(_resolved(match["path"], source))
        return "](" + posixpath.relpath(target, posixpath.dirname(place(source)) or ".")

    return LINK.sub(moved, markdown)


def _copy(source: str, config: MkDocsConfig) -> File:
    """A file of the repository as one of the site. A folder becomes a list of its files."""
    path, hidden = ROOT / source, InclusionLevel.NOT_IN_NAV
    if path.is_dir():
        listing = sorted(f"{file.relative_to(ROOT).as_posix()}\n" for file in path.iterdir())
        return File.generated(config, place(source), content="".join(listing), inclusion=hidden)
    return File.generated(config, place(source), abs_src_path=str(path), inclusion=hidden)


def _targets(source: str) -> Iterator[str]:
    """What a page links to, if it exists. MkDocs reports the other links."""
    matches = LINK.finditer((ROOT / source).read_text(encoding="utf-8"))
    targets = (_resolved(match["path"], source) for match in matches if match["path"])
    return (target for target in targets if (ROOT / target).exists())


def _resolved(link: str, source: str) -> str:
    return posixpath.normpath(posixpath.join(posixpath.dirname(source), link))
