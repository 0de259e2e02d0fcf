/**
 * The part of host-init.ts that emulates GRUB and the kernel for machines with A/B slots. It selects a slot and
 * overlays its release on /usr. An empty slot boots the host's own system as version 1.0.
 *
 * Inputs: FL_DATA (boot and slots), FL_SLOTS (the slot selection script; empty without slots), FL_RUN.
 */
export const bootLoader = String.raw`load_env() { # --file PATH NAME...; the machine writes this file, so values are never evaluated
  [ "$(head -n 1 "$2" 2>/dev/null)" = '# GRUB Environment Block' ] || return 1
  while IFS='=' read -r name value; do
    case $name in ORDER | PROVEN | TRIES | [AB]_OK | [AB]_TRY) eval "$name=\$value" ;; esac
  done <"$2"
}

save_env() { # --file PATH NAME...
  file=$2
  shift 2
  for name in "$@"; do eval "set -- \"\$@\" \"$name=\$$name\""; shift; done
  grub-editenv "$file" set "$@"
}

mount_release() { # fails like a kernel that cannot mount its root
  image="$FL_DATA/slots/$BOOT"
  magic=$(head -c 4 "$image" | tr -d '\0')
  release=''
  [ -n "$magic" ] || return 0
  release="$FL_RUN/release"
  mkdir -p "$release"
  mount -t squashfs -o loop,ro "$image" "$release"
}

choose_release() {
  GRUBENV="$FL_DATA/boot/grubenv"
  set -f # no globbing of values
  for _ in 1 2 3 4 5 6 7 8 9 10; do
    . "$FL_SLOTS"
    if mount_release; then
      set +f
      echo "root=/dev/slot-$BOOT rauc.slot=$BOOT $BOOT_ARGS" >"$FL_RUN/cmdline"
      return
    fi
  done
  echo "no slot has a release that can be mounted"
  exit 1
}

make_usr() {
  if [ -z "$FL_SLOTS" ]; then mount -o bind,ro /usr usr; return; fi
  choose_release
  if [ -n "$release" ]; then mount -t overlay -o "ro,lowerdir=$release/usr:/usr" usr usr; return; fi
  mount -o bind,ro /usr usr
  { cat /usr/lib/os-release; echo IMAGE_VERSION=1.0; } >"$FL_RUN/os-release"
  mount -o bind,ro "$FL_RUN/os-release" usr/lib/os-release
}

make_slots() { # RAUC writes to the slots and to /boot
  [ -n "$FL_SLOTS" ] || return 0
  mount -o bind,ro "$FL_RUN/cmdline" proc/cmdline
  bind "$FL_DATA/boot" boot ''
  for slot in A B; do bind "$FL_DATA/slots/$slot" "dev/slot-$slot" ''; done
}
`
