"""Checks the options and variables of Celery Flower, and decides whether its `/metrics` asks for the password."""

import os
import re
import ssl
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from flower.options import options
from flower.utils import abs_path, strtobool

from quorate.infra.disk.file_status import exists
from quorate.schemas.errors import SettingsError

AUTO = "auto"
OPEN_METRICS = (
    "Celery Flower's /metrics names the sites, and asks for no password. To close it, give Flower's password to "
    "your scraper, and set FLOWER_PROTECT_METRICS=true. Set it to false to keep it open."
)

options.define("protect_metrics", default="", help="whether /metrics asks for the password: true, false or auto")


def variables() -> dict[str, Any]:
    """The options that FLOWER_* variables set, without those that mean nothing. Raises SettingsError.

    Kubernetes sets FLOWER_PORT to a URL if it has a service called flower, and Compose passes empty variables.
    """
    found = {}
    for name, option in options._options.items():
        text = os.environ.get(variable := variable_of(name))
        if text is None or (option.type is not str and (not text or text.startswith("tcp://"))):
            continue
        convert = strtobool if option.type is bool else option.type
        try:
            values = [option.type(convert(part)) for part in (text.split(",") if option.multiple else [text])]
        except (ValueError, TypeError):
            wanted = {bool: "true or false", int: "a whole number", float: "a number"}.get(option.type, "nothing")
            raise SettingsError(f"{variable} cannot be {text!r}", hint=f"set it to {wanted}") from None
        found[name.replace("-", "_")] = values if option.multiple else values[0]
    return found


def variable_of(option: str) -> str:
    """The variable that sets an option."""
    return "FLOWER_" + option.replace("-", "_").upper()


def check(given: Mapping[str, Any]) -> None:
    """Raise SettingsError for options with which Flower would not start, or not answer."""
    prefix = given.get("url_prefix") or ""
    if not re.fullmatch(r"/*((?!\.\.?(/|$))[\w.~@:,=-]+(/|$))*/*", prefix, re.ASCII):
        hint = "give a path of letters, digits and dashes, such as ops/flower"
        raise SettingsError(f"FLOWER_URL_PREFIX or --url_prefix cannot be {prefix!r}", hint=hint)
    if not 0 <= given.get("port", 0) < 2**16:
        raise SettingsError(f"FLOWER_PORT or --port cannot be {given['port']}", hint="give a port up to 65535")
    if given.get("certfile") or given.get("keyfile"):
        _check_certificate(given.get("certfile"), given.get("keyfile"), given.get("ca_certs"))
    _chosen(given.get("protect_metrics", ""))


def _check_certificate(certificate: str | None, key: str | None, authorities: str | None) -> None:
    """Flower reads these files only when a client connects."""
    hint = "set FLOWER_CERTFILE and FLOWER_KEYFILE to PEM files without a passphrase, or unset both"
    if not (certificate and key):
        raise SettingsError("Celery Flower needs both a certificate and its key", hint=hint)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    try:
        context.load_cert_chain(abs_path(certificate), abs_path(key), password="")
        if authorities:
            context.load_verify_locations(abs_path(authorities))
    except OSError as e:
        files = ", ".join(filter(None, (certificate, key, authorities)))
        raise SettingsError(f"Celery Flower cannot use {files}: {e.strerror}", hint=hint) from None


def is_new_setup(database: Path) -> bool:
    """Whether the folder of Flower's database was empty when this was first asked. A file there keeps the answer.

    Scrapers of a folder that an earlier release has made send no password.
    """
    marker = database.with_name(f"{database.name}.protected")
    if any(database.parent.glob("*")):
        return exists(marker)
    with suppress(OSError):  # then the folder stays empty
        marker.touch()
    return True


def protects_metrics(choice: str, database: Path) -> bool | None:
    """Whether `/metrics` asks for the password. None if it is open although nobody has chosen that."""
    return (is_new_setup(database) or None) if choice.lower() == AUTO else _chosen(choice)


def _chosen(choice: str) -> bool | None:
    try:
        return None if choice.lower() in ("", AUTO) else bool(strtobool(choice))
    except ValueError:
        raise SettingsError(f"FLOWER_PROTECT_METRICS cannot be {choice!r}", hint="set true, false or auto") from None
