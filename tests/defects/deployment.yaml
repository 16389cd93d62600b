# What is sent to the nodes, and when they switch to it.
- name: a release is not tried
  file: on_node/deploy/deploy.py
  find: "        install.try_out(directory, manifest, environment, spec[\"timeout\"])\n        install.finish"
  put: "        install.finish"
  harm: A node switches to a project that cannot be imported there.
  caught_by: deployment / One Node On Which It Does Not Work Keeps Its Release
- name: a second rollback goes forward
  file: on_node/deploy/store.py
  find: "replaced = (self.releases / release / BEFORE).read_text(\"utf-8\")"
  put: "replaced = max((name for name in complete if name != release), default=\"\")"
  harm: Who goes back twice is where he began.
  caught_by: deployment / Rollback Brings The Release Before
  subtle: true
- name: everything is sent each time
  file: on_node/deploy/store.py
  find: "if file_digest(self.blobs / digest) != digest]"
  put: "if file_digest(self.blobs / digest) or digest]"
  harm: A changed line costs gigabytes on a slow link.
  caught_by: deployment / A Second Deployment Sends Nothing
- name: a full disk is noticed half-way
  file: on_node/deploy/store.py
  find: "        if free < wanted + RESERVE_BYTES:"
  put: "        if free < 0:"
  harm: A deployment fills the disk of a node that works.
  caught_by: deployment / One Full Disk Holds Up No Other Node
  subtle: true
- name: secrets are packaged
  file: deployment/source_tree.py
  find: "from sage_cluster.deployment.never_packaged import holds_access_token, holds_private_key, is_never_packaged"
  put: "from sage_cluster.deployment.never_packaged import holds_access_token, holds_private_key\n\n\ndef is_never_packaged(*_: object) -> bool:\n    return False\n"
  harm: Passwords of a developer's machine lie on every node.
  caught_by: deployment / A Changed File Is Sent And Nothing Else
  subtle: true
- name: a new worker joins without the project
  file: cluster_manager.py
  find: "        if not self.config.load().deploy.content:"
  put: "        if self.config.load().deploy.content:"
  harm: Jobs fail on the newest node alone.
  caught_by: deployment / A New Worker Gets The Project Before It Joins
- name: all nodes switch, whichever was named
  file: deployment_manager.py
  find: "        return list(known.values()) if names is None else [known[name] for name in dict.fromkeys(names)]"
  put: "        return list(known.values())"
  harm: A trial on one node is a release on all.
  caught_by: deployment / Rollback Brings The Release Before
- name: deploy --project is ignored where the configuration names a project
  file: deployment_manager.py
  find: "named = project or settings.project"
  put: "named = settings.project or project"
  harm: The configured project is sent to all nodes instead of the one that was named.
  caught_by: deployment / A Damaged Archive Is Refused
- name: deploy does not wait for another operation
  file: deployment_manager.py
  find: "operation, lambda: self._deploy_all(nodes, project, dry_run), wait=wait, dry_run=dry_run"
  put: "operation, lambda: self._deploy_all(nodes, project, dry_run), dry_run=dry_run"
  harm: "`sage-cluster deploy --wait 60` refuses at once while another operation runs."
  caught_by: configuration / Every Operation Waits When It Is Told To
- name: deploy --rollback of one node rolls all nodes back
  file: deployment_manager.py
  find: "nodes = self._chosen(names)\n        switch"
  put: "nodes = self._chosen(None)\n        switch"
  harm: "`deploy --rollback worker-1` takes the release away from every node."
  caught_by: deployment / Rollback Brings The Release Before
- name: secrets whose names have capitals are packaged
  file: deployment/never_packaged.py
  find: ".match_file(path.lower())"
  put: ".match_file(path)"
  harm: Credentials.json and Passwords.txt are sent to all nodes.
  caught_by: deployment / A Changed File Is Sent And Nothing Else
  subtle: true
