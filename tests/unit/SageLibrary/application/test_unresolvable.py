"""The error for requirements that cannot be installed."""

from SageLibrary.application.packages import make_requirements_error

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
