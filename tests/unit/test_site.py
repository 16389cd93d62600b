"""The manual builds as a site with navigation and search, and a broken link fails the build."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from tests.support.browser import chromium, opened, too_wide

ROOT = Path(__file__).parents[2]

pytestmark = pytest.mark.slow


def build_site(root: Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run([ROOT / "scripts/site.sh", root], capture_output=True, text=True, timeout=300, check=False)


def test_the_site_has_navigation_and_search_without_a_network() -> None:
    done = build_site(ROOT)
    assert done.returncode == 0, done.stderr
    with chromium() as browser, opened(browser, (ROOT / "results/site/index.html").as_uri(), "wide", dark=False) as tab:
        page, requests = tab
        assert "Operate a cluster" in page.locator(".sidebar-tree .caption").all_text_contents()
        assert not too_wide(page)
        page.fill(".sidebar-search", "reconcile")
        page.press(".sidebar-search", "Enter")
        page.locator("#search-results a[href*='commands.html']").first.click()
        page.wait_for_url("**/docs/commands.html*")
        assert not [address for address in requests if not address.startswith("file:")]


def test_every_kind_of_broken_link_fails_the_build(tmp_path: Path) -> None:
    (tmp_path / "docs").mkdir()
    (tmp_path / "examples").mkdir()
    (tmp_path / "examples/job.py").touch()
    (tmp_path / "README.md").write_text("# Title\n\n## Documentation\n\n### Task\n\n[Guide](docs/guide.md)\n")
    (tmp_path / "docs/unlisted.md").write_text("# Unlisted\n")
    sound = ["../README.md#task", "#guide", "../examples", "../examples/job.py"]
    broken = ["no-page.md", "../README.md#no-heading", "#no-section", "../no-directory", "../examples/no-file.py"]
    links = "\n\n".join(f"[link]({target})" for target in (*sound, *broken))
    (tmp_path / "docs/guide.md").write_text(f"# Guide\n\n{links}\n")

    done = build_site(tmp_path)

    assert done.returncode == 1
    problems = ["no-page", "no-heading", "no-section", "no-directory", "no-file", "unlisted"]
    assert not [problem for problem in problems if problem not in done.stderr]
    assert done.stderr.count("WARNING") == len(problems), done.stderr
