"""The settings of a process, from the environment: servers, credentials, logging.

Only this module reads environment variables (`QUORATE_*`). For each setting, `QUORATE_<NAME>_FILE` can name a file with
the value instead, as for container secrets. The shell or Compose reads `.env`.

blobs: `file:FOLDER`, or `http(s)://HOST[:PORT]/BUCKET` of any S3.   state (with the stream): `file:FOLDER`, or Redis.
bus: `local:` (this process), or Redis.   Redis: `redis://HOST[:PORT][/DB]`, `rediss://…`, `unix:///SOCKET[?db=DB]`,
or with Sentinel `redis+sentinel://HOST[:PORT],HOST[:PORT]/PRIMARY_NAME[/DB]`.
"""

import difflib
import importlib.util
import os
import re
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Literal, Self
from urllib.parse import urlsplit

from pydantic import AfterValidator, Field, SecretStr, ValidationError, ValidationInfo, field_validator, model_validator
from pydantic_settings import BaseSettings, SettingsConfigDict
from pydantic_settings import SettingsError as _SourceError

from quorate.infra.disk.file_status import is_file
from quorate.infra.formats.text_encoding import decode
from quorate.infra.network.redis_urls import REDIS, redis_url, with_password
from quorate.infra.network.tls import ca_certificate
from quorate.schemas.errors import ConfigError, SettingsError

if TYPE_CHECKING:
    from quorate.infra.object_store.s3_keys import KeySource

PREFIX = "QUORATE_"
_AWS_FORM = "https://s3.REGION.amazonaws.com/BUCKET"
_KEY_PARTS = ("s3_access_key", "s3_secret_key", "s3_session_token")
_NEAR = 0.78
"""A variable that is at least this similar to a setting counts as misspelt. `REDIS_PORT`, which Kubernetes sets for a
service called `quorate-redis`, has 0.75 with `REDIS_PASSWORD`."""
_GIVEN: ContextVar[Mapping[str, Any]] = ContextVar("settings")
Level = Literal["debug", "info", "warning", "error"]


def _endpoint(url: str) -> str:
    if url and not (_port_is_right(url) and urlsplit(url).scheme in ("http", "https") and urlsplit(url).hostname):
        raise ValueError("the address of the S3 as workers see it looks like http://HOST:PORT or https://HOST:PORT")
    _bucket(url)
    return url


def key_holder_url(url: str) -> str:
    """The URL, if it is empty or that of a key holder. Raises ValueError."""
    if url and not (re.fullmatch(r"https?://[^@/?#\s]+(/[\w/.-]*)?|site:[\w.-]{1,64}", url) and _port_is_right(url)):
        raise ValueError("the address of a key holder looks like http://HOST:PORT, https://HOST:PORT or site:NAME")
    return url


def _proxy(url: str) -> str:
    parts = re.fullmatch(r"http://(?:[^/?#\[\]\s]*@)?([\w-]{1,63}(?:\.[\w-]{1,63})*|\[[0-9a-fA-F:]+\])(:\d+)?/?", url)
    if url and not (parts and url.isascii() and _port_is_right(f"//{parts[1]}{parts[2] or ''}")):
        raise ValueError("a proxy looks like http://HOST:PORT or http://USER:PASSWORD@HOST:PORT, percent-encoded")
    return url


def _bucket(url: str) -> str:
    """The bucket that an S3 URL names, if any. Raises ValueError."""
    if not url.lower().startswith("http"):
        return ""
    from quorate.infra.object_store.s3_address import bucket_of  # noqa: PLC0415  most commands have no S3

    return bucket_of(url)


def _port_is_right(url: str) -> bool:
    """Whether the port of a URL is valid. Raises ValueError for a URL with credentials.

    Errors of other functions could show a part of a password.
    """
    if "@" in url:
        raise ValueError("credentials go into QUORATE_S3_ACCESS_KEY and QUORATE_S3_SECRET_KEY, not into the URL")
    try:
        return urlsplit(url).port != 0
    except ValueError:
        return False


