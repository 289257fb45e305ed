# Usage: demo.sh BINARY. Runs the demo without access to the checkout.
. "$(dirname "$0")/sandbox.sh"
enter_sandbox "$1"
demo ./seachange
