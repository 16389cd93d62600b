"""Requests from arguments and CSV files: weights, values, bodies and secrets."""

from __future__ import annotations

import json
from collections import Counter

import pytest

from sage_apps.services.probe import MAX_EXCERPT_LENGTH, Response
from sage_apps.services.request_mix import RequestMix
from sage_harness.spreadsheets.table_file import read_table_rows


@pytest.fixture
def mix(tmp_path):
    def make(content="", **arguments):
        (tmp_path / "a.csv").write_text(content, encoding="utf-8")
        return RequestMix(arguments, tmp_path)

    return make


@pytest.mark.parametrize(
    ("text", "encoding"),
    [
        ('item,price\r\n茶,"1,5"\r\n,\r\n', "utf-8-sig"),
        ("item;price;;\n茶;1,5;;\n", "utf-8"),
        ("item\tprice\r\n茶\t1,5\r\n", "utf-16"),
        ('item, price\n茶, "1,5"\n', "utf-8"),
        ('item ,price\n 茶\u3000,"1,5"\n', "utf-8"),
        ("sep=|\nitem|price\n茶|1,5", "utf-8"),
    ],
)
def test_the_formats_of_spreadsheets_are_read(tmp_path, text, encoding):
    (tmp_path / "a.csv").write_bytes(text.encode(encoding))
    assert read_table_rows(tmp_path / "a.csv") == {2: {"item": "茶", "price": "1,5"}}


@pytest.mark.parametrize("status", ["201.0", "201,00"])
def test_an_extra_column_and_a_decimal_status_are_accepted(mix, status):
    [probe] = mix(f"ask;status;Owner\n/;{status};Ann", requests="a.csv").iter_probes()
    assert probe.is_fulfilled(Response(201, ""))


def test_a_row_with_only_a_comment_is_no_request(mix):
    requests = mix("ask,body,comment\n/a,,\n,,the next one has the default path\n,b,", requests="a.csv", ask="POST /b")
    assert [str(probe.call) for probe in requests.iter_probes()] == ["GET /a", "POST /b"]


@pytest.mark.parametrize(("text", "weight"), [("1,5", 1.5), ("0,125", 0.125), ("33.333", 33.333), ("1000", 1000)])
def test_a_weight_with_one_reading_is_accepted(mix, text, weight):
    assert mix(f"ask;weight\n/;{text}", requests="a.csv").templates[0].weight == weight


def test_a_utf16_body_is_sent_as_it_is_unless_it_has_placeholders(mix, tmp_path):
    (body := tmp_path / "body.json").write_text('{"id": 1}', encoding="utf-16")
    [probe] = mix(body_file="body.json").iter_probes()
    assert probe.body.encode(errors="surrogateescape") == body.read_bytes()
    body.write_text('{"id": {{unique}}}', encoding="utf-16")
    with pytest.raises(ValueError, match="save it as UTF-8"):
        mix(body_file="body.json")


def test_accents_are_composed_in_names_but_not_in_values(mix):
    name = "cafe\u0301"
    requests = mix(f"name,ask,body\n{name},/,{name}\n,/{{{{{name}.id}}}},", requests="a.csv")
    requests.check_request_name("caf\u00e9")
    assert requests.has_flows
    assert requests.templates[0].next_probe().body == name


def test_a_code_page_is_not_guessed(tmp_path):
    (tmp_path / "a.csv").write_bytes("item\n茶\n".encode("gbk"))
    with pytest.raises(ValueError, match="CSV UTF-8"):
        read_table_rows(tmp_path / "a.csv")


def test_a_deeply_nested_body_is_sent_as_text(mix):
    body = "[" * 50_000 + "]" * 50_000
    assert mix(ask="POST /", body=body).next_template().next_probe().body == body


def test_weights_hold_in_every_short_stretch(mix):
    requests = mix("Ask,Weight\n/a,75%\n/b,25%\n", requests="a.csv")
    for _ in range(3):
        assert Counter(requests.next_template().unfilled_probe.call.path for _ in range(4)) == {"/a": 3, "/b": 1}


def test_a_row_overrides_arguments_and_adds_headers(mix):
    (probe,) = mix(
        "ask,status,headers\n/a,,b: 3; C: x; q=1", requests="a.csv", status=201, headers="A: 1; B: 2"
    ).iter_probes()
    assert (probe.expected_status, probe.headers) == (201, {"A": "1", "B": "3", "C": "x; q=1"})


def test_values_are_escaped_for_their_place(mix):
    cells = {"ask": "POST /?q={{item}}", "body": '{"item": "{{item}}", "n": {{n}}}', "expect": "{{n}}"}
    first, second, third = mix('item,n\n"a&""b",1\n{{n}},2', data="a.csv", **cells).iter_probes(3)
    assert first.call.encoded_path == "/?q=a%26%22b"
    assert json.loads(first.body) == {"item": 'a&"b', "n": 1}
    assert json.loads(second.body) == {"item": "{{n}}", "n": 2}
    assert [first.expected_text, second.expected_text, third.expected_text] == ["1", "2", "1"]


