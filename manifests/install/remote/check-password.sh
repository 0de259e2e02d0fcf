# shellcheck shell=sh
# Runs as the login user. Prints accepted=yes if sudo accepts the password on standard input.
# This is a step of its own, because after a wrong password sudo would read a script as the next attempt.

if output=$(sudo -k -S -p '' sh -c true 2>&1); then
  echo accepted=yes
  exit 0
fi

case $output in
  *'incorrect password'* | *'try again'*) ;;
  *) fail "sudo failed: $output" ;;
esac
