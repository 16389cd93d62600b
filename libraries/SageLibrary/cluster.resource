*** Settings ***
Documentation    The vocabulary of the installed package, for suites outside of its repository.
...              The other standard resource files are in the directory SAGE_RESOURCES.

Variables        SageLibrary.variables
Resource         ${SAGE_RESOURCES}/cluster.resource
