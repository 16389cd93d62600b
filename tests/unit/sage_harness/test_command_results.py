"""A command of a suite reads the lab's configuration, which its results do not give away."""

from types import SimpleNamespace

from sage_harness.steps.commands import run_cli_command


def test_an_upload_of_the_results_finds_no_link_to_the_labs_secrets(tmp_path):
    config, results = tmp_path / "lab/config.yaml", tmp_path / "results"
    config.parent.mkdir()
    results.mkdir()
    config.write_text("head: {host: the-head, env: {API_KEY: marked-secret}}")
    context = SimpleNamespace(lab=SimpleNamespace(config_path=config), get_results_directory=lambda: results)
    for _ in range(2):
        assert run_cli_command(context, "config get head.host").stdout.strip() == "the-head"
    assert not [path for path in results.rglob("*") if path.is_file() and "marked-secret" in path.read_text()]
