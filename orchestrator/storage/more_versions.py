"""Lets a run go on: with more versions, also after it has finished; and with sites, after it has failed without them.

A run with sites may also get more of them, and more time. It goes on from its last commit as if it had never ended.
So its result is that of a run that had as many versions from the start. After its end, a run with sites needs
`rounds.keep_sums` for that.
`quorate run --help` lists the keys that may change.
"""

from quorate.infra.object_store.blobs import BlobStore
from quorate.infra.terminal.formatting import dotted
from quorate.orchestrator.storage import keys
from quorate.orchestrator.storage.cleanup import awaited
from quorate.orchestrator.storage.commits import Commits
from quorate.schemas.base import canonical
from quorate.schemas.errors import ConfigError, QuorumError, RunFailed
from quorate.schemas.experiment import Experiment, Setting
from quorate.schemas.run_records import Commit

COUNTS = ("in_flight", "quorum", "floor")
"""The keys of `rounds` that may grow with the sites."""


def is_extension(known: Experiment, asked: Experiment) -> bool:
    """Whether the experiments differ, and only in what may grow."""
    return canonical(known) != canonical(asked) == canonical(_grown(known, asked))


def conflicts(known: Experiment, asked: Experiment) -> list[str]:
    """The keys that differ in a way that a run cannot follow, such as `seed` or a lower `rounds.versions`."""
    allowed, wanted = (dotted(experiment.model_dump(mode="json")) for experiment in (_grown(known, asked), asked))
    differing = [key for key in allowed | wanted if allowed.get(key) != wanted.get(key)]
    return [key for key in differing if not any(other.startswith(f"{key}.") for other in differing)]


def is_resumable(code: str) -> bool:
    """Whether a run with sites that has ended with this code can go on. One whose merge has failed cannot."""
    return code in (RunFailed.code, QuorumError.code)


def keeps_sums(experiment: Experiment) -> bool:
    """Whether a run still has its sums when it has ended for good. A simulation does, and so does a migrated run."""
    return bool(experiment.rounds.keep_sums or experiment.legacy or not experiment.sites)


def without_sums(run: str) -> ConfigError:
    """Return the error for a finished run that is asked for more, and has deleted its sums."""
    hint = f"start a new run with start_from: {run}; with rounds.keep_sums: true, that one can be extended"
    return ConfigError(f"run {run} cannot go on, because its sums were deleted at its end", hint=hint)


def reopen(commits: Commits, experiment: Experiment) -> None:
    """Let a run go on with this experiment. A crash in between leaves a run that can go on, too.

    Raises ConfigError if the run has failed for good, or if the store lacks what the next version needs.
    """
    final, last = commits.final(), commits.last()
    can_go_on = final and experiment.sites and is_resumable(final.code)
    if final and final.status != "finished" and not can_go_on:
        ended = "has failed" if final.status == "failed" else "was cancelled"
        raise ConfigError(f"run {commits.run} {ended}, so it gets no more versions")
    if commits.cleared():
        raise without_sums(commits.run)
    if final is not None and last is not None and not _is_complete(commits.blobs, last):
        hint = f"start a new run from its result: start_from: {commits.run}"
        raise ConfigError(f"run {commits.run} cannot go on, because its last updates were deleted", hint=hint)
    commits.blobs.delete(keys.final(commits.run))
    commits.blobs.put(keys.experiment(commits.run), canonical(experiment))


def extended(last: Commit, commits: Commits, experiment: Experiment) -> Commit:
    """The last commit, with a setting that tells workers what has grown since.

    `pause_s` alone makes no new setting. Workers do not read it, and a stored setting may lack it.
    """
    setting = Setting.model_validate_json(commits.blobs.get(last.setting))
    grown = _grown(setting.experiment, experiment)
    if grown == setting.experiment.model_copy(update={"pause_s": grown.pause_s}):
        return last
    stored = commits.put_setting(canonical(setting.model_copy(update={"experiment": grown})))
    return last.model_copy(update={"setting": stored})


def _grown(known: Experiment, asked: Experiment) -> Experiment:
    """The known experiment with those values of the other one that may grow, and have.

    The tolerance may fall. So may the floor, unless masks or privacy rest on it.
    """
    growing, changes = ["versions"], dict[str, object]()
    if known.sites and asked.sites:
        growing += ["deadline_s", "retries"]
        changes = {"start_s": max(known.start_s, asked.start_s), "pause_s": asked.pause_s}
        if set(known.sites) < set(asked.sites):
            growing += COUNTS
            changes["sites"] = asked.sites
    larger = {key: max(getattr(known.rounds, key), getattr(asked.rounds, key)) for key in growing}
    if (asked.rounds.tolerance or 0) < (known.rounds.tolerance or 0):
        larger["tolerance"] = asked.rounds.tolerance
    if known.sites and "floor" not in known.protected_counts and asked.rounds.floor < known.rounds.floor:
        larger["floor"] = asked.rounds.floor
    return known.model_copy(update=changes | {"rounds": known.rounds.model_copy(update=larger)})


def _is_complete(blobs: BlobStore, last: Commit) -> bool:
    """Whether the updates that the next version may count are there."""
    uploads = {key for kind in keys.UPLOADS for key in blobs.keys(keys.uploads(last.run, kind))}
    return awaited(last) <= uploads
