# shellcheck shell=sh
# Usage: check-data-disk.sh NEEDED_MIB
# Fails unless the disk of the server's data directory is mounted, accepts a write and has this much free space.

WRITE_TIMEOUT_SECONDS=30
data=$(realpath -m /var/lib/flotilla)
record=/etc/flotilla/server/separate-disk

for target in $(findmnt --fstab --noheadings --output TARGET); do
  case $data/ in
    "$target"/*) mountpoint -q "$target" || fail "the disk of its server is not mounted at $target: mount it" ;;
  esac
done

directory=$data
while [ ! -d "$directory" ]; do directory=$(dirname "$directory"); done
if [ -e $record ] && [ ! -e "$data/etcd-member.json" ] && [ "$(stat -c %d "$directory")" = "$(stat -c %d /)" ]; then
  fail "$data was on a separate disk, which is not mounted: mount it, or its replacement" \
    "To use the root file system instead, delete $record."
fi

# No signal interrupts a write to a hung disk, so the writer runs in the background, without the output of the session.
write_probe() {
  exec 2>&1
  probe=$directory/.flotilla-write-check
  if dd if=/dev/zero of="$probe" bs=4096 count=1 conv=fsync status=none; then result=written; fi
  rm -f "$probe"
  echo "$result"
}
outcome=$({ write_probe & } | timeout $WRITE_TIMEOUT_SECONDS head -n 1) || outcome='a write does not complete'
[ "$outcome" = written ] || fail "the disk that holds $data has failed (${outcome##*: }): repair or replace it first"

free=$(df -BM --output=avail "$directory" | tr -dc 0-9)
[ "$free" -ge "$1" ] || fail "the disk that holds $data has $free MiB free, but its server needs $1 MiB: free some space"
