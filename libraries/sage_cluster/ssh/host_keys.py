"""Verifies host keys against known_hosts files, as the OpenSSH client does. See sshd(8) and ssh(1).

A host usually has keys of several types, and known_hosts may list only one. The client asks the host for the listed
type, because a key of another type would look like a changed key.
"""

from __future__ import annotations

import base64
import contextlib
import errno
import fcntl
import hashlib
import os
import time
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import Enum
from pathlib import Path

import paramiko
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    PublicFormat,
    SSHCertificate,
    SSHCertificateType,
    load_ssh_public_identity,
)

from sage_cli.known_hosts import (
    CERT_AUTHORITY_MARKER,
    REVOKED_MARKER,
    RSA_ALGORITHMS,
    KnownKey,
    find_known_keys,
    matches_pattern,
)
from sage_cluster.config.workers import DEFAULT_SSH_PORT
from sage_cluster.errors import HostKeyChangedError, HostKeyUnknownError
from sage_cluster.ssh.target import format_known_hosts_name
from sage_cluster.waiting import wait_until

CERTIFICATE_SUFFIX = "-cert-v01@openssh.com"
INVALID_HOST_CHARACTERS = set("@?*#[]|'\"\\")  # not valid in a host name, and special in the file
USABLE_TYPES = ("ssh-ed25519", "ecdsa-sha2-", "ssh-rsa")
LOCK_TIMEOUT_SECONDS = 5.0


def _get_base_key_type(algorithm: str) -> str:
    """Return the key type that a host key algorithm uses, ignoring any certificate suffix."""
    base_algorithm = algorithm.removesuffix(CERTIFICATE_SUFFIX)
    return "ssh-rsa" if base_algorithm in RSA_ALGORITHMS else base_algorithm


def _compute_fingerprint(blob: bytes) -> str:
    return "SHA256:" + base64.b64encode(hashlib.sha256(blob).digest()).decode().rstrip("=")


@dataclass(frozen=True)
class HostKey:
    """The public key that a host presented, with its certificate if it has one."""

    type: str
    blob: bytes
    certificate: SSHCertificate | None = None

    @classmethod
    def from_paramiko_key(cls, key: paramiko.PKey) -> HostKey:
        """Create a HostKey from a paramiko key. A certificate that cannot be parsed is ignored."""
        certificate = None
        if key.public_blob is not None:
            base64_blob = base64.b64encode(key.public_blob.key_blob)
            try:
                key_or_certificate = load_ssh_public_identity(key.public_blob.key_type.encode() + b" " + base64_blob)
            except (ValueError, UnsupportedAlgorithm):
                key_or_certificate = None
            certificate = key_or_certificate if isinstance(key_or_certificate, SSHCertificate) else None
        return cls(_get_base_key_type(key.get_name()), key.asbytes(), certificate)

    def __str__(self) -> str:
        return f"{_compute_fingerprint(self.blob)} ({self.type})"

    def get_ca_public_key(self) -> bytes:
        """Return the public key of the certificate's signer, or empty bytes if there is no certificate."""
        if self.certificate is None:
            return b""
        openssh_key_line = self.certificate.signature_key().public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH)
        return base64.b64decode(openssh_key_line.split()[1])

    def has_valid_certificate_for(self, host: str) -> bool:
        if self.certificate is None:
            return False
        try:
            self.certificate.verify_cert_signature()
        except (InvalidSignature, ValueError, UnsupportedAlgorithm):
            return False
        return (
            self.certificate.type is SSHCertificateType.HOST
            and self.certificate.valid_after <= time.time() < self.certificate.valid_before
            and not self.certificate.critical_options
            and any(
                matches_pattern(host, principal.decode(errors="replace"))
                for principal in self.certificate.valid_principals
            )
        )


class _KeyStatus(Enum):
    OK = "known"
    NEW = "not known"
    CHANGED = "other keys are known"
    REVOKED = "revoked"