def _url(url: str, schemes: tuple[str, ...]) -> str:
    scheme, colon, rest = url.partition(":")
    scheme = scheme.lower()
    if scheme == "sentinel" and "redis" in schemes:  # Celery's form, which lacks the name of the primary
        return redis_url(url)
    if not colon or scheme not in schemes:
        quoted = ", without quotation marks" if url[:1] in ("'", '"') else ""
        aws = f"; for AWS write {_AWS_FORM}" if scheme in ("s3", "s3a", "arn") and "https" in schemes else ""
        raise ValueError(f"must begin with one of {', '.join(s + ':' for s in schemes)}{quoted}{aws}")
    if scheme == "file" and not rest:
        raise ValueError("must name a folder, e.g. file:.quorate/blobs")
    url = f"{scheme}:{rest}"
    is_s3 = scheme in ("http", "https")
    if is_s3 and not (_port_is_right(url) and urlsplit(url).hostname and re.fullmatch("[^/]+", _bucket(url))):
        raise ValueError(f"an S3 URL looks like http://HOST:PORT/BUCKET, with a valid port, or like {_AWS_FORM}")
    return redis_url(url) if scheme in REDIS else url


def _address(value: str) -> str:
    with suppress(ValueError):  # for an invalid port
        if not value or (_host_and_port(value) and urlsplit(f"//{value}").netloc == value and "@" not in value):
            return value
    raise ValueError("an address looks like HOST:PORT, or PORT for 127.0.0.1:PORT")


def _device(value: str) -> str:
    device = value.strip().lower() or "auto"
    if device not in ("auto", "cpu", "cuda"):
        raise ValueError(
            "must be cpu, cuda, or auto for a GPU if there is one; CUDA_VISIBLE_DEVICES selects among GPUs"
        )
    return device


Blobs = Annotated[str, AfterValidator(lambda url: _url(url, ("file", "http", "https")))]
State = Annotated[str, AfterValidator(lambda url: _url(url, ("file", *REDIS)))]
Bus = Annotated[str, AfterValidator(lambda url: _url(url, ("local", *REDIS)))]
Address = Annotated[str, AfterValidator(_address)]
Endpoint = Annotated[str, AfterValidator(_endpoint)]


def _cache() -> Path:
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "quorate"


def _file_of(name: str) -> str:
    """The path of the file that has the value of a setting; empty if there is none."""
    variable = PREFIX + name.upper()
    return "" if os.environ.get(variable) else os.path.expanduser(os.environ.get(f"{variable}_FILE", "").strip("\r\n"))


def _from_file(name: str) -> str | None:
    """The content of `QUORATE_<NAME>_FILE`, without surrounding white space. Raises SettingsError.

    None if no file is named, or if the variable itself has a value.
    """
    if not (path := _file_of(name)):
        return None
    try:
        with Path(path).open("rb") as f:
            data = f.read(65_536)  # not all of it: /dev/zero has no end
        return decode(data).text.strip()
    except (OSError, UnicodeDecodeError) as e:
        reason = getattr(e, "strerror", None) or "not text"
        raise SettingsError(f"{PREFIX}{name.upper()}_FILE: cannot read {path}: {reason}") from None


def _host_and_port(address: str) -> tuple[str, int] | None:
    parts = urlsplit(f"//127.0.0.1:{address}" if address.isdigit() else f"//{address}")
    return (parts.hostname, parts.port) if parts.hostname and parts.port else None


