"""Hooks of MkDocs that make a site of the Markdown files, which are written to be read in the repository.

The README becomes the home page, and its lists of pages become the navigation. Files outside docs/ that a page links
to are copied into the site: Markdown as pages, and everything else as plain text.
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

FOLDERS = {"reference": "Reference", "methods": "All methods", "plugins": "Other plugins"}
"""Folders of docs/ whose pages the README need not name, and the sections that they go into."""

LINK = re.compile(r"(?ms)^ *```.*?^ *```$|`[^`\n]*`|\]\((?![a-z]+:)(?P<path>[^)\s#]+)")
"""The path of a relative link. Code is matched too, so that nothing in it is taken for a link."""


class NoInlineHtml(Extension):
    """Keeps a placeholder such as <style> in the help of a command as text. As a tag it would hide the page."""

    def extendMarkdown(self, md: Markdown) -> None:
        md.inlinePatterns.deregister("html")


def on_config(config: MkDocsConfig) -> None:
    """Set the navigation, and how Markdown is read."""
    config.markdown_extensions.append(NoInlineHtml())
    config.nav = navigation((ROOT / "README.md").read_text(encoding="utf-8"))


def on_files(files: Files, config: MkDocsConfig) -> Files:
    """Add the README, and all files outside docs/ that can be reached by links."""
    waiting = ["README.md", *(f"docs/{file.src_uri}" for file in files.documentation_pages())]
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


def navigation(readme: str) -> list[Any]:
    """A section for the guide, for each row of the README's table of pages, and for each of FOLDERS."""
    steps = guide(readme)
    sections: dict[str, list[Any]] = {"Guide": [{title: place(path)} for title, path in steps.items()]}
    listed = set(steps.values())
    for topic, cell in re.findall(r"(?m)^\| (.+?) \| (.*\]\(.*) \|$", readme.partition("\n## Documentation\n")[2]):
        for title, path in re.findall(r"\[([^]]+)\]\(([^)#]+\.md)\)", cell):
            if path not in listed:
                sections.setdefault(topic, []).append({_capitalised(title): place(path)})
                listed.add(path)
    for folder, topic in FOLDERS.items():
        paths = (f"docs/{folder}/{page.name}" for page in sorted((ROOT / "docs" / folder).glob("*.md")))
        sections.setdefault(topic, []).extend(place(path) for path in paths if path not in listed)
    return [{"Home": "index.md"}, *({topic: pages} for topic, pages in sections.items())]


def guide(readme: str) -> dict[str, str]:
    """The path of each page in the README's numbered list, by its number and title."""
    steps = re.findall(r"(?m)^(\d+\. )\[([^]]+)\]\(([^)]+)\)$", readme)
    return {number + title: path for number, title, path in steps}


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


def _capitalised(title: str) -> str:
    """A title for the navigation. The name of a file or a plugin keeps its spelling."""
    return title.replace("`", "") if title.startswith("`") else title[0].upper() + title[1:].replace("`", "")