class KnownHosts:
    """A set of known_hosts files. New hosts are added to ``user_file``, and the other files are only read."""

    def __init__(self, user_file: Path, *read_only_files: Path) -> None:
        self.user_file = user_file
        self._files = (user_file, *read_only_files)

    def get_preferred_algorithms(self, host: str, port: int, supported_algorithms: Sequence[str]) -> tuple[str, ...]:
        """Return the host key algorithms to request from a host, in order of preference.

        The result lists every supported algorithm, both plain and in its OpenSSH certificate variant. Key types already
        known for the host come first.
        """
        all_algorithms = (
            *(f"{algorithm}{CERTIFICATE_SUFFIX}" for algorithm in supported_algorithms),
            *supported_algorithms,
        )
        entries = self._find_entries(format_known_hosts_name(host.lower(), port))
        revoked_key_blobs = {entry.blob for entry in entries if entry.marker == REVOKED_MARKER}
        first_blob_by_key_type: dict[str, bytes] = {}
        for entry in entries:
            if not entry.marker:
                first_blob_by_key_type.setdefault(entry.type, entry.blob)
        known_key_types = {
            key_type for key_type, blob in first_blob_by_key_type.items() if blob not in revoked_key_blobs
        }
        if _get_base_key_type(all_algorithms[0]) in known_key_types:
            return all_algorithms
        has_cert_authority = any(entry.marker == CERT_AUTHORITY_MARKER for entry in entries)
        preferred_algorithms = [
            algorithm_name
            for algorithm_name in all_algorithms
            if _get_base_key_type(algorithm_name) in known_key_types
            or (has_cert_authority and algorithm_name.endswith(CERTIFICATE_SUFFIX))
        ]
        return (
            *preferred_algorithms,
            *(algorithm_name for algorithm_name in all_algorithms if algorithm_name not in preferred_algorithms),
        )

    def verify_host_key(self, host: str, port: int, key: HostKey, *, accept_new: bool) -> None:
        """Verify a host's key against the known_hosts files.

        The key of an unknown host is saved if ``accept_new`` is true. Otherwise HostKeyUnknownError is raised. Raises
        HostKeyChangedError if the key has changed or is revoked.
        """
        host = host.lower()
        known_hosts_name = format_known_hosts_name(host, port)
        status = self._get_key_status(host, port, key)
        if status is _KeyStatus.OK:
            return
        if status is _KeyStatus.REVOKED:
            revocation_locations = ", ".join(
                entry.location for entry in self._find_entries(known_hosts_name) if entry.marker == REVOKED_MARKER
            )
            raise HostKeyChangedError(
                f"its host key {key} is revoked ({revocation_locations})",
                where=known_hosts_name,
                fix="do not connect: someone else may have this key; generate a new host key on the machine, "
                "and add it to the file",
            )
        if status is _KeyStatus.CHANGED:
            old_keys = [entry for entry in self._find_entries(known_hosts_name) if not entry.marker]
            if not (old_key := next((entry for entry in old_keys if entry.type.startswith(USABLE_TYPES)), None)):
                raise HostKeyUnknownError(
                    f"it is known only by a type of key that paramiko cannot verify, and shows {key}",
                    where=known_hosts_name,
                    fix=f"compare that fingerprint with the machine's own, and add the key to {self.user_file}",
                )
            raise HostKeyChangedError(
                f"it shows host key {_compute_fingerprint(key.blob)}, "
                f"but {old_key.location} has {_compute_fingerprint(old_key.blob)}",
                where=known_hosts_name,
                fix="find out why: a reinstalled machine, another machine at this address, or an attack; only then "
                f"remove the old key (ssh-keygen -R '{known_hosts_name}' -f "
                f"{old_key.location.rpartition(':')[0]}) and add the "
                "new one",
            )
        if not accept_new and self.user_file == Path(os.devnull):
            raise HostKeyUnknownError(
                f"its host key {key} is not known, and no file of known hosts is set (UserKnownHostsFile or "
                f"ssh.known_hosts is {os.devnull})",
                where=known_hosts_name,
                fix="set ssh.known_hosts to a file, such as ~/.sage/known_hosts; then add the key to it, "
                "or set ssh.host_keys to accept-new to trust a first contact",
            )
        if not accept_new:
            raise HostKeyUnknownError(
                f"its host key {key} is not in {self.user_file}",
                where=known_hosts_name,
                fix="compare the fingerprint with the machine's own (ssh-keygen -lf /etc/ssh/ssh_host_*_key.pub), then "
                "add the key to the file, or set ssh.host_keys, which overrides StrictHostKeyChecking, to accept-new",
            )
        if INVALID_HOST_CHARACTERS & set(host):
            raise HostKeyUnknownError(
                f"its host key {key} is new, and a name like {host!r} cannot be recorded",
                where=known_hosts_name,
                fix="use its name",
            )
        self._save_key(known_hosts_name, key)

    def _get_key_status(self, host: str, port: int, key: HostKey) -> _KeyStatus:
        """Classify a host key as known, new, changed or revoked.

        A key with an invalid certificate is treated as a plain key. A known_hosts line without a port matches any port.
        """
        entries = self._find_entries(format_known_hosts_name(host, port))
        plain_key = HostKey(key.type, key.blob)
        status = _KeyStatus.NEW
        for candidate in (key, plain_key) if key.certificate else (plain_key,):
            status = _classify_key(entries, candidate, host)
            if status in (_KeyStatus.OK, _KeyStatus.REVOKED):
                break
            if (
                status is _KeyStatus.NEW
                and port != DEFAULT_SSH_PORT
                and self._get_key_status(host, DEFAULT_SSH_PORT, candidate) is _KeyStatus.OK
            ):
                return _KeyStatus.OK
        return status

    def _find_entries(self, name: str) -> list[KnownKey]:
        entries = []
        for file in self._files:
            with contextlib.suppress(OSError):  # as in OpenSSH, an unreadable file is ignored
                entries += find_known_keys(file, name)
        return entries

    def _save_key(self, name: str, key: HostKey) -> None:
        try:
            self.user_file.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
            with self.user_file.open("a", encoding="utf-8") as file:
                if not _acquire_file_lock(file.fileno()):
                    raise HostKeyUnknownError(
                        f"its host key {key} is new, "
                        f"but another process held {self.user_file} for {LOCK_TIMEOUT_SECONDS:g} s",
                        where=name,
                        fix=f"find it with `fuser {self.user_file}`, or try again",
                    )
                if file.tell() and not self.user_file.read_bytes().endswith(b"\n"):
                    file.write("\n")
                file.write(f"{name} {key.type} {base64.b64encode(key.blob).decode()}\n")
        except OSError as error:
            raise HostKeyUnknownError(
                f"its host key {key} is new and cannot be recorded in {self.user_file}: {error}",
                where=name,
                fix="make the file writable for you, or correct ssh.known_hosts",
            ) from error


def _classify_key(entries: Iterable[KnownKey], key: HostKey, host: str) -> _KeyStatus:
    ca_public_key = key.get_ca_public_key()
    status = _KeyStatus.NEW
    for entry in entries:
        if entry.marker == REVOKED_MARKER and entry.blob in (key.blob, ca_public_key):
            return _KeyStatus.REVOKED
        if key.certificate is not None:
            if entry.marker == CERT_AUTHORITY_MARKER and entry.blob == ca_public_key:
                status = _KeyStatus.OK if key.has_valid_certificate_for(host) else _KeyStatus.CHANGED
        elif not entry.marker and status is not _KeyStatus.OK:
            status = _KeyStatus.OK if entry.blob == key.blob else _KeyStatus.CHANGED
    return status


def _acquire_file_lock(descriptor: int) -> bool:
    def try_lock() -> bool:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return False
        except OSError as error:
            if error.errno not in (errno.ENOLCK, errno.ENOSYS):
                raise  # without lock support the file is written anyway, as OpenSSH does
        return True

    return wait_until(try_lock, LOCK_TIMEOUT_SECONDS)
