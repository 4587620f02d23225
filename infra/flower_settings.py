"""Checks the options and variables of Celery Flower, and decides whether its `/metrics` asks for the password."""

import os
import re
import ssl
from collections.abc import Mapping
from typing import Any

from flower.options import options
from flower.utils import abs_path, strtobool

from quorate.schemas.errors import SettingsError

options.define("protect_metrics", default="", help="false: /metrics asks for no password")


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
        except ValueError, TypeError:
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
    protects_metrics(given.get("protect_metrics", ""))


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


def protects_metrics(choice: str) -> bool:
    """Whether `/metrics` asks for the password. It does unless the user has chosen false. Raises SettingsError."""
    try:
        return choice.lower() in ("", "auto") or bool(strtobool(choice))
    except ValueError:
        raise SettingsError(f"FLOWER_PROTECT_METRICS cannot be {choice!r}", hint="set true or false") from None