- name: a dry run names the size of the whole package
  file: deployment/session.py
  find: "\"bytes_sent\": sum(file.size for file in lacking.values())"
  put: "\"bytes_sent\": package.size"
  harm: "`deploy --dry-run` announces hundreds of megabytes where a few bytes would go."
  caught_by: deployment / A Second Deployment Sends Nothing
- name: the outermost .gitignore decides
  file: deployment/source_tree.py
  find: "for directory, spec in reversed(rules):"
  put: "for directory, spec in rules:"
  harm: A file that a package's own .gitignore keeps (!schema.json) is missing in the release.
  caught_by: deployment / A Changed File Is Sent And Nothing Else
  subtle: true
- name: the user's own PYTHONPATH comes before the release
  file: on_node/deploy/environ.py
  find: "(str(release / directory), environ.get(name))"
  put: "(environ.get(name), str(release / directory))"
  harm: Where a login script names an old copy of the project Ray runs that, and a deployment changes nothing.
  caught_by: deployment / A New Worker Gets The Project Before It Joins
  subtle: true
- name: the commands of a project are not executable
  file: on_node/deploy/install.py
  find: "        program.chmod(0o755)\n"
  put: ""
  harm: The project's commands end with 'Permission denied' on every node.
  caught_by: deployment / A Second Deployment Sends Nothing
- name: the release that Ray runs with is removed
  file: on_node/deploy/store.py
  find: "kept, release = self.in_use(), self.current()"
  put: "kept, release = {self.current()}, self.current()"
  harm: After some deployments without a restart the tasks of a running cluster cannot import the project any more.
  caught_by: deployment / A New Worker Gets The Project Before It Joins
  subtle: true
- name: a restart is called for where no Ray runs
  file: on_node/deploy/store.py
  find: "return any(site not in variable(environ"
  put: "return all(site not in variable(environ"
  harm: After each deployment to a stopped cluster its operator is told to restart Ray there.
  caught_by: deployment / A Second Deployment Sends Nothing
  subtle: true
- name: a rollback does not try the release
  file: on_node/deploy/deploy.py
  find: "        install.try_out(store.releases / before, store.manifest(before), environment, spec[\"timeout\"])\n"
  put: ""
  harm: In an emergency a node goes back to a release that no longer works there, and says that it succeeded.
  caught_by: deployment / One Node On Which It Does Not Work Keeps Its Release
  subtle: true
- name: deploy.exclude has no effect
  file: deployment_manager.py
  find: read_source_tree(path, settings.exclude)
  put: read_source_tree(path)
  harm: Gigabytes of models that were to stay here go to every node.
  caught_by: deployment / What Has To Stay Here Is Not Sent
- name: the nodes' configuration has the controller's paths
  file: deployment/package.py
  find: "= _without(config, CONTROLLERS_PATHS)"
  put: "= dict(config)"
  harm: sage-cluster on a node looks for keys and known hosts that are only on the controller.
  caught_by: deployment / A Second Deployment Sends Nothing
- name: a renamed file keeps its old name on the nodes
  file: deployment/source_tree.py
  find: f"{name}\0{os.access(path, os.X_OK)}\0{content}\n"
  put: f"{os.access(path, os.X_OK)}\0{content}\n"
  harm: 'After a module was renamed, deploy says unchanged: the wheel in the cache, with the old name, counts.'
  caught_by: deployment / What Has To Stay Here Is Not Sent
  subtle: true
- name: a private key across the border of two chunks is packaged
  file: deployment/never_packaged.py
  find: '            before = chunk[-_OVERLAP_BYTES:]

    '
  put: '            before = b""

    '
  harm: A key in a large file is sent to every node.
  caught_by: deployment / What Has To Stay Here Is Not Sent
  subtle: true
- name: a link to a file that is left out is packaged
  file: deployment/source_tree.py
  find: ' and target.relative_to(root.resolve()).as_posix() in files'
  put: ''
  harm: A link to .env carries the secrets to every node.
  caught_by: deployment / What Has To Stay Here Is Not Sent
  subtle: true
