import pytest

from tests.charts.rendering import RELEASES, Helm, installed_helm


@pytest.fixture(scope="session", params=RELEASES)
def helm(request: pytest.FixtureRequest) -> Helm:
    """Each release of Helm that the Makefile installs. It knows no cluster."""
    return installed_helm(request.param)
