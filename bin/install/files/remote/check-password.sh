# shellcheck shell=sh
# Runs as the login user. Prints accepted=yes if sudo accepts the password on standard input.
# This is a step of its own, because after a wrong password sudo would read a script as the next attempt.

use_login_path
IFS= read -r password

# Scripts follow the password on the same stream, and early releases of sudo-rs discard what follows it.
require_intact_input() {
  printf '%s\nintact\n' "$password" | sudo -k -S -p '' sh -c cat | grep -q intact ||
    fail "its sudo ($(sudo --version 2>&1 | head -n 1)) discards the input that follows the password" \
      "Log in as root, give $(id -un) a NOPASSWD rule in sudoers, or use the original sudo or sudo-rs 0.2.15 or newer."
}

if output=$(printf '%s\n' "$password" | sudo -k -S -p '' sh -c true 2>&1); then
  require_intact_input
  echo accepted=yes
  exit 0
fi

case $output in
  *'incorrect password'* | *'try again'* | *'Authentication failed'*) ;;
  *) fail "sudo failed: $output" ;;
esac