class Settings(BaseSettings):
    """The settings, validated.

    s3_credentials: the JSON of `aws sts assume-role`, which replaces the two keys and the session token.
    s3_region: empty for the region in the address, or that AWS names, or else us-east-1.
    s3_public: the S3 endpoint as the workers see it (`http://HOST:PORT`), if it differs; grants are signed for it.
    s3_pool: the same for the pool, if it sees another one than the sites do.
    redis_password: for Redis URLs without a password. log_json: log JSON lines on a terminal too.
    metrics: where the loop serves Prometheus metrics (`HOST:PORT`, or `PORT` of 127.0.0.1); empty: nowhere.
    service_metrics: where the service serves the metric of who has to act, in the same form.
    tensorboard: a folder for TensorBoard, in which each run has a folder of its name; empty: none.
    mlflow: the tracking URI of an MLflow to which runs are logged; empty: none.
    key_holder: the address of the key holder, for secure aggregation; `site:NAME` if it has joined by invitation.
    ca: a CA (PEM) for a worker's Redis and S3. The pool adds it to the system's, a site trusts no other.
    keys: the folder with the keys of the loop. worker_key: that of a worker. With them, messages are signed.
    proxy: the HTTP proxy through which a worker reaches Redis and S3. It may contain a password.
    weights: the folder with the copies that `quorate weights` writes. A backbone that is there is not downloaded.
    patience_s: seconds that the loop waits for a server that does not answer.
    serve_token: the secret that clients of `quorate serve` must send.
    device: `cpu` keeps this process off the GPUs; `cuda` stops it if it can use none; `auto` uses one if it can.
    worker_gpu: a worker uses only the GPU with this number, modulo the count of visible GPUs; None: all.
    heartbeat: a file that a worker or the relay touches every two seconds while it is connected, for health checks.
    commands: how this host calls `quorate`, for the commands in messages; see `terminal/host_commands.py`.
    """

    model_config = SettingsConfigDict(env_prefix=PREFIX, frozen=True, extra="ignore")

    blobs: Blobs = "file:.quorate/blobs"
    state: State = Field(default="file:.quorate/state", repr=False)
    bus: Bus = Field(default="local:", repr=False)
    cache: Path = Field(default_factory=_cache)
    log: Level = "info"
    log_json: bool = False
    s3_access_key: str = ""
    s3_secret_key: SecretStr = SecretStr("")
    s3_session_token: SecretStr = SecretStr("")
    s3_credentials: SecretStr = SecretStr("")
    s3_region: str = ""
    s3_public: Endpoint = ""
    s3_pool: Endpoint = ""
    redis_password: SecretStr = SecretStr("")
    metrics: Address = ""
    service_metrics: Address = ""
    tensorboard: str = Field(default="", max_length=4096)
    mlflow: str = Field(default="", max_length=4096, repr=False)
    key_holder: Annotated[str, AfterValidator(key_holder_url)] = ""
    keys: str = Field(default="", max_length=4096)
    worker_key: SecretStr = SecretStr("")
    proxy: Annotated[str, AfterValidator(_proxy)] = Field(default="", repr=False)
    ca: Annotated[str, AfterValidator(ca_certificate)] = Field(default="", repr=False)
    weights: Path = Path("weights")
    patience_s: float = Field(default=300.0, ge=0, le=86_400, allow_inf_nan=False)
    serve_token: SecretStr = SecretStr("")
    device: Annotated[str, AfterValidator(_device)] = "auto"
    worker_gpu: int | None = Field(default=None, ge=0)
    heartbeat: str = Field(default="", max_length=4096)
    commands: str = Field(default="", max_length=4096)
    _key_files: frozenset[str] = frozenset()

    def __init__(self, **values: Any) -> None:
        """Also reads the files of settings, and notes which keys of the S3 can be read again, as a pipe cannot."""
        from_files = {name: text for name in type(self).model_fields if (text := _from_file(name)) is not None}
        given: dict[str, Any] = from_files | values
        super().__init__(**given)
        names = {*_KEY_PARTS, "s3_credentials"} - values.keys()
        self._key_files = frozenset(name for name in names if is_file(Path(_file_of(name))))

    @field_validator("log", mode="before")
    @classmethod
    def _lower(cls, value: object) -> object:
        return value.lower() if isinstance(value, str) else value

    @field_validator("worker_gpu", mode="before")
    @classmethod
    def _unset_if_empty(cls, value: object) -> object:
        return None if value == "" else value

    @field_validator("cache", "keys", "tensorboard", "weights", mode="before")
    @classmethod
    def _at_home(cls, value: object, info: ValidationInfo) -> object:
        """Expand `~`, which no shell has done for values from systemd or Docker."""
        if value == "" and info.field_name == "cache":
            return _cache()
        if value == "" and info.field_name == "weights":
            return "weights"
        return os.path.expanduser(value) if isinstance(value, str) else value

    @field_validator("*", mode="before")
    @classmethod
    def _without_line_end(cls, value: object) -> object:
        """Remove the CR that files from Windows leave on each value. Runs first, because it is defined last."""
        return value.strip("\r\n") if isinstance(value, str) else value

    @model_validator(mode="after")
    def _check_combination(self) -> Self:
        if self.bus.startswith("local:") != self.state.startswith("file:"):
            raise ValueError("QUORATE_BUS and QUORATE_STATE belong together: both Redis, or `local:` and `file:`")
        for name, endpoint in (("PUBLIC", self.s3_public), ("POOL", self.s3_pool)):
            if _bucket(endpoint) not in ("", _bucket(self.blobs)):
                raise ValueError(f"QUORATE_S3_{name} must be an address without a path, and name no other bucket")
        return self

    @property
    def state_url(self) -> str:
        """The state's URL with its password. A secret: never print it."""
        return with_password(self.state, self.redis_password.get_secret_value())

    @property
    def bus_url(self) -> str:
        """The broker's URL with its password. A secret: never print it."""
        return with_password(self.bus, self.redis_password.get_secret_value())

    @property
    def metrics_address(self) -> tuple[str, int] | None:
        """(host, port) of the metrics, or None."""
        return _host_and_port(self.metrics)

    @property
    def service_metrics_address(self) -> tuple[str, int] | None:
        """(host, port) of the service's metrics, or None."""
        return _host_and_port(self.service_metrics)


