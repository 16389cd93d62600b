"""A team's workbook is read as it is kept, and a directory's fault tables are told from its data."""

from zipfile import ZipFile

import pytest
from openpyxl import Workbook
from openpyxl.worksheet.datavalidation import DataValidation

from sage_harness.spreadsheets.number_format import UnreadableCell, format_number
from sage_harness.spreadsheets.table_file import read_table_rows
from SageLibrary.sign_off_lists import read_known_failures, read_requirement_list
from SageLibrary.tables.discovery import find_fault_tables
from SageLibrary.tables.rows import read_fault_table
from tests.support.robot_runs import run_module

FAULTS = [["fault", "target"], ["raylet killed", "worker-1"]]


def make_book(**sheets):
    book = Workbook()
    book.remove(book.active)
    for title, rows in sheets.items():
        sheet = book.create_sheet(title)
        for row in rows:
            sheet.append(row)
    return book


def test_every_sheet_of_faults_is_read_and_no_other(tmp_path):
    book = make_book(
        About=[["Release 2", "=1+1"]],
        Workers=[["ID", "fault", "target", "Expected result", "Requirement"], [7, *FAULTS[1], "it returns", "R1"]],
        Head=[FAULTS[0], ["gcs killed", "the head"]],
        Old=FAULTS,
        Choices=FAULTS,
        Requirements=[["requirement", "test"], ["R1", "gcs*"]],
        Bugs=[["test", "ticket", "message", "Owner"], ["A", "BUG-7", "worker-1 was lost", "ops"]],
    )
    book["Old"].sheet_state = "hidden"
    book["Workers"].add_data_validation(DataValidation(type="list", formula1="Choices!$A$2:$A$9", sqref="B2"))
    book.save(path := tmp_path / "team.xlsx")
    assert [(row.arguments[0], row.notes) for row in read_fault_table(path, 600)] == [
        ("raylet killed", "ID: 7\nExpected result: it returns\nRequirement: R1"),
        ("gcs killed", ""),
    ]
    assert [one.tests for one in read_requirement_list(str(path))[0]] == [("gcs*",)]
    assert [one.ticket for one in read_known_failures(str(path))] == ["BUG-7"]
    book["Head"]["A1"] = "fualt"
    book.save(path)
    with pytest.raises(ValueError, match=r"sheet Head, cell A1.*did you mean 'fault'"):
        read_fault_table(path, 600)


@pytest.mark.parametrize(
    ("heading", "cell", "is_refused"),
    [
        ("repared", "", True),
        ("percnt", "5", True),
        ("Back within", "30", True),
        ("Max", "30 s", True),
        ("note Max", "30 s", False),
        ("Priority", "2", False),
        ("Last run", "2027-01-05", False),
    ],
)
def test_an_own_column_cannot_pass_for_a_limit(tmp_path, heading, cell, is_refused):
    (path := tmp_path / "a.csv").write_text(f"fault,target,{heading}\nraylet killed,worker-1,{cell}\n")
    if is_refused:
        with pytest.raises(ValueError, match=f"unknown column '{heading}'"):
            read_fault_table(path, 600)
    else:
        assert read_fault_table(path, 600)[0].notes == f"{heading}: {cell}"


@pytest.mark.parametrize("headings", ["requirement,tets,tag", "requirement,Automated test,tag", "requirement,a,b"])
def test_a_column_of_tests_is_never_taken_for_an_own_one(tmp_path, headings):
    (path := tmp_path / "a.csv").write_text(f"{headings}\nR1,A,\n")
    with pytest.raises(ValueError, match="column"):
        read_requirement_list(str(path))


@pytest.mark.parametrize(
    ("value", "number_format", "text"),
    [
        (500, '0" ms"', "500 ms"),
        (2, r"0\ \m\i\n", "2 min"),
        (2.5, 'General" s"', "2.5 s"),
        (123, "00000", "00123"),
        (2, "0.00", "2"),
        (2.5, "0", "3"),
        (12000, "#,##0", "12000"),
        (-3, "#,##0.00_);[Red](#,##0.00)", "-3"),
        (0.125, "0.0%", "12.5%"),
        (0.1 + 0.2, "General", "0.3"),
        (1500, "0.00E+00", "1500"),
        (1500, '0,"k"', None),
        (0.5, "# ?/?", None),
        (90, '[>60]0" min";0" s"', None),
    ],
)
def test_a_number_means_what_it_shows_or_is_refused(value, number_format, text):
    shown = format_number(value, number_format)
    assert (None if isinstance(shown, UnreadableCell) else shown) == text


def test_an_empty_fill_an_escaped_return_and_a_long_merge_change_nothing(tmp_path):
    make_book(Data=[["a", "b"], ["x_x000D_\ny", 1], [None, 2]]).save(plain := tmp_path / "plain.xlsx")
    merge = b'</sheetData><mergeCells><mergeCell ref="A2:A1048576"/></mergeCells>'
    with ZipFile(plain) as source, ZipFile(path := tmp_path / "a.xlsx", "w") as copy:
        for name in source.namelist():
            copy.writestr(
                name, source.read(name).replace(b"</fills>", b"<fill/></fills>").replace(b"</sheetData>", merge)
            )
    assert read_table_rows(path) == {2: {"a": "x\ny", "b": "1"}, 3: {"a": "x\ny", "b": "2"}}


def test_a_directorys_fault_tables_are_found(tmp_path):
    tables = {"a.csv": "fault,target\nkiled,w\n", "b.csv": "fualt,target\nraylet killed,w\n"}
    others = {
        "data.csv": "kind,target\ncat,1\n",
        "driven.csv": tables["a.csv"],
        "_draft.csv": tables["a.csv"],
        "~$team.xlsx": "a lock",
        "suite.robot": "Library    DataDriver    file=driven.csv",
    }
    for name, text in (tables | others).items():
        (tmp_path / name).write_text(text)
    (tmp_path / "c.csv").write_bytes("故障,目标\n断电,头节点\n".encode("gbk"))
    (tmp_path / "prices.csv").write_bytes("item,price\ncafé,2\n".encode("latin-1"))
    assert [path.name for path in find_fault_tables([tmp_path])] == ["a.csv", "b.csv", "c.csv"]


@pytest.mark.slow
def test_no_runner_leaves_out_a_directorys_table_silently(tmp_path):
    (tmp_path / "robot").mkdir()
    suite = (
        "*** Settings ***\nResource    SageLibrary/cluster.resource\n*** Test Cases ***\nA\n    Should Be True    1\n"
    )
    (tmp_path / "robot/a.robot").write_text(suite)
    make_book(Faults=FAULTS).save(tmp_path / "robot/team.xlsx")
    assert "2 tests, nothing" in run_module("sage_test.running.cli", "check", "robot", cwd=tmp_path).stdout
    done = run_module("robot", "robot", cwd=tmp_path)
    assert (done.returncode, "leaves out the fault table robot/team.xlsx" in done.stderr) == (1, True)
    assert run_module("robot", "--test", "A", "robot", cwd=tmp_path).returncode == 0
