"""Causes are stored and sent as sentences, so every release must write and read the same ones."""

import pytest

from quorate.schemas.causes import Cause, classify

KEY_EXPIRED = "the S3 key that signed the URL has expired or was revoked"
OVERDUE = "did not finish within the deadline"

# The sentences of release 0.38, with what they have in their gaps. Stored runs and workers use them: never change one.
RELEASED = [
    (Cause.ALL_ATTEMPTS, "worker gone (3 attempts)", ("worker gone", "3")),
    (Cause.WORKER_GONE, "worker gone", ()),
    (Cause.LOST_ON_THE_WAY, "lost on the way", ()),
    (Cause.KEYS_RENEWED, f"grant: {KEY_EXPIRED}", ()),
    (Cause.NEVER_BEGUN, "deadline: no worker has begun it within 32 s", ("32",)),
    (Cause.NOT_BEGUN, "no worker has begun it in time", ()),
    (Cause.OFFLINE, "the site is offline", ()),
    (Cause.REMOVED, "the site was removed", ()),
    (Cause.RUN_ON_HOLD, "the run is on hold", ()),
    (Cause.GIVEN_UP, "given up", ()),
    (Cause.TOO_STALE, "too stale", ()),
    (Cause.MOVED, "moved", ()),
    (Cause.STILL_ENCODING, "still encoding images: 1,200 left, up to 3 min", (": 1,200 left, up to 3 min",)),
    (Cause.OVERDUE, f"{OVERDUE} of 60 s (rounds.deadline_s)", (" of 60 s (rounds.deadline_s)",)),
    (Cause.OVERDUE_WITH_CODE, f"infra: {OVERDUE} of 60 s (rounds.task_s)", ("infra: ", " of 60 s (rounds.task_s)")),
    (Cause.DISK_FULL, "infra: its disk is full", ("infra: ",)),
    (Cause.QUOTA_USED, "infra: its disk quota is used up", ("infra: ",)),
    (Cause.KEY_EXPIRED, f"GET answered 400: {KEY_EXPIRED}", ("GET answered 400: ",)),
    (Cause.WITH_ADVICE, "no images (check data.root)", ("no images (check data.root",)),
]
SETS = (Cause,)
CAUSES = [cause for causes in SETS for cause in causes]


def name_of(cause):
    return f"{type(cause).__name__}.{cause.name}"


@pytest.mark.parametrize("cause", CAUSES, ids=name_of)
def test_every_cause_is_read_back_from_its_own_words(cause):
    details = ("first", "second")[: cause.value.count("{}")]
    words = cause.words(*details)
    assert classify(type(cause), words) is cause
    assert cause.details(words) == details


@pytest.mark.parametrize(("cause", "sentence", "details"), RELEASED, ids=[name_of(row[0]) for row in RELEASED])
def test_a_released_sentence_is_still_read_and_written(cause, sentence, details):
    assert classify(type(cause), sentence) is cause
    assert cause.details(sentence) == details
    assert cause.words(*details) == sentence


def test_the_sentence_of_every_cause_is_pinned():
    pinned = {name_of(cause) for cause, _, _ in RELEASED}
    assert pinned == {name_of(cause) for cause in CAUSES if cause.name != "OTHER"}


@pytest.mark.parametrize("causes", SETS)
@pytest.mark.parametrize("words", ["", "out of memory", "two\nlines", "{0} {} .* [", "worker gone again"])
def test_any_other_text_has_the_last_cause(causes, words):
    assert classify(causes, words) is causes.OTHER
    assert causes.OTHER.words(words) == words


def test_a_sentence_of_another_cause_has_no_details():
    assert Cause.ALL_ATTEMPTS.details("worker gone") == ()


def test_the_last_attempt_counts_before_the_reason_for_which_it_has_failed():
    assert classify(Cause, f"infra: {OVERDUE} of 60 s (rounds.deadline_s) (3 attempts)") is Cause.ALL_ATTEMPTS


def test_a_huge_text_is_read():
    huge = "a line of a traceback (one of many)\n" * 40_000 + "and no more"
    assert [classify(causes, huge) for causes in SETS] == [causes.OTHER for causes in SETS]
    assert classify(Cause, f"{huge}its disk is full") is Cause.DISK_FULL
    assert Cause.STILL_ENCODING.details(f"still encoding images{huge}") == (huge,)
