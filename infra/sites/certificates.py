"""The certificate of the gateway, from a private CA or the user's own, and that of the parts of a store."""

import contextlib
import ipaddress
import ssl
from datetime import UTC, datetime, timedelta
from pathlib import Path

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from quorate.infra.disk.file_status import exists
from quorate.infra.disk.files import read_whole, write_whole
from quorate.infra.sites._expiry import RENEW, end_of, validity
from quorate.schemas.errors import ConfigError

VALID = timedelta(days=20 * 365)
"""The CA's key is stored beside the server's, so a short life of the server's certificate would protect nothing."""
MAX_BYTES = 2**20
PEM = serialization.Encoding.PEM


def private_certificate(ca_file: Path, host: str) -> tuple[bytes, str]:
    """A new certificate for a host with its key, and the certificate of its CA, as PEM. The first call makes the CA."""
    if not exists(ca_file):
        write_whole(ca_file, _new_ca())
    try:
        stored = read_whole(ca_file, MAX_BYTES)
        ca, ca_key = x509.load_pem_x509_certificate(stored), serialization.load_pem_private_key(stored, None)
    except ValueError:
        raise ConfigError(f"{ca_file} is damaged", hint="restore it, or delete it and invite all sites again") from None
    assert isinstance(ca_key, ec.EllipticCurvePrivateKey), "_new_ca has made it"
    key = ec.generate_private_key(ec.SECP256R1())
    certificate = (
        _builder(_name("Quorate gateway"), ca.subject, key)
        .add_extension(x509.SubjectAlternativeName([_alternative_name(host)]), critical=False)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(ca_key.public_key()), critical=False)
        .sign(ca_key, hashes.SHA256())
    )
    return certificate.public_bytes(PEM) + _pem(key), ca.public_bytes(PEM).decode()


def shared_certificate(host: str) -> bytes:
    """A new self-signed certificate with its key, as PEM, by which the parts of one program know each other."""
    key, name = ec.generate_private_key(ec.SECP256R1()), _name("Quorate store")
    names = x509.SubjectAlternativeName([_alternative_name(host)])
    certificate = _builder(name, name, key).add_extension(names, critical=False).sign(key, hashes.SHA256())
    return certificate.public_bytes(PEM) + _pem(key)


def own_certificate(certificate: Path, key: Path | None) -> tuple[bytes, str]:
    """The same from the user's files. The CA is the last certificate if that is self-signed, and otherwise empty.

    A `ca.crt` beside the certificate completes the chain, because cert-manager keeps the root there.
    """
    try:
        text = read_whole(certificate, MAX_BYTES)
        secret = read_whole(key, MAX_BYTES) if key else text
    except OSError as e:
        raise ConfigError(f"cannot read {e.filename or certificate}: {e.strerror}") from None
    try:
        chain = x509.load_pem_x509_certificates(text)
    except ValueError:
        hint = "convert it with `openssl x509` or `openssl pkcs12`"
        raise ConfigError(f"{certificate} holds no certificate in PEM format", hint=hint) from None
    try:
        private = serialization.load_pem_private_key(secret, None)
    except ValueError, TypeError:
        hint = "name a PEM file without a passphrase with --key"
        raise ConfigError(f"{key or certificate} holds no readable private key", hint=hint) from None
    chain = _completed(chain, certificate.with_name("ca.crt"))
    ca = chain[-1].public_bytes(PEM).decode() if chain[-1].issuer == chain[-1].subject else ""
    return b"".join(link.public_bytes(PEM) for link in chain) + _pem(private), ca


def _completed(chain: list[x509.Certificate], file: Path) -> list[x509.Certificate]:
    """The chain with those of its issuers that the file has. The file may be missing, empty, or about other servers."""
    try:
        others = x509.load_pem_x509_certificates(read_whole(file, MAX_BYTES))
    except OSError, ValueError:
        return chain
    while issuers := [other for other in others if other not in chain and _has_issued(other, chain[-1])]:
        chain = [*chain, issuers[0]]
    return chain


def _has_issued(issuer: x509.Certificate, certificate: x509.Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(issuer)
    except ValueError, TypeError, InvalidSignature:
        return False
    return certificate.issuer != certificate.subject  # a root ends the chain, even if its CA has renewed it


def check_certificate(file: Path, host: str, ca: str) -> None:
    """Raise ConfigError unless a site would trust the certificate and key in this file. It shakes hands in memory."""
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    try:
        server.load_cert_chain(file)
    except ssl.SSLError:
        raise ConfigError("the key does not belong to the certificate", hint="name the right one with --key") from None
    client = ssl.create_default_context(cadata=ca or None)
    client.verify_flags &= ~ssl.VERIFY_X509_STRICT
    if why := _refusal(client, server, host):
        if (end := end_of(read_whole(file, 2 * MAX_BYTES))) < datetime.now(UTC):
            raise ConfigError(f"the certificate {validity(end)}", hint=RENEW)
        hint = f"it must name {host}; append its chain to the file, with your own CA last or in ca.crt beside it"
        raise ConfigError(f"sites would not trust the certificate: {why}", hint=hint)
    client.verify_flags |= ssl.VERIFY_X509_STRICT  # as at a site
    if why := _refusal(client, server, host):
        hint = "issue it again with the extensions that RFC 5280 requires, such as keyUsage for a CA"
        raise ConfigError(f"sites would not trust the certificate: {why}", hint=hint)


def _refusal(client: ssl.SSLContext, server: ssl.SSLContext, host: str) -> str:
    """Why the client refuses the server's certificate; empty if it does not."""
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    try:
        for side in [client.wrap_bio(down, up, server_hostname=host), server.wrap_bio(up, down, server_side=True)] * 3:
            with contextlib.suppress(ssl.SSLWantReadError):
                side.do_handshake()
    except ssl.SSLCertVerificationError as e:
        return e.verify_message
    return ""


def _new_ca() -> bytes:
    key, name = ec.generate_private_key(ec.SECP256R1()), _name("Quorate private CA")
    usage = x509.KeyUsage(
        digital_signature=False, content_commitment=False, key_encipherment=False, data_encipherment=False,
        key_agreement=False, key_cert_sign=True, crl_sign=True, encipher_only=False, decipher_only=False,
    )  # fmt: skip
    certificate = (
        _builder(name, name, key)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(usage, critical=True)
        .sign(key, hashes.SHA256())
    )
    return certificate.public_bytes(PEM) + _pem(key)


def _builder(subject: x509.Name, issuer: x509.Name, key: ec.EllipticCurvePrivateKey) -> x509.CertificateBuilder:
    now = datetime.now(UTC)
    return x509.CertificateBuilder(
        issuer_name=issuer, subject_name=subject, public_key=key.public_key(),
        serial_number=x509.random_serial_number(),
        not_valid_before=now - timedelta(days=30),  # the clock of a site may be wrong
        not_valid_after=now + VALID,
    ).add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)  # fmt: skip


def _name(text: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)])


def _alternative_name(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(host))
    except ValueError:
        return x509.DNSName(host)


def _pem(key: PrivateKeyTypes) -> bytes:
    return key.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
