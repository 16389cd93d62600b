"""The User Mode Linux provider: full machines, each with its own kernel, without a hypervisor."""
