"""A dry run checks a row against the steps before it, and a request's placeholders."""

import pytest
from robot.api import ExecutionResult

from tests.support.robot_runs import dry_run

SHOP = "Serve Application    shop/serve.yaml"
ROW = "Service Should Survive    frozen    {}    1 s    {}"
CASES = {
    "misspelt dependency": (["Start Dependency    redis", ROW.format("dependency reddis", "")], "did you mean 'redis'"),
    "dependency of another test": ([ROW.format("dependency redis", "")], "unknown dependency 'redis'"),
    "dependency of the suite": ([SHOP, ROW.format("dependency postgresql", "")], ""),
    "dependency in a variable": (["Start Dependency    ${LATER}", SHOP, ROW.format("dependency queue", "")], ""),
    "no read": ([SHOP, ROW.format("head", "lose no write")], "no read_back="),
    "a read": ([f"{SHOP}    ask=POST /{{{{unique}}}}    read_back=/", ROW.format("head", "lose no write")], ""),
    "misspelt unique": ([f"{SHOP}    body={{{{uniqe}}}}"], "did you mean 'unique'"),
    "response in a body": ([f"{SHOP}    body={{{{response.id}}}}"], "only in read_back="),
    "slash in a name": ([f"{SHOP}    ask=/{{{{a/b}}}}"], "cannot name a placeholder"),
    "a prompt template": ([f"{SHOP}    body=Dear {{{{name}}}}, {{{{ a + b }}}}"], ""),
    "empty expected cell": ([f"{SHOP}    data=gap.csv    expect={{{{price}}}}"], "row 3: {{price}} is empty"),
}


@pytest.fixture(scope="module")
def messages(tmp_path_factory):
    directory = tmp_path_factory.mktemp("declarations")
    (directory / "gap.csv").write_text("item,price\n1,10\n2,\n")
    lines = ["*** Settings ***", "Library    SageLibrary", "Suite Setup    Start Dependency    postgresql"]
    lines.append("*** Test Cases ***")
    for name, (steps, _) in CASES.items():
        lines += [name, *(f"    {step}" for step in steps)]
    (directory / "a.robot").write_text("\n".join(lines) + "\n")
    dry_run("a.robot", "--log", "none", "--report", "none", cwd=directory)
    return {test.name: test.message for test in ExecutionResult(str(directory / "out/output.xml")).suite.tests}


@pytest.mark.xdist_group("declarations")
@pytest.mark.parametrize("name", CASES)
def test_a_mistake_in_a_table_is_found_without_a_lab(messages, name):
    problem = CASES[name][1]
    assert (problem in messages[name], bool(messages[name])) == (True, bool(problem)), messages[name]
