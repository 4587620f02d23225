"""Writes small workbooks of Excel."""

import zipfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from xml.sax.saxutils import escape


def workbook(path: Path, sheets: Mapping[str, Sequence[Sequence[str | float | None]]], **far: str) -> Path:
    """A workbook with text and numbers in its cells. far: what stands in a cell by its name, e.g. XFD9."""
    main = "http://schemas.openxmlformats.org/spreadsheetml/2006/main"
    office = "http://schemas.openxmlformats.org/officeDocument/2006/relationships"

    def linked(kind: str, targets: Mapping[str, str]) -> str:
        links = "".join(f'<Relationship Id="{i}" Type="{office}/{kind}" Target="{t}"/>' for i, t in targets.items())
        return f'<Relationships xmlns="http://schemas.openxmlformats.org/package/2006/relationships">{links}</Relationships>'

    ids = {name: f"r{i}" for i, name in enumerate(sheets, start=1)}
    listed = "".join(f'<sheet name="{escape(name)}" sheetId="{i[1:]}" r:id="{i}"/>' for name, i in ids.items())
    with zipfile.ZipFile(path, "w", zipfile.ZIP_DEFLATED) as file:
        file.writestr("_rels/.rels", linked("officeDocument", {"r1": "xl/workbook.xml"}))
        file.writestr(
            "xl/workbook.xml", f'<workbook xmlns="{main}" xmlns:r="{office}"><sheets>{listed}</sheets></workbook>'
        )
        file.writestr("xl/_rels/workbook.xml.rels", linked("worksheet", {i: f"{i}.xml" for i in ids.values()}))
        for name, i in ids.items():
            cells = {f"{chr(65 + c)}{r}": v for r, row in enumerate(sheets[name], start=1) for c, v in enumerate(row)}
            rows = "".join(f"<row>{_cell(at, value)}</row>" for at, value in (cells | far).items() if value is not None)
            file.writestr(f"xl/{i}.xml", f'<worksheet xmlns="{main}"><sheetData>{rows}</sheetData></worksheet>')
    return path


def _cell(at: str, value: str | float) -> str:
    if isinstance(value, str):
        return f'<c r="{at}" t="inlineStr"><is><t>{escape(value)}</t></is></c>'
    return f'<c r="{at}"><v>{value!r}</v></c>'
