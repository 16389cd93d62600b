"""Definitions of the servers, such as databases, that an application under test depends on."""

from __future__ import annotations

import re
from dataclasses import dataclass, replace
from pathlib import Path

from sage_harness.vocabulary.choices import format_suggestion
from sage_harness.vocabulary.paths import locate_path
from sage_harness.vocabulary.shell_words import split_shell_words

MIN_PORT, MAX_PORT = 1024, 65535
DEBIAN_PACKAGE_BY_PROGRAM = {
    "postgres": "postgresql",
    "mariadbd": "mariadb-server",
    "mysqld": "mariadb-server",
    "etcd": "etcd-server",
}
"""Maps server programs to their Debian packages, for programs that are not named after their package."""


@dataclass(frozen=True)
class Dependency:
    """The definition of a server, such as a database, that an application needs.

    ``command`` and the ``*_command`` fields are shell commands that run in the server's data directory. They get the
    server's address in $HOST and $PORT, and the space-separated addresses of all possible clients in $CLIENTS.
    """

    name: str
    program: str
    command: str
    port: int
    url_template: str = "http://{host}:{port}"
    prepare_command: str = "true"
    """A shell command that runs before every start of the server."""
    readiness_command: str = "true"
    """A shell command that succeeds once the server accepts requests.

    Checking the port is not enough, because a database opens its port before it has recovered its data.
    """
    client_command: str = "sh -e"
    """A shell command that reads the content of ``init_file`` from standard input and executes it."""
    init_file: Path | None = None
    login_template: str = ""
    """The start of the URL with a password, if the commands can require the one in $PASSWORD."""

    @property
    def debian_package(self) -> str:
        program = Path(self.program).name
        return DEBIAN_PACKAGE_BY_PROGRAM.get(program, program)

    def build_env_vars(self, host: str, password: str = "") -> dict[str, str]:
        """Return the environment variables that tell an application this server's host, port, URL and password."""
        env_var_prefix, url = self.name.upper().replace("-", "_"), self.url_template.format(host=host, port=self.port)
        values = {"HOST": host, "PORT": str(self.port), "URL": url}
        if password:
            login = self.login_template.format(password=password)
            values |= {"URL": login + url[url.rindex(f"{host}:") :], "PASSWORD": password}
        return {f"{env_var_prefix}_{name}": value for name, value in values.items()}


POSTGRESQL = Dependency(
    "postgresql",
    "postgres",
    'postgres -D data -h "$HOST" -p "$PORT" -k "$PWD"',
    5432,
    "postgresql://postgres@{host}:{port}/postgres",
    # Remove the lock files, because after a reboot the pid that they contain may belong to another process.
    prepare_command="""
        if [ ! -d data ]; then
            initdb -D data -U postgres -A trust -E UTF8 --no-locale ${PASSWORD:+--pwfile="$0.password"}
            method=${PASSWORD:+scram-sha-256}
            printf "host all all %s/32 ${method:-trust}\\n" $CLIENTS >data/pg_hba.conf
            echo 'dynamic_shared_memory_type = mmap' >>data/postgresql.conf
            sync data/*.conf
        fi
        rm -f data/postmaster.pid .s.PGSQL.*
    """,
    readiness_command='pg_isready -h "$HOST" -p "$PORT" -U postgres',
    client_command='psql -h "$HOST" -p "$PORT" -U postgres -q -v ON_ERROR_STOP=1',
    login_template="postgresql://postgres:{password}@",
)
REDIS = Dependency(
    "redis",
    "redis-server",
    'redis-server ${PASSWORD:+./redis.conf} --bind "$HOST" --port "$PORT" '
    "--protected-mode no --appendonly yes --appendfsync always",
    6379,
    "redis://{host}:{port}/0",
    prepare_command='[ -z "$PASSWORD" ] || echo "requirepass $PASSWORD" >redis.conf',
    readiness_command='redis-cli -h "$HOST" -p "$PORT" ping | grep -E "PONG|NOAUTH"',
    client_command='redis-cli -h "$HOST" -p "$PORT" --pipe',
    login_template="redis://:{password}@",
)
BUILT_IN_DEPENDENCIES = {dependency.name: dependency for dependency in (POSTGRESQL, REDIS)}


def create_dependency(name: str, command: str = "", port: int | None = None, init_file: str = "") -> Dependency:
    """Create the definition of a dependency server.

    If ``name`` is a built-in server, such as ``redis``, the other arguments override its defaults. Raises ValueError
    for invalid arguments.
    """
    name = name.lower()
    if not re.fullmatch(r"[a-z][a-z0-9_-]*", name):
        raise ValueError(f"'{name}' cannot name a dependency; use letters, digits and hyphens, such as order-queue")
    if port is not None and not MIN_PORT <= port <= MAX_PORT:
        raise ValueError(f"a dependency cannot listen on port {port}; choose one from {MIN_PORT} to {MAX_PORT}")
    init_file_path = locate_path(init_file, "init file") if init_file else None
    if init_file_path and not init_file_path.is_file():
        raise ValueError(f"init={init_file} is a directory; name a file")
    program = next((token for token in split_shell_words(command) if "=" not in token), "")
    if built_in_dependency := BUILT_IN_DEPENDENCIES.get(name):
        return replace(
            built_in_dependency,
            command=command or built_in_dependency.command,
            port=port or built_in_dependency.port,
            init_file=init_file_path,
            # Redis takes its password from our command, and PostgreSQL from its data.
            login_template="" if command and built_in_dependency is REDIS else built_in_dependency.login_template,
        )
    if not program or not port:
        hint = format_suggestion(name, BUILT_IN_DEPENDENCIES)
        raise ValueError(
            f"unknown dependency '{name}'{hint} Use {' or '.join(BUILT_IN_DEPENDENCIES)}, or give command= and port="
        )
    return Dependency(name, program, command, port, init_file=init_file_path)
