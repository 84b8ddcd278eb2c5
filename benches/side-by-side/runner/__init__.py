"""The command line: options, dispatch and exit codes."""
