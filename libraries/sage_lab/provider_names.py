"""The providers by name, apart from their code: `sage-lab --help` loads none of them."""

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
"""The class of each provider, by name: a lab loads only its own."""
