# -*- mode: ruby -*-
# The lab as full virtual machines by libvirt: a head, workers and spares. Suites and `sage-lab` use the machines of
# `vagrant up` in this directory. docs/vms.md lists the settings.
require "fileutils"
require "json"
require "timeout"

here = File.dirname(File.expand_path(__FILE__))
project = $sage_project || here # the Vagrantfile of `sage-test init` sets it, and loads this one
dotfiles = File.expand_path(ENV.fetch("VAGRANT_DOTFILE_PATH", ".vagrant"), project)
python = ENV.fetch("SAGE_PYTHON", "#{here}/.venv/bin/python")
own = "#{dotfiles}/sage-lab"
command, subcommand = ARGV.grep_v(/\A-/) if (ARGV & %w[-h --help]).empty?
ENV["VAGRANT_DEFAULT_PROVIDER"] ||= "libvirt"

# HashiCorp's launcher points PATH, SSL_CERT_FILE and others to its embedded directory. pip and apt need the user's own
# values, for example to trust a company's certificate authority. nil unsets a variable.
embedded, original = ENV["VAGRANT_INSTALLER_EMBEDDED_DIR"], Vagrant.original_env
changed = embedded && original.key?("PATH") ? ENV.keys.select { |name| ENV[name].b.include?(embedded.b) } : []
user_env = changed.to_h { |name| [name, original[name]] }

boots = %w[up reload resume provision].include?(command) || (command == "snapshot" && %w[restore pop].include?(subcommand))
installed = ENV["SAGE_PYTHON"] || File.exist?("#{here}/.venv/installed")
lacks_records = %w[status halt suspend ssh].include?(command) && installed && !File.exist?("#{own}/settings.json")

if (boots || command == "destroy" || lacks_records) && !$sage_lock
  unless Vagrant.has_plugin?("vagrant-libvirt")
    abort "Vagrant has no libvirt plugin\n  -> 'sage-lab doctor' prints the command that installs it"
  end
  # Held until Vagrant exits. Otherwise a machine that another command is creating would look like a leftover.
  FileUtils.mkdir_p(dotfiles)
  $sage_lock = File.open(dotfiles)
  locked = $sage_lock.flock(File::LOCK_EX | File::LOCK_NB)
  unless locked || lacks_records
    $stderr.puts "==> sage-lab: waiting for another Vagrant command that uses #{dotfiles}"
    begin
      locked = Timeout.timeout(3600) { $sage_lock.flock(File::LOCK_EX) }
    rescue Timeout::Error
      abort "Another Vagrant command has used #{dotfiles} for an hour\n  -> end it, then try again"
    end
  end
  installed || system(user_env, "#{here}/provision/controller/install.sh", "vm", out: :err) || abort

  # Restores lost records and removes leftovers. Before a boot it also checks this host, makes the key, the box and the
  # networks, and chooses the settings that are read below. It must not outlive the lock.
  prepare = lambda do |*options|
    environment = user_env.merge("SAGE_VAGRANT_KEY" => Vagrant.source_root.join("keys/vagrant.pub").to_s)
    program = ["setpriv", "--pdeathsig", "KILL", python, "-m", "sage_lab.cli.before_vagrant_up"]
    system(environment, *program, dotfiles, *options, out: :err) || abort
  end
  prepare.call(*("--reconcile-only" unless boots), *("--before-destroy" if command == "destroy")) if locked
  $sage_lock.close if lacks_records
  if command == "destroy"
    # The plugin deletes disks by their names, also those that another machine uses, and has no setting against that.
    # So it removes only the machines, and the last step removes the disks that are provably theirs alone.
    require "libvirt"
    Libvirt::StorageVol.prepend(Module.new { def delete(*); end })
    at_exit { prepare.call("--reconcile-only") }
  end
end

# `destroy` fails if somebody's machine has the name that a missing one would have.
unused_prefix = "sage-lab.unused_"

lab = JSON.parse(File.read("#{own}/settings.json")) if File.exist?("#{own}/settings.json")

# All steps as one script: under emulation, each provisioner costs seconds of logins.
steps = Dir["#{here}/provision/{box/machine,node}/*.sh"].map do |step|
  "cat >\"$steps/#{File.basename(step)}\" <<'END_OF_STEP'\n#{File.read(step, encoding: 'UTF-8')}END_OF_STEP\n"
end
provisioning = <<~SCRIPT
  #!/bin/sh
  set -eu
  steps="$(mktemp -d)"
  trap 'rm -rf -- "$steps" /tmp/sage-wheels' EXIT
  #{steps.join}
  set -- "$steps"
  #{File.read("#{here}/provision/box/provision.sh", encoding: 'UTF-8')}
SCRIPT

Vagrant.configure("2") do |config|
  config.vm.box = lab ? lab["box"] : "sage-lab"
  config.vm.box_url = lab["box_url"] if lab && lab["box_url"]
  config.vm.box_check_update = false
  config.vm.guest = :linux
  config.vm.synced_folder ".", "/vagrant", disabled: true
  config.vm.allow_fstab_modification = false
  config.vm.boot_timeout = 600
  config.nfs.functional = false
  config.ssh.connect_timeout = 120
  config.ssh.insert_key = false

  # Before the first `up`, and for the machines of an earlier release, names are enough to list, halt and destroy them.
  unless lab
    made = Dir["#{dotfiles}/machines/*"].map { |path| File.basename(path) }
    (%w[head worker-1 worker-2] | made).each { |name| config.vm.define name }
    config.vm.provider(:libvirt) { |libvirt| libvirt.default_prefix = unused_prefix }
    next
  end

  cluster = lab["cluster"]
  hosts = lab["machines"].map { |machine| "#{cluster}.#{machine['number']} #{machine['name']}" }
  lab["machines"].each do |machine|
    name = machine["name"]
    address = "#{cluster}.#{machine['number']}"

    config.vm.define name, autostart: machine["autostart"] do |node|
      # The step 10-cluster-link.sh gives the address: on this link the guest's name has to be cluster0.
      node.vm.network :private_network,
                      ip: address, auto_config: false, mac: machine["link"],
                      libvirt__network_name: "#{lab['name']}_cluster", libvirt__forward_mode: "none",
                      libvirt__dhcp_enabled: false, libvirt__always_destroy: false

      node.vm.provider :libvirt do |libvirt|
        libvirt.uri = "qemu:///system"
        libvirt.default_prefix = command == "destroy" ? unused_prefix : "#{lab['name']}_"
        libvirt.uuid = machine["uuid"] if machine["uuid"]
        libvirt.storage_pool_name = lab.fetch("pool", "default")
        libvirt.driver = lab["driver"]
        libvirt.cpus = lab["cpus"]
        libvirt.memory = lab["memory_mib"]
        if lab["driver"] == "qemu"
          libvirt.cpu_mode = "custom"
          libvirt.cpu_model = "Nehalem"
        end
        libvirt.graphics_type = "none"
        libvirt.memballoon_enabled = false
        libvirt.disk_driver cache: "unsafe"
        libvirt.management_network_name = "#{lab['name']}_control"
        libvirt.management_network_address = "#{lab['control']}.0/24"
        libvirt.management_network_mode = "none"
        libvirt.management_network_mac = machine["control_link"]
        libvirt.management_network_keep = true # the plugin would remove the networks of halted machines
        # Ray's temporary files have a disk of their own, which can fill, fail and slow down.
        libvirt.storage :file, size: "#{lab['disk_mib']}M", device: "vdb", cache: "unsafe"
        # Unless it appends, libvirt replaces the user's file by one that only root can read. The plugin has no setting
        # for that attribute, and writes the path into the XML as it is.
        console = machine["console"].encode(xml: :text).gsub("'", "&apos;")
        libvirt.serial type: "file", source: { path: "#{console}' append='on" }
      end

      settings = {
        "SAGE_NAME" => name, "SAGE_USER" => "sage", "SAGE_UID" => "2000", "SAGE_ENVIRONMENT" => "/opt/sage",
        "SAGE_AUTHORIZED_KEY" => lab["lab_key"], "SAGE_OPERATOR_KEY" => lab["operator_key"],
        "SAGE_LAB_LISTEN" => "0.0.0.0:#{lab['lab_port']}",
        "SAGE_CLUSTER_LINK" => machine["link"], "SAGE_CLUSTER_ADDRESS" => address,
        "SAGE_HOSTS" => [*hosts, "#{cluster}.1 controller"].join(","),
      }
      # At every `up`: Vagrant calls a machine provisioned before its provisioners have run. Completed steps are skipped.
      node.vm.provision "file", source: "#{lab['wheels']}/.", destination: "/tmp/sage-wheels", run: "always" if lab["wheels"]
      node.vm.provision "sage-lab", type: "shell", inline: provisioning, env: settings, run: "always"
    end
  end
end
