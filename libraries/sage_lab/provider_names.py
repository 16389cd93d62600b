"""Provider names, kept apart from the providers so that `sage-lab --help` imports none of them."""

CONTAINER, UML, VAGRANT, STATIC = "container", "uml", "vagrant", "static"
FULL_MACHINES = "vm"
"""Selects the provider of the fastest full machines that work here."""
PROVIDERS = {
    CONTAINER: "sage_lab.providers.container.provider:ContainerProvider",
    UML: "sage_lab.providers.uml.provider:UmlProvider",
    VAGRANT: "sage_lab.providers.vagrant.provider:VagrantProvider",
    "compose": "sage_lab.providers.compose.provider:ComposeProvider",
    STATIC: "sage_lab.providers.static.provider:StaticProvider",
}
"""The import path of each provider's class, so that a lab imports only its own."""
