"""A keyword that logs in to a node with SSHLibrary."""

from __future__ import annotations

from typing import Any

import paramiko
from robot.api.deco import keyword
from robot.libraries.BuiltIn import BuiltIn

from sage_harness.vocabulary.node_name import NodeName
from sage_results.recording.verdict import InfraError
from SageLibrary.component import Component

LOGIN_TIMEOUT_SECONDS = 10.0


class SshLoginKeywords(Component):
    """SSHLibrary login."""

    @keyword
    def log_in_to_node(self, node: NodeName) -> None:
        """Logs in to the node with SSHLibrary, bypassing the cluster's network. Needs ``resources/ssh.resource``.

        SSHLibrary's keywords then act on this node, until `Log Out Of Every Node`. The connection's alias for
        ``Switch Connection`` is the node's name. Fails with an infrastructure error if the login is refused.

        | Log In To Node | worker-1 |
        | ${output}= | Execute Command | uptime |
        """
        library: Any = BuiltIn().get_library_instance("SSHLibrary")
        settings = paramiko.SSHConfig.from_path(str(self.context.lab.ssh_config_path)).lookup(node)
        timeout_text = f"{LOGIN_TIMEOUT_SECONDS * self.context.lab.slowdown:g} s"
        library.open_connection(
            settings["hostname"], alias=node, port=int(settings.get("port", 22)), timeout=timeout_text
        )
        client: paramiko.SSHClient = library.current.client
        client.load_host_keys(settings["userknownhostsfile"].strip('"'))
        client.set_missing_host_key_policy(paramiko.RejectPolicy())
        try:
            library.login_with_public_key(settings["user"], settings["identityfile"][0])
        except (OSError, RuntimeError, paramiko.SSHException) as error:
            library.close_connection()
            raise InfraError(f"SSHLibrary could not log in to {node}: {type(error).__name__}: {error}") from error
