"""Checks that the commits, the journal, the blobs and the report of a run agree, for `quorate audit`.

Only reads, and takes no lease: so it can check a run that is still going on.
"""

import json
from collections.abc import Iterator
from pathlib import Path

from pydantic import ValidationError

from quorate.compute.tensors import fingerprint, metadata, unpack
from quorate.infra.disk import files
from quorate.infra.disk.file_status import exists
from quorate.learning.inference.adapter_file import LARGEST as LARGEST_ADAPTER
from quorate.orchestrator.audit.commit_rules import CommitCheck, ledger_differences
from quorate.orchestrator.audit.event_rules import History
from quorate.orchestrator.storage import journal, keys
from quorate.orchestrator.storage.commits import KEEP_EVERY, LARGEST, Commits
from quorate.schemas.base import Frozen
from quorate.schemas.errors import BlobCorrupt, BlobError, BlobMissing, CodecError
from quorate.schemas.messages import OWN, BlobRef
from quorate.schemas.report import Report
from quorate.schemas.run_records import Cleared, Commit, Final, read_event


class AuditResult(Frozen):
    """The result of an audit. counted: updates in all versions. ended: null while the run goes on."""

    run: str
    versions: int
    counted: int
    ended: str | None
    violations: tuple[str, ...]

    @property
    def line(self) -> str:
        """The result in one line, if no rule is broken."""
        end = self.ended or "not ended yet"
        return f"{self.run}: {self.versions} versions, {self.counted} updates counted once, none missing ({end})"


def audit(commits: Commits) -> AuditResult:
    """Check a run in the object store."""
    history, violations, last = History(), list[str](), None
    kept: list[BlobRef] = []
    for number, key in enumerate(commits.blobs.keys(keys.versions(commits.run))):
        try:
            commit = commits.read(key)
            for event in commits.events(commit.journal):
                history.add(event)
        except (BlobError, ValidationError) as e:
            violations.append(f"version {number}: {key} cannot be read: {_first_line(e)}")
            return _result(commits.run, history, violations)
        violations.extend(f"version {number}: {what}" for what in CommitCheck(last, commit, history).violations(number))
        kept.extend(commit.models.get(number, {}).values() if number % KEEP_EVERY == 0 else ())
        last = commit
    final = commits.final()
    missing = _missing_blobs(commits, last, kept, ended=final is not None) if last else []
    if missing and last == commits.last():  # otherwise the run went on meanwhile and has deleted them
        violations.extend(missing)
    if final is not None:
        violations.extend(_check_end(commits, final, history, last))
    return _result(commits.run, history, violations)


def audit_folder(folder: Path) -> AuditResult:
    """Check the journal, the report and the adapter in `runs/<name>/`."""
    history, violations = History(), list[str]()
    try:
        for number, line in enumerate(journal.lines(folder), start=1):
            try:
                history.add(read_event(line))
            except ValidationError as e:
                violations.append(f"journal.jsonl: line {number} cannot be read: {_first_line(e)}")
    except OSError as e:
        violations.append(f"journal.jsonl cannot be read: {e.strerror}")
    if history.end is None:
        violations.append("journal.jsonl: the run has no end")
    try:
        report = Report.model_validate_json(files.read_whole(folder / "report.json", LARGEST))
        adapter = folder / "adapter.safetensors"
        sha256 = _first_sha256(files.read_whole(adapter, LARGEST_ADAPTER)) if exists(adapter) else None
    except (OSError, ValidationError, CodecError) as e:
        violations.append(f"report or adapter cannot be read: {_first_line(e)}")
    else:
        violations.extend(ledger_differences(report.ledger, history.ledger(), "report.json", "the journal"))
        if sha256 != report.adapter_sha256:
            violations.append("adapter.safetensors is not the adapter of report.json")
    return _result(folder.name, history, violations)


def _first_sha256(adapter: bytes) -> str:
    """The hash of its tensors; or the one that they had, if it is intact and `delete --keep-result` has trimmed it."""
    found = fingerprint(unpack(adapter))
    facts = metadata(adapter)
    return facts.get("cut_from", found).strip('"') if facts.get("sha256") == json.dumps(found) else found


def _result(run: str, history: History, violations: list[str]) -> AuditResult:
    status = history.end.facts.get("status") if history.end else None
    return AuditResult(
        run=run,
        versions=history.version,
        counted=len(history.counted),
        ended=status if isinstance(status, str) else None,
        violations=(*history.violations, *violations),
    )


def _check_end(commits: Commits, final: Final, history: History, last: Commit | None) -> Iterator[str]:
    try:
        for event in commits.events(final.journal):
            history.add(event)
    except (BlobError, ValidationError) as e:
        yield f"the journal of the end cannot be read: {_first_line(e)}"
        return
    end = history.end
    if end is None:
        yield "final.json is there, but the journal has no end"
        return
    if (end.facts.get("status"), end.facts.get("reason"), end.version) != (final.status, final.reason, final.version):
        yield "final.json and the journal disagree on how the run ended"
    if final.version != (last.version if last else 0):
        yield f"final.json names version {final.version}, which is not the last commit"
    standing = {(a.task_id, a.client) for a in last.accepted} if last else set()
    if final.status == "finished" and not final.reason and set(history.pending) != standing:
        yield f"{len(set(history.pending) ^ standing)} updates were accepted after the last version"


def _missing_blobs(commits: Commits, last: Commit, kept: list[BlobRef], *, ended: bool) -> list[str]:
    """Blobs that this commit needs and that are missing or damaged."""
    cleared = commits.cleared()
    models = [*(blob for of in last.models.values() for blob in of.values()), *kept, *last.validation.blobs]
    needed = [*map((cleared or Cleared()).in_place_of, models), last.setting]
    if not cleared:
        needed += [*last.private.values(), *last.server_blobs]
        needed += [last.restart.server] if last.restart and last.restart.server else []
    if not ended:
        needed += [a.update for a in last.accepted]
        needed += [blob for task in last.open for blob in task.private.values()]
    violations = []
    for blob in dict.fromkeys(needed):
        try:
            if not blob.key.startswith(OWN):
                commits.blobs.get(blob)
        except (BlobMissing, BlobCorrupt) as e:
            violations.append(f"version {last.version}: {blob.key} is needed: {e.message}")
    return violations


def _first_line(error: Exception) -> str:
    return str(error).splitlines()[0][:200]
