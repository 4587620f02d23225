"""The loop reads the same entries again, whatever its Redis has lost."""

from hypothesis import given
from hypothesis import strategies as st

from quorate.infra.state_store.stream import START, Entry, position
from quorate.infra.state_store.stream_copy import CopiedStream

BATCH = 2


class Forgetful:
    """A stream that returns few entries at a time."""

    def __init__(self):
        self.entries, self.count = [], 0

    def append(self, run, author, body):
        self.count += 1
        self.entries.append(Entry(str(self.count), 0.0, author, body))
        return self.entries[-1]

    def read(self, run, after, until):
        return [entry for entry in self.entries if position(entry.id) > position(after)][:BATCH]

    def trim(self, run, upto):
        self.entries = [entry for entry in self.entries if position(entry.id) > position(upto)]


def read_all(stream, cursor):
    found = []
    while entries := stream.read("run", found[-1].id if found else cursor, 0.0):
        found += entries
    return found


@given(st.lists(st.sampled_from(["answer", "decide", "read", "lose", "commit"]), max_size=30))
def test_a_replay_has_all_that_the_loop_has_read_or_decided_and_all_that_the_server_has(steps):
    server = Forgetful()
    stream, cursor, committed, known = CopiedStream(server), START, START, set()
    for step in steps:
        if step == "answer":
            server.append("run", "manifest", "")
        elif step == "decide":
            known.add(stream.append("run", "decision", ""))
        elif step == "read" and (entries := stream.read("run", cursor, 0.0)):
            known.update(entries)
            cursor = entries[-1].id
        elif step == "lose":
            del server.entries[-2:]
        elif step == "commit":
            stream.trim("run", committed := cursor)
    expected = [entry for entry in known.union(server.entries) if position(entry.id) > position(committed)]
    assert read_all(stream, committed) == sorted(expected, key=lambda entry: position(entry.id))


def test_the_copy_forgets_what_a_commit_holds():
    stream = CopiedStream(Forgetful())
    first, second = (stream.append("run", "decision", body) for body in "ab")
    read_all(stream, START)
    stream.trim("run", first.id)
    assert read_all(stream, START) == [second]
