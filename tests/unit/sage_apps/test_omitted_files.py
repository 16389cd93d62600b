"""Files of an application that do not reach the nodes."""

import pytest

from sage_apps.spec import files


@pytest.mark.parametrize(("name", "count"), [(".env", 1), (".env.shop", 1), ("key.pem", 0)])
def test_only_an_omitted_dotenv_file_causes_a_warning(tmp_path, monkeypatch, name, count):
    warnings = []
    monkeypatch.setattr(files.logger, "warn", warnings.append)
    for file in ("shop.py", name):
        (tmp_path / file).write_text("A=1")
    files.log_omitted_files(files.create_archive(tmp_path))
    assert len([text for text in warnings if name in text and "environment=" in text]) == count
