"""The loader's input."""

import json
import subprocess
import sys

from sage_cli.node_call.packer import encode_message


def test_a_request_arrives_whole_and_leaves_later_input_unread():
    program = "from sage_cli.node_call.loader import *; print(json.dumps([read_request(), input()]))"
    request = {"text": "é 'a' $b \\ \n\x04" * 20_000}
    text = f"\x04\0{encode_message(request)}token\n"
    output = subprocess.check_output([sys.executable, "-c", program], input=text, text=True)
    assert json.loads(output) == [request, "token"]
