"""The servers, such as databases, that an application under test depends on."""
