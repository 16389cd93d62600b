"""Resolves, downloads and unpacks conda packages.

This module runs as a separate process, so that the memory it uses is freed when it exits. It reads a function name and
arguments as JSON from the environment variable SAGE_CONDA_REQUEST. The command line is not used, because a channel URL
may contain a password.
"""

from __future__ import annotations

import asyncio
import json
import os
import shutil
import sys
from functools import partial
from pathlib import Path
from urllib.parse import unquote, urlsplit

import rattler
from rattler import package_streaming
from rattler.exceptions import GatewayError


async def solve(
    channel: str, offline_dir: str, specs: list[str], conda_platform: str, glibc_version: str
) -> dict[str, str]:
    """Resolve conda package specs, and return each package's SHA-256, keyed by its path in the channel.

    If ``offline_dir`` is not empty, packages come from that directory instead of the channel.
    """
    offline_package_paths = (
        [path for pattern in ("*.conda", "*.tar.bz2") for path in Path(offline_dir).glob(pattern)]
        if offline_dir
        else []
    )
    offline_records = [await rattler.RepoDataRecord.from_package_archive(path) for path in offline_package_paths]
    solve_with = partial(
        rattler.solve,
        [] if offline_dir else [channel],
        specs,
        platforms=[rattler.Subdir(conda_platform), "noarch"],
        additional_packages=[record for record in offline_records if record.subdir in {conda_platform, "noarch"}],
        virtual_packages=[
            rattler.GenericVirtualPackage(rattler.PackageName(name), rattler.Version(version), rattler.BuildString("0"))
            for name, version in {"__glibc": glibc_version, "__linux": "3.10", "__unix": "0"}.items()
        ],
    )
    client = rattler.Client.default_client()  # unlike a gateway's own, it knows the user's passwords
    try:
        records = await solve_with(gateway=rattler.Gateway(client=client))
    except GatewayError:  # a mirror on S3 answers 403 instead of 404 if it has no sharded index
        whole_index = rattler.SourceConfig(sharded_enabled=False)
        records = await solve_with(gateway=rattler.Gateway(client=client, default_config=whole_index))
    records_by_name = {record.name.normalized: record for record in records}
    sorted_records = (
        records_by_name[package.name.normalized] for package in rattler.PackageRecord.sort_topologically(list(records))
    )
    return {f"{record.subdir}/{record.file_name}": (record.sha256 or b"").hex() for record in sorted_records}


async def download(channel: str, paths_in_channel: list[str], directory: str) -> None:
    client = rattler.Client.default_client()
    for path_in_channel in paths_in_channel:
        url, target = (
            f"{rattler.Channel(channel).base_url}{path_in_channel}",
            Path(directory, Path(path_in_channel).name),
        )
        if url.startswith("file:"):
            shutil.copyfile(unquote(urlsplit(url).path), target)
        else:
            await package_streaming.download_to_path(client, url, target)


async def extract(archive: str, directory: str) -> None:
    package_streaming.extract(Path(archive), Path(directory))


if __name__ == "__main__":
    function_name, *arguments = json.loads(os.environ["SAGE_CONDA_REQUEST"])
    sys.tracebacklimit = 0
    json.dump(asyncio.run(globals()[function_name](*arguments)), sys.stdout)
    sys.stdout.flush()
    os._exit(0)  # rattler's threads may still call into Python while it shuts down
