"""Rewords hints and notes for callers in Python, who have arguments in place of options."""

import re
from collections.abc import Iterable, Iterator
from contextlib import contextmanager

from quorate.schemas.errors import QuorateError

REWORDED = {
    r"quorate run --resume waits for it": "wait until it has ended, or choose another name",
    r"quorate run --resume ([\w.-]+)": r"the same call with name='\1'",
    r"--plugin (\S+)": r"quorate.load(..., plugins=['\1'])",
    r"--set data\.params\.expect=null": "data={'params': {'expect': None}}",
    r"--data site\.yaml": "site='site.yaml'",
    r"--column '?label=(.+?)'?(?= \(|,|$)": r"columns={'label': '\1'}",
    r"--column '?(\w+)=(.*?)'?(?= \(| or | --|$)": r"columns={'\1': '\2'}",
    r"\} columns=\{": ", ",
    r"--role '?(\w+)=(.*?)'?(?= \(| or | --|$)": r"roles={'\1': '\2'}",
    r"\} roles=\{": ", ",
    r"--rename '?(.+?)=(.+?)'?(?= \(| or | --|$)": r"rename={'\1': '\2'}",
    r"\} rename=\{": ", ",
    r"--encoding ([\w-]+)": r"encoding='\1'",
    r"use --(method|backbone) ([\w./-]+)": r"use \1='\2'",
    r"--public FOLDER": "public=FOLDER",
    r"(leave out|or) --(public|epsilon)\b": r"\1 \2",
    r"--method\b": "method",
    r"--layout ": "layout=",
    r"--keep-shares\b": "keep_shares=True",
    r"--share CLASS=0\.05": "shares={CLASS: 0.05}",
    r"--onnx\b": "onnx=True",
    r"--root\b": "root=",
    r"(?<!\S)--name\b": "name",
    r"(?<!\S)--(variant|owner|group|client|weights)\b": r"quorate.load(..., \1=)",
}

FOR_DATASETS = {
    r"^(fields;|folders;| ).*": "",
    r"^captions from .*": "the images have captions",
    r"^(\S+ images?( in \S+ groups?)?), (labels from|layout) .*": r"\1",
    r"; from the column .*| from the column '\w+'( of .*\.csv)?": "",
    r" \([^(]*--role class=.*| with --exclude": "",
    r"\([^(]*(--role '?group=|no field keeps).*": "(give the items of one patient or scene the same `group`)",
    r"\([^(]*--role split=\)": "(pass the items without a split, and Quorate makes one)",
    r"\([^(]*--rename .*": "(classes={OLD: NEW} renames them)",
    "add --column labels=NAME": "pass a list of labels",
}


@contextmanager
def python_hints() -> Iterator[None]:
    """Reword the hint of an error that the block raises."""
    try:
        yield
    except QuorateError as error:
        error.hint = for_python(error.hint)
        raise


def for_python(text: str) -> str:
    """The text with Python's arguments in place of the options of a command."""
    for option, argument in REWORDED.items():
        text = "; ".join(re.sub(option, argument, clause) for clause in text.split("; "))
    return text


def for_datasets(lines: Iterable[str]) -> Iterator[str]:
    """What `init` says about the copy of `train`, for a caller who has items and has never seen its table."""
    for line in lines:
        text = line
        for pattern, wording in FOR_DATASETS.items():
            text = re.sub(pattern, wording, text)
        if text:
            yield text
