"""The plugin costs nothing where it is not used."""

import subprocess
import sys

TEST = """
import sys

import pytest

@pytest.fixture
def lab():
    return "a fixture of the project's own"

def test_it(lab, pytestconfig):
    assert pytestconfig.pluginmanager.has_plugin("sage")
    assert not {"sage_lab", "sage_cluster", "SageLibrary", "robot", "paramiko", "ray"} & sys.modules.keys()
"""


def test_it_imports_nothing_of_the_product_until_a_fixture_is_used(tmp_path):
    (tmp_path / "test_own.py").write_text(TEST)
    done = subprocess.run([sys.executable, "-m", "pytest"], cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout
