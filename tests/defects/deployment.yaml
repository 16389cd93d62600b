# What is sent to the nodes, and when they switch to it.
- name: a release is not tried
  file: on_node/deploy/deploy.py
  find: "install.check_imports(release_dir,"
  put: "(release_dir,"
  harm: A node switches to a project that cannot be imported there.
  caught_by: deployment / Node Keeps Its Old Release If Deployment Fails
- name: a full disk is noticed half-way
  file: on_node/deploy/store.py
  find: "        if free_bytes < required_bytes + DISK_RESERVE_BYTES:"
  put: "        if free_bytes < 0:"
  harm: A deployment fills the disk of a node that works.
  caught_by: deployment / Full Disk On One Node Does Not Block The Others
  subtle: true
- name: secrets are packaged
  file: deployment/file_selection.py
  find: "return DENYLISTED_REASON, False"
  put: 'return "", True'
  harm: Passwords of a developer's machine lie on every node.
  caught_by: deployment / Only Changed Files Are Sent
  subtle: true
- name: deploy does not wait for another operation
  file: deployment_manager.py
  find: "deploy, wait=wait, "
  put: "deploy, "
  harm: '`sage-cluster deploy --wait 60` refuses at once while another operation runs.'
  caught_by: configuration / Every Operation Supports The Wait Option
- name: secrets whose names have capitals are packaged
  file: deployment/known_names.py
  find: ".match(name.lower())"
  put: ".match(name)"
  harm: Credentials.json and Passwords.txt are sent to all nodes.
  caught_by: deployment / Only Changed Files Are Sent
  subtle: true
- name: the release that Ray runs with is removed
  file: on_node/deploy/store.py
  find: "releases_to_keep, release = self.find_releases_in_use(), self.get_current_release()"
  put: "releases_to_keep, release = {self.get_current_release()}, self.get_current_release()"
  harm: After some deployments without a restart the tasks of a running cluster cannot import the project any more.
  caught_by: deployment / The Project Is Deployed To A New Worker Before The Worker Joins
  subtle: true
- name: a link to a file that is left out is packaged
  file: deployment/file_selection.py
  find: 'reason = self._judge_link(name, reason, is_asked_for=is_asked_for)'
  put: 'pass'
  harm: A link to .env carries the secrets to every node.
  caught_by: deployment / Secrets And Excluded Files Are Not Sent
  subtle: true
- name: the keys of single workers stay in the nodes' configuration
  file: deployment/package.py
  find: "return [_drop_keys(item, keys) for item in value] if isinstance(value, list) else value"
  put: return value
  harm: Where each worker has a key of its own, every node is told where they are.
  caught_by: deployment / Redeploying An Unchanged Project Sends No Files
  subtle: true
- name: a damaged file on a node is taken for good
  file: on_node/deploy/store.py
  find: "blob_signature == verified_signatures.get(digest) or compute_file_sha256(path) == digest"
  put: "True"
  harm: After a bad disk or a hand edit, deploy says unchanged for ever.
  caught_by: deployment / Redeploying An Unchanged Project Sends No Files
  subtle: true
- name: a project that hangs when it is imported holds the node for ever
  file: on_node/deploy/install.py
  find: "result = run(argv, {**environment.environ, \"PYTHONPATH\": pythonpath}, timeout, cwd=None)"
  put: "result = run(argv, {**environment.environ, \"PYTHONPATH\": pythonpath}, 1e6, cwd=None)"
  harm: The deployment is given up, but all later ones find another one running on that node.
  caught_by: deployment / Deployment Times Out If The Project Hangs On Import
  subtle: true
- name: a rollback brings a release that was rolled back itself
  file: on_node/deploy/store.py
  find: "            if predecessor in installed_releases:\n"
  put: "            if predecessor not in installed_releases:\n"
  harm: The release with the bug is back, which was left for good reason.
  caught_by: deployment / Rollback Restores The Previous Release
  subtle: true
- name: a node with another Ray gets the project too
  file: provisioning/deploying.py
  find: "if not isinstance(head_open_result, SageError):"
  put: "if False:"
  harm: The deployment succeeds on a node that can never join.
  caught_by: deployment / Deployment Uses Each Node's Own Settings
- name: a running Ray changes its release with each deployment
  file: on_node/deploy/environ.py
  find: "os.path.realpath(f\"{get_deploy_dir(sage_home)}/{link}\")"
  put: "f\"{get_deploy_dir(sage_home)}/{CURRENT_LINK_NAME}\""
  harm: Tasks that begin after a deployment run another code than the job that sent them.
  caught_by: deployment / The Project Is Deployed To A New Worker Before The Worker Joins
  subtle: true
- name: the heartbeats of a deployment do not count
  file: deployment/session.py
  find: "        if lines:\n            self._heartbeat_deadline = Deadline(HEARTBEAT_TIMEOUT_SECONDS)\n        elif self._heartbeat_deadline.has_expired():"
  put: "        if not lines and self._heartbeat_deadline.has_expired():"
  harm: A project that takes longer than 12 s to import cannot be deployed.
  caught_by: deployment / Deployment Times Out If The Project Hangs On Import
  subtle: true
- name: a deployment replaces the user's own configuration on a node
  file: on_node/deploy/install.py
  find: "    if link_path.exists() or link_path.is_symlink():\n"
  put: "    link_path.unlink(missing_ok=True)\n    if link_path.exists():\n"
  harm: What a person had written on that machine is lost.
  caught_by: deployment / Secrets And Excluded Files Are Not Sent
  subtle: true
- name: the commands of a project are not tried
  file: on_node/deploy/install.py
  find: "json.dumps([site_dir, manifest[\"imports\"], manifest[\"entry_points\"]])"
  put: "json.dumps([site_dir, manifest[\"imports\"], []])"
  harm: Nodes switch to a release whose command ends with a traceback.
  caught_by: deployment / A Damaged Archive Is Refused
- name: every node gets the package that suits the head
  file: provisioning/deploying.py
  find: "package = package_or_error_by_platform[node_platform]"
  put: "package = package_or_error_by_platform[node_platform if isinstance(head_open_result, SageError) else head_open_result[1]]"
  harm: A node that lacks what is installed on the head does not get it.
  caught_by: deployment / Each Node Gets Its Missing Dependencies
  subtle: true
- name: a newer wheel in deploy.wheels is not noticed
  file: deployment/wheel_cache.py
  find: "{replaceable}{self._fingerprint_local_wheels()}"
  put: "{replaceable}"
  harm: The mended library is there, and every deployment goes on with the broken one.
  caught_by: deployment / Deployment Picks Up A Replaced Dependency Wheel
  subtle: true
- name: a change that keeps the length of a file is not deployed
  file: deployment/source_tree.py
  find: "content_digest = hashlib.file_digest(file, \"sha256\").hexdigest()"
  put: "content_digest = path.stat().st_size"
  harm: Who changes a 1 to a 2 and deploys again is told that all went well, and the old code runs.
  caught_by: deployment / Rollback Restores The Previous Release
  subtle: true
- name: after a partial rollback the nodes that did go back are named to try again
  file: provisioning/rollback.py
  find: "for result in results if not result.success]"
  put: "for result in results if result.success]"
  harm: Who follows the advice takes the sound nodes back by one release more, and leaves the failed one.
  caught_by: deployment / Node Keeps Its Old Release If Deployment Fails
  subtle: true
- name: a deployment to one named worker goes to the head as well
  file: provisioning/deploying.py
  find: "ready = [node for node in nodes if node.name not in results]"
  put: "ready = nodes = list({node.name: node for node in (releases.nodes[0], *nodes)}.values())"
  harm: Who tries a release on one worker first has it on the head too, where the next restart takes it.
  caught_by: deployment / Full Disk On One Node Does Not Block The Others
  subtle: true
- name: a file that became executable is not sent again
  file: deployment/source_tree.py
  find: "tree_hash.update(f\"{relative_path}\\0{os.access(path, os.X_OK)}\\0{content_digest}\\n\".encode())"
  put: "tree_hash.update(f\"{relative_path}\\0{content_digest}\\n\".encode())"
  harm: After chmod +x the next deployment says unchanged, and the project's program still cannot be run on the nodes.
  caught_by: deployment / Deployed Commands Run And Return Their Exit Status
  subtle: true
- name: a wheel that was rebuilt under its old name is not taken anew
  file: deployment/wheel_cache.py
  find: "f\"{name}:{stat.st_size}:{stat.st_mtime_ns}\" for name, stat in wheel_stats"
  put: "name for name, stat in wheel_stats"
  harm: A library that was corrected in deploy.wheels stays the old one on all nodes, though the deployment worked.
  caught_by: deployment / Deployment Picks Up A Replaced Dependency Wheel
  subtle: true
- name: the reason of a node that ended during a transfer is not read
  file: deployment/session.py
  find: "            self._read_final_output()\n            raise"
  put: "            raise"
  harm: A full disk on a node is reported as a lost connection, and the user looks for a fault of the network.
  caught_by: deployment / Concurrent Deployment Is Refused
  subtle: true
- name: a wheel's RECORD is not checked
  file: deployment/wheel.py
  find: "if not expected_digest or actual_digest.rstrip(\"=\") != expected_digest.rstrip(\"=\"):"
  put: "if False:"
  harm: A wheel whose files were changed after it was built is deployed.
  caught_by: deployment / A Damaged Archive Is Refused
