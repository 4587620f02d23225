"""Which answers of a Redis or Valkey mean that it cannot serve for a while."""

import pytest
from redis._parsers.base import BaseParser

from quorate.infra.state_store.redis_state import is_transient, refusal


@pytest.mark.parametrize(
    ("answer", "later"),
    [
        ("NOREPLICAS Not enough good replicas to write.", True),
        ("BUSY Valkey is busy running a script.", True),
        ("LOADING Redis is loading the dataset in memory", True),
        ("MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.", True),
        ("MISCONF Errors writing to the AOF file: No space left on device", True),
        ("READONLY You can't write against a read only replica.", True),
        ("OOM command not allowed when used memory > 'maxmemory'.", True),
        ("CLUSTERDOWN The cluster is down", True),
        ("TRYAGAIN Multiple keys request during rehashing of slot", True),
        ("BUSYGROUP Consumer Group name already exists", False),
        ("BUSYKEY Target key name already exists.", False),
        ("WRONGTYPE Operation against a key holding the wrong kind of value", False),
        ("NOPERM User half has no permissions to run the 'set' command", False),
        ("NOAUTH Authentication required.", False),
        ("ERR unknown command 'XADD'", False),
    ],
)
def test_what_a_server_cannot_do_now_it_may_do_later(answer: str, later: bool) -> None:
    assert is_transient(BaseParser.parse_error(answer)) == later


@pytest.mark.parametrize(
    ("answer", "cause"),
    [
        ("MISCONF Errors writing to the AOF file: No space left on device", "its disk is full"),
        ("OOM command not allowed when used memory > 'maxmemory'.", "its memory is full"),
        ("LOADING Valkey is loading the dataset in memory", "it is loading its data"),
        ("READONLY You can't write against a read only replica.", "it is read-only"),
        ("NOPERM No permissions to access the key 'maxmemory'", ""),
    ],
)
def test_a_refusal_that_passes_is_named(answer: str, cause: str) -> None:
    assert refusal(BaseParser.parse_error(answer)) == cause
