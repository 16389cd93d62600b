#!/bin/bash
# Since Ray 2.61 a token is the default. SAGE makes none, and has no setting for the workers' environment.
exec /usr/bin/ssh "${@:1:$#-1}" "export RAY_AUTH_MODE=disabled; ${!#}"
