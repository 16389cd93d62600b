"""The names of the lab providers.

The names are in a separate module so that `sage-lab --help` does not need to import any provider.
"""

CONTAINER_PROVIDER, UML_PROVIDER, VAGRANT_PROVIDER, STATIC_PROVIDER = "container", "uml", "vagrant", "static"
AUTO_VM_PROVIDER = "vm"
"""A provider alias that selects the fastest kind of virtual machine that works on this host."""
PROVIDER_CLASS_PATHS = {
    CONTAINER_PROVIDER: "sage_lab.providers.container.provider:ContainerProvider",
    UML_PROVIDER: "sage_lab.providers.uml.provider:UmlProvider",
    VAGRANT_PROVIDER: "sage_lab.providers.vagrant.provider:VagrantProvider",
    "compose": "sage_lab.providers.compose.provider:ComposeProvider",
    STATIC_PROVIDER: "sage_lab.providers.static.provider:StaticProvider",
}
"""The import path of each provider class. A class is imported only when it is needed."""
