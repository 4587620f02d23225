"""The Celery application, as far as no broker is needed."""

import json

import pytest

from quorate.infra.celery_app import make_app
from quorate.infra.queues.celery_transport import Transport


@pytest.mark.parametrize(
    "url", ["redis://:hidden@127.0.0.1:1/0", "rediss://:hidden@h/0", "unix://:hidden@/a.sock?db=1"]
)
def test_a_monitor_can_be_told_of_a_workers_connection_and_reads_no_password(url: str) -> None:
    connection = make_app(url).connection_for_read()
    told = connection.info()
    del told["password"]  # Celery does the same
    assert "hidden" not in json.dumps(told)
    assert connection.get_transport_cls() is Transport