def read() -> Settings:
    """The settings of this process. Raises SettingsError that names the variable."""
    _warn_of_misspelt()
    try:
        return Settings(**_GIVEN.get({}))
    except ValidationError as e:
        first = e.errors()[0]
        variable = PREFIX + str(first["loc"][0]).upper() + ": " if first["loc"] else ""
        raise SettingsError(variable + first["msg"].removeprefix("Value error, ")) from None
    except _SourceError as e:
        raise SettingsError(str(e).splitlines()[0]) from None


@contextmanager
def using(variables: Mapping[str, str]) -> Iterator[None]:
    """In the block, these variables take the place of the environment's, but only for `read` in this thread."""
    token = _GIVEN.set({name.removeprefix(PREFIX).lower(): value for name, value in variables.items()})
    try:
        yield
    finally:
        _GIVEN.reset(token)


@contextmanager
def weights_beside(site: Path | None) -> Iterator[None]:
    """In the block, this process and those that it starts look for `weights` beside a site.yaml by default."""
    variable = f"{PREFIX}WEIGHTS"
    if site is None or os.environ.get(variable) or os.environ.get(f"{variable}_FILE"):
        yield
        return
    os.environ[variable] = str(site.parent / "weights")
    try:
        yield
    finally:
        os.environ.pop(variable, None)


def set_log_level(level: Level) -> None:
    """Replace QUORATE_LOG, for this process and those that it starts."""
    os.environ[f"{PREFIX}LOG"] = level


def without_credentials() -> dict[str, str]:
    """The variables that hide all credentials from a child process, which then also needs none of their files."""
    secrets = [name for name, field in Settings.model_fields.items() if field.annotation is SecretStr]
    return {f"{PREFIX}{name.upper()}{end}": "" for name in (*secrets, "s3_access_key") for end in ("", "_FILE")}


def current_worker_key() -> str | None:
    """QUORATE_WORKER_KEY, or what its file holds now. None if neither is set. Raises SettingsError."""
    return _current_value("worker_key")