def test_braces_in_a_body_without_data_are_sent_as_they_are(mix):
    assert next(mix(body="Hello {{name}}").iter_probes()).body == "Hello {{name}}"


def test_a_binary_body_is_unchanged(mix, tmp_path):
    (tmp_path / "a.png").write_bytes(bytes(range(256)))
    (probe,) = mix(body_file="a.png").iter_probes()
    assert probe.body.encode(errors="surrogateescape") == bytes(range(256))
    assert probe.headers == {"Content-Type": "image/png"}


def test_a_secret_is_sent_and_masked_even_where_a_response_is_cut(mix, monkeypatch):
    requests = mix(headers="Authorization: Bearer {{env.SHOP_TOKEN}}", expect="42")
    with pytest.raises(ValueError, match="SHOP_TOKEN"):
        requests.load_secrets()
    monkeypatch.setenv("SHOP_TOKEN", "zqxj-1234567890")
    requests.load_secrets()
    (probe,) = requests.iter_probes()
    assert probe.headers["Authorization"] == "Bearer zqxj-1234567890"
    assert "zqxj" not in repr(probe) + probe.describe_response_problem(
        Response(200, "." * (MAX_EXCERPT_LENGTH - 6) + "zqxj-1234567890")
    )


@pytest.mark.parametrize(
    ("content", "arguments", "problem"),
    [
        ("ask\n/", {"requests": "a.csv", "headers": "Cookie: a"}, "^the value of the header"),
        ("ask,wieght\n/,1", {"requests": "a.csv"}, "did you mean 'weight'"),
        ("ask,Expected answer\n/,1", {"requests": "a.csv"}, "did you mean 'expect"),
        ("ask,method\n/,POST", {"requests": "a.csv"}, "did you mean 'ask'"),
        ("", {"status": "200.5"}, "not an HTTP status"),
        ("ask,weight\n/,1\n/,0", {"requests": "a.csv"}, "row 3: the weight"),
        ("ask\n/,1", {"requests": "a.csv"}, "more cells than columns"),
        ("ask,expect,Expect\n/,1,2", {"requests": "a.csv"}, "'expect' and 'Expect' are the same column"),
        ("name,ask,weight\na,/a,2\nTotal,,2", {"requests": "a.csv"}, "row 3 describes no request"),
        ("ask,comment\n,later", {"requests": "a.csv"}, "no request to send"),
        ('ask,weight\n/,"1,000"', {"requests": "a.csv"}, "write 1000 or 1$"),
        ("ask;weight\n/;1.500", {"requests": "a.csv"}, "write 1500 or 1.5$"),
        ("ask,ask\n/,/", {"requests": "a.csv"}, "two columns"),
        ('ask\n"/', {"requests": "a.csv"}, "check the quotes"),
        ("item", {"data": "a.csv"}, "no data"),
        ("item\n1", {"data": "a.csv", "expect": "{{itme}}"}, "did you mean 'item'"),
        ("", {"headers": "X-Api-Key: hunter2"}, "would appear in logs"),
        ("", {"headers": "Bearer hunter2"}, "header 1 is not"),
        ("ask\n/{{login.token}}", {"requests": "a.csv"}, "an earlier row with that name"),
        ("name,ask,body\nlogin,/,\n,/,{{logn.id}}", {"requests": "a.csv"}, "row 3: unknown placeholder 'logn.id'"),
        ("name,ask\nlogin,/\nLogin,/", {"requests": "a.csv"}, "is taken"),
        ("name,ask,weight,read_back\na,/{{unique}},0,/\n,/{{a.id}}", {"requests": "a.csv"}, "give it a weight"),
        ("ask,weight,rate\n/,1,2", {"requests": "a.csv"}, "both a rate and a weight"),
        ("", {"status": "200 or ok"}, "not an HTTP status"),
        ("", {"read_back": "/orders"}, "cannot tell the writes apart"),
        ("", {"body": "a", "body_file": "a.csv"}, "remove one"),
    ],
)
def test_mistakes_are_refused(mix, content, arguments, problem):
    with pytest.raises(ValueError, match=problem) as raised:
        mix(content, **arguments)
    assert "hunter2" not in str(raised.value)


@pytest.mark.parametrize("text", ['a "b" c', "C:\\data", "订单"])
def test_an_expected_text_is_found_despite_json_escapes(text):
    assert Response(200, json.dumps(text)).has_expected_content(text, "")
    assert Response(200, json.dumps({"items": [1, f"got {text}"]})).has_expected_content(text, "")
    assert not Response(200, json.dumps([text[:-1]])).has_expected_content(text, "")


def test_a_table_beyond_the_limit_is_refused_and_one_at_it_is_read(tmp_path, monkeypatch):
    (path := tmp_path / "data.csv").write_text("a\n1\n")
    monkeypatch.setattr("sage_harness.spreadsheets.table_file.MAX_TABLE_BYTES", 4)
    assert read_table_rows(path) == {2: {"a": "1"}}
    path.write_text("a\n12\n")
    with pytest.raises(ValueError, match=r"data\.csv is larger than"):
        read_table_rows(path)
