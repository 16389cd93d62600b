"""Loads private key files. A key with a passphrase is decrypted once, and only in memory."""

from __future__ import annotations

import copy
import io
import threading
from functools import lru_cache
from pathlib import Path

import paramiko
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric.ec import EllipticCurvePrivateKey
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPrivateKey
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_pem_private_key,
    load_ssh_private_key,
)

PARAMIKO_KEY_CLASSES: dict[type, type[paramiko.PKey]] = {
    RSAPrivateKey: paramiko.RSAKey,
    EllipticCurvePrivateKey: paramiko.ECDSAKey,
    Ed25519PrivateKey: paramiko.Ed25519Key,
}
KEY_LOAD_ERRORS = (OSError, ValueError, TypeError, UnsupportedAlgorithm, paramiko.SSHException)
decrypted_keys_by_path: dict[str, str] = {}
"""Maps key file paths to decrypted keys in OpenSSH format. These keys are also passed to the supervisor process."""
_key_parsing_lock = threading.Lock()


def load_private_key(path: Path, data: bytes) -> paramiko.PKey:
    """Parse the content of a private key file.

    Raises TypeError if the key needs a passphrase. Raises ValueError, UnsupportedAlgorithm or SSHException if the key
    is invalid.
    """
    with _key_parsing_lock:  # parallel connections would all miss the cache
        key = _parse_key(decrypted_keys_by_path[str(path)].encode() if str(path) in decrypted_keys_by_path else data)
    return copy.copy(key)  # a login attaches its certificate to the key


def decrypt_key_file(path: Path, passphrase: str) -> None:
    """Decrypt a key file and cache the key for `load_private_key`. Raises ValueError for a wrong passphrase."""
    _, decrypted_keys_by_path[str(path)] = _convert_to_openssh(path.read_bytes(), passphrase.encode())


@lru_cache
def _parse_key(data: bytes) -> paramiko.PKey:
    """Parse a key. Cached, because validating an RSA key blocks all threads for about 0.1 s."""
    key_class, openssh_text = _convert_to_openssh(data)
    return key_class.from_private_key(io.StringIO(openssh_text))


def _convert_to_openssh(data: bytes, passphrase: bytes | None = None) -> tuple[type[paramiko.PKey], str]:
    try:
        private_key = load_ssh_private_key(data, passphrase)
    except ValueError:
        private_key = load_pem_private_key(data, passphrase)  # type: ignore[assignment]
    for key_type, key_class in PARAMIKO_KEY_CLASSES.items():
        if isinstance(private_key, key_type):
            return key_class, private_key.private_bytes(Encoding.PEM, PrivateFormat.OpenSSH, NoEncryption()).decode()
    raise ValueError(f"keys of the kind {type(private_key).__name__} are not supported")
