"""A coordinator that sites reach from outside holds no key to their masks."""

from pathlib import Path

from quorate.cli.key_holder import DEFAULT_FOLDER
from quorate.infra.local.free_ports import free_port
from tests.stack.servers import needs_haproxy
from tests.support.up_process import up


def test_a_public_coordinator_starts_no_key_holder(tmp_path: Path) -> None:
    needs_haproxy()
    with up(tmp_path, "--public", f"127.0.0.1:{free_port()}", "--listen", "127.0.0.1"):
        started = (tmp_path / ".quorate/up/pids").read_text().split()
    assert "service" in started and "key-holder" not in started and not (tmp_path / DEFAULT_FOLDER).exists()
