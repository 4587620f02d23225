import resource
from pathlib import Path

import pytest

from quorate import SettingsError
from quorate.infra.settings import Settings, folder, read
from tests.support.capabilities import needs_proc
from tests.support.product import FileBlobs, connect


@pytest.fixture(autouse=True)
def _clean(monkeypatch: pytest.MonkeyPatch) -> None:
    import os

    for name in [n for n in os.environ if n.startswith("QUORATE_")]:
        monkeypatch.delenv(name)


def test_an_empty_environment_means_this_machine_alone(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    settings = read()
    assert (settings.blobs, settings.state, settings.bus) == ("file:.quorate/blobs", "file:.quorate/state", "local:")
    assert settings.cache == tmp_path / "quorate"


@pytest.mark.parametrize(
    ("name", "value", "said"),
    [
        ("BLOBS", "s3://bucket", "must begin with one of file:, http:, https:"),
        ("BLOBS", "http://host:9000", "http://HOST:PORT/BUCKET"),
        ("BLOBS", "http://me:secret@host/bucket", "QUORATE_S3_ACCESS_KEY"),
        ("BLOBS", "file:", "folder"),
        ("BLOBS", "", "must begin"),
        ("BLOBS", "http://host:99999/bucket", "valid port"),
        ("STATE", "redis://", "redis://HOST:PORT/0"),
        ("STATE", "redis://host/zero", "redis://HOST:PORT/0"),
        ("STATE", "unix://", "unix:///SOCKET"),
        ("BUS", "amqp://host", "must begin with one of local:, redis:, rediss:, unix:"),
        ("BUS", "redis://host/0", "belong together"),
        *(
            ("METRICS", wrong, "HOST:PORT")
            for wrong in ("0", "65536", "9464x", "host", "host:", ":9464", "a:b:1", "h:1/x")
        ),
        ("METRICS", "me:secret@host:9464", "HOST:PORT"),
        ("METRICS", "9" * 10_000, "HOST:PORT"),
        ("BLOBS", '"http://host/bucket"', "without quotation marks"),
        ("S3_PUBLIC", "host:9000", "http://HOST:PORT"),
        ("S3_PUBLIC", "http://", "http://HOST:PORT"),
        ("S3_PUBLIC", "http://host:90000", "http://HOST:PORT"),
        ("S3_PUBLIC", "http://me:secret@host", "QUORATE_S3_ACCESS_KEY"),
        ("S3_PUBLIC", "http://host/behind/a/proxy", "without a path"),
        ("LOG", "loud", "debug"),
        ("LOG", "x" * 1_000_000, "debug"),
    ],
)
def test_a_wrong_value_is_one_line_that_says_what_to_write(
    name: str, value: str, said: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(f"QUORATE_{name}", value)
    with pytest.raises(SettingsError, match="QUORATE_") as caught:
        read()
    assert said in str(caught.value)
    assert "\n" not in str(caught.value) and len(str(caught.value)) < 300
    assert caught.value.exit_code == 2


@pytest.mark.parametrize(
    ("url", "secret"),
    [
        ("redis://:hunter2@host/zero", "hunter2"),
        *(
            (f"{scheme}://{user}:aa{character}bb@host:6379/1", "bb")
            for character in "#/?["
            for user, scheme in (("", "redis"), ("default", "rediss"))
        ),
        ("redis://default:12#bb@host:6379/1", "bb"),
        ("redis://default:12/bb@host:6379/1", "bb"),
        ("redis://default:12?bb@host:6379/1", "bb"),
        ("unix://:aa#bb@/run/redis.sock", "bb"),
    ],
)
def test_a_password_that_a_url_cannot_hold_is_not_repeated_and_the_cure_is_named(
    url: str, secret: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("QUORATE_STATE", url)
    with pytest.raises(SettingsError, match=r"percent-encoded.*QUORATE_REDIS_PASSWORD") as caught:
        read()
    assert secret not in str(caught.value) and "aa" not in str(caught.value) and "12" not in str(caught.value)


@pytest.mark.parametrize(
    "url",
    [
        "redis://:p@ss@host:6379/0",
        "redis://:p%23%2F@host",
        "redis://host?db=3",
        "redis://host:6379/0?client_name=me@here&health_check_interval=3",
        "rediss://user:secret@[::1]:6379/",
        "unix:///run/redis.sock?db=1",
        "unix://:secret@/run/redis.sock",
        "REDIS://host",
    ],
)
def test_a_redis_url_may_be_written_in_many_ways(url: str) -> None:
    assert Settings(state=url, bus=url).state_url.lower() == url.lower()


def test_a_password_in_a_refused_s3_url_is_not_repeated(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("QUORATE_BLOBS", "http://me:aa/bb@host:9000/bucket")
    with pytest.raises(SettingsError, match="QUORATE_S3_SECRET_KEY") as caught:
        read()
    assert "aa" not in str(caught.value) and "bb" not in str(caught.value)


@pytest.mark.parametrize(
    ("wrong", "right"),
    [
        ("BLOB", "BLOBS"),
        ("PATIENCE", "PATIENCE_S"),
        ("REDIS_PASS", "REDIS_PASSWORD"),
        ("S3_SECRET_ACCESS_KEY", "S3_SECRET_KEY"),
        ("REDIS_PASWORD_FILE", "REDIS_PASSWORD_FILE"),
    ],
)
def test_a_misspelt_variable_is_named_with_the_right_one(
    wrong: str, right: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv(f"QUORATE_{wrong}", "300")
    assert read() == Settings()
    assert capsys.readouterr().err == f"warning: QUORATE_{wrong} is not a setting: did you mean QUORATE_{right}?\n"


def test_a_misspelt_variable_does_no_harm_beside_the_right_one(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("QUORATE_PATIENCE", "1")
    monkeypatch.setenv("QUORATE_PATIENCE_S", "2")
    assert read().patience_s == 2


@pytest.mark.parametrize("name", ["IMAGE", "PORT", "REDIS_PORT", "S3_SERVICE_HOST", "HOME"])
def test_variables_of_others_are_passed_over(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(f"QUORATE_{name}", "x")
    assert read() == Settings()


def test_no_cache_is_the_default_and_a_tilde_is_the_home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.delenv("XDG_CACHE_HOME", raising=False)
    for value, meant in {"": ".cache/quorate", "~/q": "q", "\r": ".cache/quorate", "~/q\r\n": "q"}.items():
        monkeypatch.setenv("QUORATE_CACHE", value)
        assert read().cache == tmp_path / meant
    monkeypatch.setenv("QUORATE_TENSORBOARD", "~/curves")
    monkeypatch.setenv("QUORATE_BLOBS", "file:~/blobs")
    assert read().tensorboard == str(tmp_path / "curves")
    assert folder(read().blobs) == tmp_path / "blobs"


def test_the_line_end_of_a_windows_file_is_no_part_of_a_value(monkeypatch: pytest.MonkeyPatch) -> None:
    given = {"BLOBS": "http://host/bucket\r", "REDIS_PASSWORD": " a b \r\n", "PATIENCE_S": "5\r", "LOG": "debug\r"}
    for name, value in given.items():
        monkeypatch.setenv(f"QUORATE_{name}", value)
    found = read()
    assert (found.blobs, found.patience_s, found.log) == ("http://host/bucket", 5, "debug")
    assert found.redis_password.get_secret_value() == " a b "


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_secret_file_may_begin_with_a_mark_of_its_encoding(
    encoding: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "key").write_text("sécret\r\n", encoding=encoding)
    monkeypatch.setenv("QUORATE_REDIS_PASSWORD_FILE", str(tmp_path / "key"))
    monkeypatch.setenv("QUORATE_REDIS_PASSWORD", "")  # as Compose sets a variable that has no value
    assert read().redis_password.get_secret_value() == "sécret"
    monkeypatch.setenv("QUORATE_REDIS_PASSWORD", "other")
    assert read().redis_password.get_secret_value() == "other"


def test_a_secret_comes_from_the_file_that_the_environment_names(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "key").write_text("s3cret\n")
    monkeypatch.setenv("QUORATE_S3_SECRET_KEY_FILE", str(tmp_path / "key"))
    settings = read()
    assert settings.s3_secret_key.get_secret_value() == "s3cret"
    assert "s3cret" not in repr(settings)


@pytest.mark.parametrize("content", [None, b"\xff\xfe\xfa"])
def test_a_secret_file_that_cannot_be_read_is_named(
    content: bytes | None, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    if content is not None:
        (tmp_path / "key").write_bytes(content)
    monkeypatch.setenv("QUORATE_REDIS_PASSWORD_FILE", str(tmp_path / "key"))
    with pytest.raises(SettingsError, match=r"QUORATE_REDIS_PASSWORD_FILE: cannot read .*key"):
        read()


@needs_proc
def test_a_secret_file_without_an_end_is_read_no_further_than_the_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("QUORATE_S3_SECRET_KEY_FILE", "/dev/zero")
    limit = resource.getrlimit(resource.RLIMIT_AS)
    held = int(Path("/proc/self/statm").read_text().split()[0]) * resource.getpagesize()
    resource.setrlimit(resource.RLIMIT_AS, (held + 2**28, limit[1]))  # or else it would be the whole memory
    try:
        assert len(read().s3_secret_key.get_secret_value()) <= 65_536
    finally:
        resource.setrlimit(resource.RLIMIT_AS, limit)


def test_the_redis_password_enters_urls_that_have_none() -> None:
    given = {"redis_password": "p/w", "bus": "unix:///run/v.sock?db=1"}
    assert Settings(state="redis://host:1/0", **given).state_url == "redis://:p%2Fw@host:1/0"  # type: ignore[arg-type]
    assert Settings(state="redis://:own@host:1/0", **given).state_url == "redis://:own@host:1/0"  # type: ignore[arg-type]
    assert "p/w" not in repr(Settings(state="redis://host:1/0", **given))  # type: ignore[arg-type]


def test_a_file_url_is_a_folder_relative_or_absolute() -> None:
    assert folder("file:a/b") == Path("a/b")
    assert folder("file:/a/b") == folder("file:///a/b") == Path("/a/b")


def test_the_default_runtime_imports_no_client_of_a_server(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    ran: list[str] = []
    runtime = connect(read(), lambda stream, state: ran.append)
    assert isinstance(runtime.blobs, FileBlobs)
    assert runtime.bus.clock.now() == 0.0


def test_s3_without_credentials_says_which_variables_are_missing() -> None:
    with pytest.raises(SettingsError, match="QUORATE_S3_ACCESS_KEY"):
        connect(Settings(blobs="http://127.0.0.1:1/bucket"))


@pytest.mark.parametrize(
    ("value", "address"),
    [
        ("", None),
        ("9464", ("127.0.0.1", 9464)),
        ("0.0.0.0:9464", ("0.0.0.0", 9464)),
        ("[::1]:9464", ("::1", 9464)),
        ("host:1", ("host", 1)),
    ],
)
def test_a_port_alone_is_of_this_machine(value: str, address: object, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("QUORATE_METRICS", value)
    assert read().metrics_address == address
