"""No name that the last release withheld as a credential is sent unasked."""

import re
import subprocess
from pathlib import Path
from types import SimpleNamespace

import pytest

from sage_cluster.deployment import known_names
from tests.releases.checkout import is_in_history

pytestmark = [pytest.mark.slow, pytest.mark.skipif(not is_in_history("9e2ece88"), reason="a shallow clone")]
LIST_OF_LAST_RELEASE = "9e2ece88:libraries/sage_cluster/deployment/never_packaged.py"


@pytest.fixture(scope="module")
def released():
    source = subprocess.check_output(["git", "show", LIST_OF_LAST_RELEASE], cwd=Path(__file__).parent)
    exec(source, names := {})
    return SimpleNamespace(**names)


def make_names(patterns):
    return {
        re.sub(r"\[-_\.?\]", separator, pattern).replace("**/", "").replace("*", filling)
        for pattern in patterns
        for separator in "-_"
        for filling in ("", "x", "my.app")
        if not pattern.startswith("!")
    }


def test_every_file_is_omitted_or_asked_about(released):
    names = make_names(released._ALL_DENYLISTED_FILE_PATTERNS)
    paths = {path for name in names for path in (name, name.upper(), f"{name}/a.txt")}
    sent = {path for path in paths if not known_names.is_named_like_secret(path)}
    caches = {path for path in sent if known_names.is_cache(Path(path.partition("/")[0]), is_directory=False)}
    assert len(paths) > 10_000
    assert not [path for path in sent - caches if released.is_secret_or_cache_path(path)]


def test_every_directory_is_omitted(released):
    assert all(map(known_names.is_credential, make_names(released.SECRET_DIR_PATTERNS)))
