# shellcheck shell=sh
# Runs as the login user. Prints how that user becomes root, and the address at which SSH reached this host.

use_login_path
if [ "$(id -u)" = 0 ]; then
  echo access=root
elif ! command -v sudo >/dev/null; then
  fail "$(id -un) is not root, and sudo is not installed: log in as root"
elif sudo -k -n sh -c true 2>/dev/null; then
  echo access=sudo
else
  echo access=password
fi

# SSH_CONNECTION is "CLIENT_ADDRESS CLIENT_PORT SERVER_ADDRESS SERVER_PORT".
echo "address=$(echo "$SSH_CONNECTION" | cut -d ' ' -f 3)"
