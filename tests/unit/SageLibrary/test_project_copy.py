"""A project to deploy is copied from any path."""

from SageLibrary.keywords.deployment import DeploymentKeywords


def test_the_copy_leaves_out_the_results_in_which_it_lies(context, tmp_path, monkeypatch):
    (tmp_path / "src/results").mkdir(parents=True)
    used = []
    monkeypatch.setattr(DeploymentKeywords, "_select_project", lambda _, path: used.append(path))
    DeploymentKeywords(context).use_a_directory_as_the_project(str(tmp_path))
    assert used[0].is_relative_to(tmp_path / "results")
    assert (used[0] / "src/results").is_dir()
    assert not (used[0] / "results").exists()
