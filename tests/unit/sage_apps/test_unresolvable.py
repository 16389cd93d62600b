"""The error for requirements that cannot be installed."""

from unittest.mock import MagicMock

import pytest

from sage_apps.session import ApplicationSession
from sage_apps.spec.versions import find_ray_requirement_of_dependency
from sage_apps.staging import packages
from sage_apps.staging.packages import make_other_release_error, make_requirements_error
from sage_cluster import OperationResult
from sage_results.recording.verdict import InconclusiveError

CONCLUSION = "we can conclude that your\n    requirements are unsatisfiable."


def test_a_conflict_is_named_in_the_first_line():
    message = str(
        make_requirements_error(f"a proof\nAnd because you require web==1 and ray==2.61.0, {CONCLUSION}", "3.12")
    )
    assert message.splitlines()[0].endswith("web==1 conflicts with ray==2.61.0")
    assert "SAGE_LAB_RAY" in message
    assert "have wheels" not in message


def test_a_missing_wheel_is_no_conflict():
    message = str(
        make_requirements_error(f"Because web==1 has no usable wheels and you require web==1, {CONCLUSION}", "3.12")
    )
    assert "have wheels for Python 3.12" in message


@pytest.mark.parametrize(
    ("requirement", "advice"),
    [
        ("ray==2.55.1", "SAGE_LAB_RAY=2.55.1"),
        ("ray[default]{sys_platform != 'win32'}>=2.50,<2.56", "SAGE_LAB_RAY=2.55.0"),
        ("ray==2.6.3", "is supported"),
    ],
)
def test_the_ray_of_a_dependency_is_named_and_is_no_failure(requirement, advice):
    message = f"Because flwr==1.0 depends on\n    {requirement} and ray==2.61.0, {CONCLUSION}"
    error = make_other_release_error(find_ray_requirement_of_dependency(message, "2.61.0"), "2.61.0")
    assert isinstance(error, InconclusiveError)
    assert advice in str(error)
    assert find_ray_requirement_of_dependency("a depends on ray>=2.1, and b depends on xarray==1", "2.61.0") is None


def test_packages_that_the_managers_refuse_are_no_failure_of_the_application():
    context = MagicMock()
    context.deployment.deploy.return_value = OperationResult("deploy", error="the wheel is damaged")
    with pytest.raises(InconclusiveError, match=r"(?s)never ran.*damaged"):
        packages._deploy_packages_and_restart_cluster(ApplicationSession(context))


def test_a_project_for_another_python_is_no_failure_of_the_application(tmp_path):
    project = tmp_path / "pyproject.toml"
    (tmp_path / "uv.toml").touch()
    project.write_text('[project]\nname = "a"\nversion = "1"\nrequires-python = ">=3.13"\ndependencies = []')
    context = MagicMock()
    context.deployment.platforms.return_value = [MagicMock(python="3.12.1", ray="")]
    with pytest.raises(InconclusiveError, match=r"requires Python >=3\.13, but the lab has 3\.12\.1"):
        packages._install(ApplicationSession(context), [str(project)])
    context.deployment.platforms.return_value = [MagicMock(python="3.13.0rc1", ray="")]
    packages._install(ApplicationSession(context), [str(project)])
    context.deployment.deploy.assert_called_once()
