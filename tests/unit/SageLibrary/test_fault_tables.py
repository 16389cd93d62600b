"""A fault table works as a spreadsheet program saves it, or its mistake is named with its cell."""

import datetime
import re

import openpyxl
import pytest

from SageLibrary.tables.rows import read_fault_table
from tests.support.robot_runs import run_module

HEADINGS = ["name", "fault", "target", "lasting", "expect", "percent"]
ROW = ["Loss", "lossy", "worker-1", "4 s", "no alarm", "30%"]
CALL = ("Fault Should Raise No Alarm", ["lossy", "worker-1", "4 s"], {"percent": "30%"})
CHINESE = [["名称", "故障", "目标", "持续", "预期", "百分比"], ["Loss", "丢包", "worker-1", "4 秒", "无告警", "30%"]]


def write_csv(directory, rows, delimiter=",", encoding="utf-8-sig"):
    path = directory / "faults.csv"
    path.write_bytes("".join(delimiter.join(row) + "\r\n" for row in rows).encode(encoding))
    return path


def write_xlsx(directory, rows, change=lambda sheet: None):
    book = openpyxl.Workbook()
    for row in rows:
        book.active.append(row)
    change(book.active)
    book.save(directory / "faults.xlsx")
    return directory / "faults.xlsx"


def read_calls(path):
    return [(row.keyword, row.arguments, row.named_arguments) for row in read_fault_table(path, 600)]


@pytest.mark.parametrize("delimiter", [",", ";", "\t"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize(
    "rows",
    [
        [HEADINGS, ROW],
        [["Release 3, final"], [], HEADINGS, [""] * 6, ROW, [""] * 6, []],
        [["Fault", "", "", "", "", ""], HEADINGS, ROW],
        [["*** Test Cases ***", "${fault}", "${target}", "${lasting}", "Expect", "${percent}"], ROW],
        CHINESE,
    ],
    ids=["plain", "title and empty rows", "title like a heading", "DataDriver's headings", "Chinese"],
)
def test_every_form_of_a_file_gives_the_same_test(tmp_path, rows, delimiter, encoding):
    assert read_calls(write_csv(tmp_path, rows, delimiter, encoding)) == [CALL]


def test_a_workbook_is_read_as_it_is_shown(tmp_path):
    def change(sheet):
        sheet["F3"].number_format = "0%"
        sheet.merge_cells("F3:F4")
        sheet.merge_cells("A1:F1")
        sheet["A1000000"].number_format = "0%"
        sheet.parent.create_sheet("Empty")

    path = write_xlsx(tmp_path, [["Release 3"], HEADINGS, [*ROW[:3], 4, ROW[4], 0.3], ROW[:5]], change)
    assert read_calls(path) == [CALL, CALL]
    assert [row.name for row in read_fault_table(path, 600)] == ["Loss (row 3)", "Loss (row 4)"]


@pytest.mark.parametrize(
    ("cell", "value", "message"),
    [
        ("F1", "per cent of packets", "cell F1: unknown column"),
        ("F1", None, "cell F1: this column has values but no heading"),
        ("F1", "故障", "cell F1: .* are one column"),
        ("F1", "noticed", "cell F2: .* does not check 'noticed'"),
        ("C1", "notes", "no column 'target'"),
        ("B2", "losy", "cell B2: .*did you mean 'lossy'"),
        ("B2", "raylet killed", "cell F2: unknown argument 'percent'"),
        ("B2", "rolling restart", "cell B2: .*expect 'recovery'"),
        ("C2", None, "cell C2: this row has no target"),
        ("D2", "11 min", "cell D2: .*times out after 600 s"),
        ("D2", datetime.time(0, 5), "cell D2: .*write a unit"),
        ("D2", "=2+2", "cell D2: its formula has no result"),
        ("E2", "no alarms", "cell E2: .*did you mean 'no alarm'"),
        ("E2", "report", "row 2: this row has no reason"),
    ],
)
def test_a_mistake_is_named_with_its_cell(tmp_path, cell, value, message):
    path = write_xlsx(tmp_path, [HEADINGS, ROW], lambda sheet: sheet.__setitem__(cell, value))
    with pytest.raises(ValueError, match=f"faults.xlsx, .*{message}"):
        read_calls(path)


def test_text_that_is_not_unicode_is_named_with_its_cell(tmp_path):
    with pytest.raises(ValueError, match=r"cell B2 is not Unicode text; save it as 'CSV UTF-8'"):
        read_calls(write_csv(tmp_path, [HEADINGS, CHINESE[1]], ";", "gbk"))


def test_no_sheet_is_left_out_in_silence(tmp_path):
    path = write_xlsx(tmp_path, [HEADINGS, ROW], lambda sheet: sheet.parent.create_sheet("More").append(ROW))
    with pytest.raises(ValueError, match="sheet More"):
        read_calls(path)


def test_a_file_that_is_no_workbook_is_refused(tmp_path):
    with pytest.raises(ValueError, match="is not an XLSX file"):
        read_calls(write_csv(tmp_path, [HEADINGS, ROW]).rename(tmp_path / "faults.xlsx"))


@pytest.mark.slow
def test_every_expectation_is_a_test_that_check_accepts(tmp_path):
    rows = [
        ["name", "fault", "target", "expect", "repaired", "reason", "workload", "promises", "during", "when"],
        ["${not a variable}", "磁盘已满 + raylet killed", "一个工作节点", None, "1 分钟"],
        [None, "frozen", "the head", "no repair", 20],
        [None, "sshd down", "worker-1", "report", None, "a=${{1/0}}"],
        [None, "cpu hog", "every node", "no alarm", None, None, None, None, "restart --rolling", "5 秒"],
        [None, "orderly reboot", "worker-1", "recovery", 90],
        [None, "power cut", "worker-1", None, None, None, "任务", "什么也不丢\nstall at most 10 s"],
    ]
    (tmp_path / "suites").mkdir()
    (tmp_path / "suites/data.csv").write_text("item\n1\n")
    (tmp_path / "suites/own.robot").write_text("*** Test Cases ***\nOwn\n    Should Be True    1\n")
    done = run_module("sage_test.running.cli", "check", "suites", str(write_xlsx(tmp_path, rows)), cwd=tmp_path)
    assert done.stdout.strip() == "7 tests, nothing is misspelt", done.stdout + done.stderr


@pytest.mark.slow
def test_english_keywords_take_chinese_values_and_joined_faults(tmp_path):
    (tmp_path / "rows.robot").write_text("""*** Settings ***
Resource    SageLibrary/cluster.resource
Test Timeout    6 分钟
*** Test Cases ***
Right
    Fault Should Be Repaired    磁盘已满 + raylet被杀死    一个工作节点    3 秒    during=restart --rolling    when=2 秒
    Work Should Survive    重启    worker-1    0 秒    任务    什么也不丢
Wrong
    Fault Should Be Repaired    rolling restart    all workers
""")
    done = run_module("sage_test.running.cli", "check", "rows.robot", cwd=tmp_path)
    assert re.fullmatch(r"rows.robot:9: .*no fault of a node.*\n2 tests, 1 of them cannot run\n", done.stdout), (
        done.stdout
    )