- name: what git ignores in this clone alone is packaged
  file: deployment/source_tree.py
  find: _rules_of(repository, repository / ".git/info/exclude")
  put: '[]'
  harm: Private notes, which git never shows anybody, are on every node.
  caught_by: deployment / What Has To Stay Here Is Not Sent
  subtle: true
- name: the keys of single workers stay in the nodes' configuration
  file: deployment/package.py
  find: return [_without(inner, keys) for inner in value] if isinstance(value, list) else value
  put: return value
  harm: Where each worker has a key of its own, every node is told where they are.
  caught_by: deployment / A Second Deployment Sends Nothing
  subtle: true
- name: an unchanged deployment does not say that a restart is needed
  file: on_node/deploy/deploy.py
  find: '"unchanged": True, **_afterwards(spec, store, previous)}'
  put: '"unchanged": True}'
  harm: Whoever deploys again to be sure is not told that Ray still runs the old release.
  caught_by: deployment / A New Worker Gets The Project Before It Joins
  subtle: true
- name: a rollback judges Ray by the release that it left
  file: on_node/deploy/deploy.py
  find: '**_afterwards(spec, store, before)}'
  put: '**_afterwards(spec, store, current)}'
  harm: After a rollback nobody says that Ray has to restart, and Ray goes on with the bad release.
  caught_by: deployment / A New Worker Gets The Project Before It Joins
  subtle: true
- name: a damaged command of a release is taken for good
  file: on_node/deploy/install.py
  find: return all(program.is_file() and program.read_bytes() == data for program, data in programs)
  put: return all(program.is_file() for program, _ in programs)
  harm: When the nodes have another Python, the commands keep the old one, and deploy says unchanged.
  caught_by: deployment / A Second Deployment Sends Nothing
  subtle: true
- name: a damaged file on a node is taken for good
  file: on_node/deploy/store.py
  find: if file_digest(self.blobs / digest) != digest]
  put: if not (self.blobs / digest).is_file()]
  harm: After a bad disk or a hand edit, deploy says unchanged for ever.
  caught_by: deployment / A Second Deployment Sends Nothing
  subtle: true
- name: a dangling link in the place of the configuration fails the deployment
  file: on_node/deploy/install.py
  find: 'if place.exists() or place.is_symlink():'
  put: 'if place.exists():'
  harm: The node has switched, and its deployment is called failed.
  caught_by: deployment / What Has To Stay Here Is Not Sent
  subtle: true
- name: a project that hangs when it is imported holds the node for ever
  file: on_node/deploy/install.py
  find: 'done = run(argv, {**environment.environ, "PYTHONPATH": path}, timeout)'
  put: 'done = run(argv, {**environment.environ, "PYTHONPATH": path}, 1e6)'
  harm: The deployment is given up, but all later ones find another one running on that node.
  caught_by: deployment / A Project That Hangs Is Given Up
  subtle: true
- name: a rollback brings a release that was rolled back itself
  file: on_node/deploy/store.py
  find: "            if replaced in complete:\n"
  put: "            if replaced not in complete:\n"
  harm: The release with the bug is back, which was left for good reason.
  caught_by: deployment / Rollback Brings The Release Before
  subtle: true
- name: deploy.keep is ignored
  file: deployment_manager.py
  find: "keep=config.deploy.keep,"
  put: "keep=3,"
  harm: Releases of many gigabytes fill the nodes, though one was to be kept.
  caught_by: deployment / Each Node Is Served As It Is Configured
  subtle: true
- name: another Ray on a node is blamed on the head
  file: deployment_manager.py
  find: "check_versions(node.name, here, head.name, heads[1])"
  put: "check_versions(node.name, heads[1], head.name, here)"
  harm: The operator changes the Ray of the head, which was right.
  caught_by: deployment / Each Node Is Served As It Is Configured
  subtle: true
- name: a node with another Ray gets the project too
  file: deployment_manager.py
  find: "                if not isinstance(heads, SageError):\n                    check_versions(node.name, here, head.name, heads[1])\n"
  put: ""
  harm: The deployment succeeds on a node that can never join.
  caught_by: deployment / Each Node Is Served As It Is Configured
