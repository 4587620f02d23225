"""URLs that name Sentinels."""

import pytest

from quorate import SettingsError
from quorate.infra.celery_app import make_app
from quorate.infra.network.redis_urls import database, sentinels_of, server_of
from quorate.infra.settings import read


def set_url(monkeypatch, url):
    monkeypatch.setenv("QUORATE_BUS", url)
    monkeypatch.setenv("QUORATE_STATE", url)


def test_the_sentinels_get_the_password_of_redis(monkeypatch):
    set_url(monkeypatch, "redis+sentinel://one,two:5000/main/3")
    monkeypatch.setenv("QUORATE_REDIS_PASSWORD", "a#b")
    url = read().state_url
    found = sentinels_of(url)
    assert found.urls == ("redis://default:a%23b@one:26379", "redis://default:a%23b@two:5000")
    assert (found.name, database(url), server_of(url)) == ("main", 3, "one,two:5000/main")
    assert "a%23b" not in repr(found)


def test_the_sentinels_may_have_a_password_of_their_own_and_share_the_options_of_tls():
    found = sentinels_of(
        "rediss+sentinel://ops:pw@one/main?sentinel_password=s%2F+&sentinel_username=me&ssl_ca_certs=ca.pem&db=2"
    )
    assert found.urls == ("rediss://me:s%2F%2B@one:26379?ssl_ca_certs=ca.pem",)
    assert found.server_url == "rediss://ops:pw@one:26379/2?ssl_ca_certs=ca.pem"


@pytest.mark.parametrize(
    "url",
    [
        "sentinel://:secret@one:26379;sentinel://:secret@two:26379",
        "redis+sentinel://:secret@one:26379",
        "redis+sentinel://:secret@one:26379/0",
        "redis+sentinel://:secret@one:26379;two:26379/main",
        "redis+sentinel://:secret@one,/main",
        "redis+sentinel://:secret@one:port,two/main",
        "redis+sentinel://:secret@one/main/first",
        "redis+sentinel://:sec/ret@one/main/0",
    ],
)
def test_another_form_is_refused_with_the_right_one(monkeypatch, url):
    set_url(monkeypatch, url)
    with pytest.raises(SettingsError, match=r"redis\+sentinel://HOST:PORT,HOST:PORT/PRIMARY_NAME/0") as refused:
        read()
    assert "sec" not in str(refused.value).replace("QUORATE_REDIS_PASSWORD", "")


def test_what_a_worker_shows_to_monitors_has_no_password(monkeypatch):
    monkeypatch.setattr("quorate.infra.celery_app._connect", lambda handler: None)
    handler = type("Handler", (), {"is_confined": False})()
    app = make_app("redis+sentinel://:first@one/main/0?sentinel_password=second", handler)
    with app.connection_for_read() as connection:
        shown = f"{connection.as_uri()} {connection.info() | {'password': None}} {app.conf.humanize(censored=True)}"
    assert "sentinel://" in shown and "first" not in shown and "second" not in shown
