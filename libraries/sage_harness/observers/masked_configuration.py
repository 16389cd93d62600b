"""Removes the secrets from a cluster's configuration, so that it can be part of the evidence."""

from __future__ import annotations

import re
from pathlib import Path

import yaml

from sage_harness.redaction import REDACTION_MARKER, list_printed_forms, mask_secrets, redact
from sage_results.recording.invocation import MASK, mask_secret

ENVIRONMENT_KEYS = ("env", "env_vars")
"""The keys of variables, which hold secrets under any name. Only Ray's own settings are shown."""
COMMAND_KEYS = ("setup_commands", "entrypoint", "on_event", "command", "run_options")
"""The keys of users' commands, in which a secret can be anywhere."""
MIN_SEARCHED_LENGTH = 8
"""The length of the shortest hidden value that is searched for in logs. Shorter ones would match ordinary text."""
_ASSIGNMENT_PATTERN = re.compile(r"""([\w-]+)=["']?([^\s"';]+)""")


class MaskedConfiguration:
    """A configuration file's ``text`` without secrets and comments. `mask` hides the same secrets in other text."""

    def __init__(self, path: Path) -> None:
        self.secrets: set[str] = set()
        try:
            document = yaml.safe_load(path.read_bytes())
        except (OSError, ValueError, yaml.YAMLError) as error:  # its message would quote the file
            self.text = f"# Left out, because it cannot be read ({type(error).__name__}) and may hold secrets.\n"
        else:
            self.text = yaml.safe_dump(self._mask_setting("", document), sort_keys=False, allow_unicode=True)

    def mask(self, text: str) -> str:
        """Hide the secrets of the configuration and of the run."""
        return mask_secrets(redact(text), self.secrets)

    def _mask_setting(self, key: str, value: object, *, is_private: bool = False) -> object:
        is_private |= key in COMMAND_KEYS
        if isinstance(value, dict):
            return {
                name: self._mask_setting(
                    str(name),
                    item,
                    is_private=is_private or (key in ENVIRONMENT_KEYS and not str(name).startswith("RAY_")),
                )
                for name, item in value.items()
            }
        if isinstance(value, list):
            # An option names the value that follows it, as in [--redis-password, VALUE].
            names = [key, *(str(item) if re.fullmatch(r"--[\w-]+", str(item)) else key for item in value)]
            return [
                self._mask_setting(name, item, is_private=is_private) for name, item in zip(names, value, strict=False)
            ]
        if value is None or isinstance(value, bool):
            return value
        text = str(value)
        if redact(text) != text:
            return REDACTION_MARKER
        if not is_private and not _is_secret(key, text):
            return value
        assigned = (item for name, item in _ASSIGNMENT_PATTERN.findall(text) if _is_secret(name, item))
        for secret in (text, *assigned):
            if len(secret) >= MIN_SEARCHED_LENGTH and not secret.startswith("/"):  # paths are needed to read a log
                self.secrets |= list_printed_forms(secret)
        return MASK


def _is_secret(name: str, value: str) -> bool:
    return mask_secret(f"{name}={value}") != f"{name}={value}"