- name: workers that got nothing are counted
  file: deployment_manager.py
  find: "return sum(node.success for node in result.nodes), len(workers)"
  put: "return len(result.nodes), len(workers)"
  harm: A program that deploys is told that all workers have the project.
  caught_by: deployment / One Full Disk Holds Up No Other Node
  subtle: true
- name: what a nearer .gitignore takes in again is left out
  file: deployment/source_tree.py
  find: "if decided is not None:"
  put: "if decided:"
  harm: A file that git has is missing on the nodes.
  caught_by: deployment / A Changed File Is Sent And Nothing Else
  subtle: true
- name: a running Ray changes its release with each deployment
  file: on_node/deploy/environ.py
  find: "(Path(sage_home).expanduser() / DEPLOY / CURRENT).resolve()"
  put: "Path(sage_home).expanduser() / DEPLOY / CURRENT"
  harm: Tasks that begin after a deployment run another code than the job that sent them.
  caught_by: deployment / A New Worker Gets The Project Before It Joins
  subtle: true
- name: modules whose names sound like secrets are left out
  file: deployment/never_packaged.py
  find: "    *SOURCES,\n"
  put: ""
  harm: The project imports its own private_key.py, which is missing on every node.
  caught_by: deployment / A Changed File Is Sent And Nothing Else
  subtle: true
- name: the heartbeats of a deployment do not count
  file: deployment/session.py
  find: "        if lines:\n            self._silence = Deadline(SILENCE_SECONDS)\n        elif self._silence.passed():"
  put: "        if not lines and self._silence.passed():"
  harm: A project that takes longer than 12 s to import cannot be deployed.
  caught_by: deployment / A Project That Hangs Is Given Up
  subtle: true
- name: what interrupted deployments left is never removed
  file: on_node/deploy/store.py
  find: "            if path.name not in whole:\n                shutil.rmtree(path, ignore_errors=True)"
  put: "            if path.name not in whole:\n                continue"
  harm: Each power cut during a deployment costs the disk of a node one release more.
  caught_by: deployment / One Full Disk Holds Up No Other Node
  subtle: true
- name: a deployment replaces the user's own configuration on a node
  file: on_node/deploy/install.py
  find: "    if place.exists() or place.is_symlink():\n"
  put: "    place.unlink(missing_ok=True)\n    if place.exists():\n"
  harm: What a person had written on that machine is lost.
  caught_by: deployment / What Has To Stay Here Is Not Sent
  subtle: true
- name: the commands of a project are not tried
  file: on_node/deploy/install.py
  find: "json.dumps([site, manifest[\"imports\"], manifest[\"entry_points\"]])"
  put: "json.dumps([site, manifest[\"imports\"], []])"
  harm: Nodes switch to a release whose command ends with a traceback.
  caught_by: deployment / A Damaged Archive Is Refused
- name: every node gets the package that suits the head
  file: deployment_manager.py
  find: "            package = packages[here]"
  put: "            package = packages[there if isinstance(there, NodePlatform) else here]"
  harm: A node that lacks what is installed on the head does not get it.
  caught_by: deployment / Each Node Gets What It Lacks
  subtle: true
- name: every node gets the configuration of the head
  file: deployment_manager.py
  find: "node_configuration(content, node)"
  put: "node_configuration(content, head)"
  harm: SAGE on a worker takes itself for the head.
  caught_by: deployment / A Second Deployment Sends Nothing
- name: after twenty deployments the cache throws the newest package away
  file: deployment/wheel_cache.py
  find: "entries[:-KEPT_ENTRIES]"
  put: "entries[KEPT_ENTRIES:]"
  harm: From some day on no changed project can be deployed any more.
  caught_by: deployment / A Second Deployment Sends Nothing
  subtle: true
- name: nobody is told that Ray uses a new release only after a restart
  file: cli/deploy.py
  find: "    if waiting:\n"
  put: "    if waiting and not result.success:\n"
  harm: Jobs run with the old release, though the deployment was a success.
  caught_by: deployment / A New Worker Gets The Project Before It Joins
