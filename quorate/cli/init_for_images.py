"""`quorate init` with images: proposes how to read them, asks if that is in doubt, and writes the file."""

import os
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

import click

from quorate.api import confirmation_page
from quorate.cli import choosing
from quorate.cli._replacing import write_file, write_site_file
from quorate.data._opened_once import remembering_files
from quorate.discovery.options import Option
from quorate.discovery.reading import Choices
from quorate.discovery.show.new_experiment import Proposal, Training, propose, propose_site, run_name
from quorate.discovery.show.open_question import open_question
from quorate.infra import settings
from quorate.infra.disk.file_status import path_from
from quorate.infra.terminal.formatting import counted, echo, plain, print_error
from quorate.schemas.advice import Command, advise
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.policy import Level
from quorate.use.labelled.source import Labelled
from quorate.use.review.checked import unused_corrections

_MOST_ERRORS = 10


@dataclass(frozen=True)
class NewFile:
    """The experiment, or the site's file, that is to be written for some images. level: that of a site, if named."""

    images: Path
    target: Path
    training: Training
    is_site: bool
    level: Level | None = None

    def propose(self, choices: Choices, *, choose: bool, fields: bool) -> Proposal:
        """Read the images, and print what was found. choose: ask for the roles. Raises DataError."""
        public = self.training.read_public()
        try:
            proposal = self._agreed(choices, choose=choose)
        except DataError as e:
            raise _last_of(e) from None
        for line in (*proposal.lines(fields=fields), *self._unused_corrections(proposal), *public):
            choosing.echo(line)
        return proposal

    def write(self, proposal: Proposal) -> None:
        """Write the file and its page, and say what comes next."""
        page = confirmation_page.page_beside(self.target)
        file = plain(str(self.target))
        if proposal.confirmation:
            confirmation_page.write_confirmation(proposal.confirmation, run_name(self.images), page)
        if self.is_site:
            write_site_file(self.target, proposal.text, self.level)
        else:
            write_file(self.target, proposal.text)
        classes = counted(len(proposal.owners.classes), "class") if proposal.owners.classes else "captions"
        click.echo(f"\nwrote {plain(str(self.target))}: {counted(len(proposal.owners.clients), 'owner')}, {classes}")
        choosing.echo(f"look at {page}")
        choosing.echo("to correct it, repeat with --force --role; --fields lists the choices")
        if self.is_site:
            echo("next: " + Command("check", file))
        else:
            for line in (*proposal.backbone.splitlines(), *proposal.privacy):
                choosing.echo(line)
            echo(advise("next: {}, then {}", Command("check", file), Command("run", file)))

    def _agreed(self, choices: Choices, *, choose: bool = False) -> Proposal:
        """The proposal. In a terminal, questions are asked."""
        path, cache = path_from(self.target.absolute().parent, self.images), settings.read().cache
        with remembering_files():
            try:
                if self.is_site:
                    found = propose_site(self.images, path, cache, choices)
                else:
                    found = propose(self.images, path, run_name(self.images), cache, choices, training=self.training)
            except DataError as error:
                option = self._answer(error, choices, choose=choose)
            else:
                if not (choose and found.confirmation):
                    return found
                option = choosing.ask_roles(found.confirmation.rows, found.confirmation.files)
        return self._agreed(option.added_to(choices))

    def _answer(self, error: DataError, choices: Choices, *, choose: bool) -> Option:
        """Show what is known, also on the page, and ask. Raises that error if nobody can answer."""
        error.message = error.message.replace(f"{os.getcwd()}{os.sep}", "")
        question = open_question(error, self.images, choices, settings.read().cache, is_site=self.is_site)
        if question is None:
            raise error
        page = confirmation_page.page_beside(self.target) if question.needs_page else None
        try:
            if page:
                confirmation_page.write_question(question, run_name(self.images), page)
        except ConfigError as problem:
            print_error(problem)
            page = None
        return choosing.answer_to(question, page, is_wanted=choose)

    def _unused_corrections(self, proposal: Proposal) -> Iterable[str]:
        if not (proposal.confirmation and proposal.owners.classes):
            return ()
        trial = proposal.confirmation.trial
        return unused_corrections(Labelled(trial.images, trial.data), self.images)


def _last_of(error: DataError) -> DataError:
    """Print all problems but the last, because there is no experiment for which `quorate check` could list them."""
    *first, last = error, *error.others
    for other in first[:_MOST_ERRORS]:
        print_error(other)
    if len(first) > _MOST_ERRORS:
        print_error(f"{len(first) - _MOST_ERRORS} further problems are not shown")
    return last
