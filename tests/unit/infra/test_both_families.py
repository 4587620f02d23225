"""What the service's metrics, Celery Flower and the gateway bind for `::`. Nothing here listens."""

import socket
from pathlib import Path
from unittest.mock import MagicMock, patch

import pytest
from flower.options import options
from prometheus_client import CollectorRegistry

from quorate.infra.queues import celery_flower
from quorate.infra.sites import gateway
from quorate.infra.sites.address import HostPort
from quorate.orchestrator.monitoring import prometheus
from tests.support.product import Settings


@pytest.mark.parametrize(
    ("has_ipv6", "host", "line"), [(True, "::", ":::8443 v4v6"), (False, "0.0.0.0", "0.0.0.0:8443")]
)
def test_metrics_and_the_gateway_take_the_families_that_the_machine_has(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, host: str, line: str, *, has_ipv6: bool
) -> None:
    monkeypatch.setattr(socket, "has_dualstack_ipv6", lambda: has_ipv6)
    monkeypatch.setattr(prometheus, "start_http_server", start := MagicMock(return_value=(MagicMock(), MagicMock())))
    with prometheus.serve(CollectorRegistry(), Settings(service_metrics="[::]:9464").service_metrics_address):
        assert start.call_args.args == (9464, host)
    monkeypatch.setattr(gateway, "haproxy", lambda: Path("haproxy"))
    made = gateway.Gateway(tmp_path, HostPort("hub.example", 443), HostPort.parse("[::]:8443"))
    made.command("redis://127.0.0.1:1", "http://127.0.0.1:2/quorate")
    assert f"  bind {line} ssl " in (made.folder / "haproxy.cfg").read_text()


@pytest.mark.parametrize(("given", "bound"), [("::", ""), ("::1", "::1"), ("127.0.0.1", "127.0.0.1")])
def test_flower_gets_the_name_under_which_tornado_binds_each_family(given: str, bound: str) -> None:
    with patch.object(options.mockable(), "address", given):
        celery_flower._apply_options(lambda: None)
        assert options.address == bound