def s3_keys(settings: Settings) -> "KeySource":
    """The keys of the S3, and how to read them again. Temporary ones change together, so all parts need files."""
    from quorate.infra.object_store.s3_keys import Keys, KeySource  # noqa: PLC0415

    files = settings._key_files
    is_json = bool(settings.s3_credentials) or "s3_credentials" in files
    is_temporary = is_json or bool(settings.s3_session_token) or "s3_session_token" in files
    names = ("s3_credentials",) if is_json else _KEY_PARTS

    def keys(anew: frozenset[str]) -> Keys:
        given = (_current_value(name) or "" if name in anew else getattr(settings, name) for name in names)
        values: list[Any] = [value.get_secret_value() if isinstance(value, SecretStr) else value for value in given]
        return Keys.from_json(*values) if is_json else Keys(*values)

    may_change = files.issuperset(names) if is_temporary else bool(files)
    return KeySource(lambda: keys(frozenset()), (lambda: keys(files)) if may_change else None, is_temporary)


def host_commands() -> str:
    """QUORATE_COMMANDS. Raises SettingsError, but not for a mistake in another setting."""
    return _current_value("commands") or ""


def touch_heartbeat() -> None:
    """Show a health check that this process is alive, if QUORATE_HEARTBEAT names a file."""
    with suppress(OSError, SettingsError):  # the check then fails
        if file := _current_value("heartbeat"):
            Path(file).touch()


def forces_cpu() -> bool:
    """Whether QUORATE_DEVICE is `cpu`. Raises SettingsError, but not for a mistake in another setting."""
    return _current_device() == "cpu"


def needs_gpu() -> bool:
    """Whether QUORATE_DEVICE is `cuda`. Raises as `forces_cpu`."""
    return _current_device() == "cuda"


def require_gpu() -> None:
    """Set QUORATE_DEVICE to `cuda`, for this process and those that it starts."""
    os.environ[f"{PREFIX}DEVICE"] = "cuda"


def unusable_gpu(why: str) -> SettingsError:
    """The error that stops a process which needs a GPU. why: what is wrong with it, if that is known."""
    hint = "check the driver with `nvidia-smi`, or set QUORATE_DEVICE=cpu to work without a GPU"
    return SettingsError(f"this process was given a GPU, but cannot use it: {why or 'none is visible'}", hint=hint)


def _current_device() -> str:
    try:
        return _device(_current_value("device") or "")
    except ValueError as e:
        raise SettingsError(f"{PREFIX}DEVICE: {e}") from None


def _current_value(name: str) -> str | None:
    return os.environ.get(PREFIX + name.upper(), "").strip("\r\n") or _from_file(name)


def folder(url: str) -> Path:
    """The folder of a `file:` URL, relative, absolute or below `~`."""
    path = url.removeprefix("file:")
    return Path(os.path.expanduser(path.removeprefix("//") if path.startswith("//") else path))


def _warn_of_misspelt() -> None:
    """Warn of variables that look like a misspelt setting. Others are ignored: other programs may use the prefix."""
    known = [name.upper() + end for name in Settings.model_fields for end in ("", "_FILE")]
    variables = {name.removeprefix(PREFIX) for name in os.environ if name.startswith(PREFIX)}
    for name in sorted(variables.difference(known)):
        for nearest in difflib.get_close_matches(name, known, 1, _NEAR):
            if nearest not in variables:
                print(f"warning: {PREFIX}{name} is not a setting: did you mean {PREFIX}{nearest}?", file=sys.stderr)


def require_extra(what: str, *libraries: str) -> None:
    """Raise ConfigError with what to install, if one of the libraries that `what` needs is missing."""
    missing = [library for library in libraries if importlib.util.find_spec(library) is None]
    if missing:
        verb = "are" if len(missing) > 1 else "is"
        message = f"{what} needs {' and '.join(missing)}, which {verb} not installed"
        raise ConfigError(message, hint=f"pip install {' '.join(missing)}")