- name: a newer wheel in deploy.wheels is not noticed
  file: deployment/wheel_cache.py
  find: "{platform}{self._offered()}"
  put: "{platform}"
  harm: The mended library is there, and every deployment goes on with the broken one.
  caught_by: deployment / A Newer Wheel Is Noticed
  subtle: true
- name: a refused node is told to install the version that it has
  file: deployment/platform.py
  find: "fix=f\"install {what} {heads} there"
  put: "fix=f\"install {what} {mine} there"
  harm: Who follows the message installs what is there already, and is refused again.
  caught_by: deployment / Each Node Is Served As It Is Configured
  subtle: true
- name: the user cannot insist on a file that looks like data
  file: deployment/source_tree.py
  find: "elif excluded is None and is_never_packaged(shown):"
  put: "elif is_never_packaged(shown):"
  harm: With '!' in deploy.exclude a project asks for a file it needs, such as a small database, and it is left out.
  caught_by: deployment / What Has To Stay Here Is Not Sent
  subtle: true
- name: a change that keeps the length of a file is not deployed
  file: deployment/source_tree.py
  find: "content = hashlib.sha256(path.read_bytes()).hexdigest()"
  put: "content = path.stat().st_size"
  harm: Who changes a 1 to a 2 and deploys again is told that all went well, and the old code runs.
  caught_by: deployment / Rollback Brings The Release Before
  subtle: true
- name: a program inside of a package arrives without the right to run
  file: deployment/wheel.py
  find: "executable = bool(mode & 0o111) or target.startswith(\"bin/\")"
  put: "executable = target.startswith(\"bin/\")"
  harm: A project that brings a helper program along fails on the nodes with "Permission denied".
  caught_by: deployment / A Project's Programs Work There As Here
  subtle: true
- name: after a partial rollback the nodes that did go back are named to try again
  file: deployment_manager.py
  find: "failed = [node.name for node in results if not node.success]"
  put: "failed = [node.name for node in results if node.success]"
  harm: Who follows the advice takes the sound nodes back by one release more, and leaves the failed one.
  caught_by: deployment / One Node On Which It Does Not Work Keeps Its Release
  subtle: true
- name: a deployment to one named worker goes to the head as well
  file: deployment_manager.py
  find: "return on_all(self._context, nodes, work, doing=\"deploying\""
  put: "return on_all(self._context, list(targets.values()), work, doing=\"deploying\""
  harm: Who tries a release on one worker first has it on the head too, where the next restart takes it.
  caught_by: deployment / One Full Disk Holds Up No Other Node
  subtle: true
- name: a file that became executable is not sent again
  file: deployment/source_tree.py
  find: "whole.update(f\"{name}\\0{os.access(path, os.X_OK)}\\0{content}\\n\".encode())"
  put: "whole.update(f\"{name}\\0{content}\\n\".encode())"
  harm: After chmod +x the next deployment says unchanged, and the project's program still cannot be run on the nodes.
  caught_by: deployment / A Project's Programs Work There As Here
  subtle: true
- name: a project's command loses its capitals
  file: deployment/wheel.py
  find: "parser.optionxform = str "
  put: "parser.optionxform = str.lower "
  harm: The command Prices is not found on the nodes; there is one called prices.
  caught_by: deployment / A Project's Programs Work There As Here
  subtle: true
- name: a wheel that was rebuilt under its old name is not taken anew
  file: deployment/wheel_cache.py
  find: "f\"{name}:{stat.st_size}:{stat.st_mtime_ns}\" for name, stat in found"
  put: "name for name, stat in found"
  harm: A library that was corrected in deploy.wheels stays the old one on all nodes, though the deployment worked.
  caught_by: deployment / A Newer Wheel Is Noticed
  subtle: true
- name: the reason of a node that ended during a transfer is not read
  file: deployment/session.py
  find: "            self._final_output()\n            raise"
  put: "            raise"
  harm: A full disk on a node is reported as a lost connection, and the user looks for a fault of the network.
  caught_by: deployment / Of Two Deployments At Once One Is Refused
  subtle: true
