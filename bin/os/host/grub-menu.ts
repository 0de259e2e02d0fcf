/** The GRUB menu of an A/B host, and the files that it reads. */
import { bootChoice } from './boot-choice.ts'

/** The modules that the menu uses, besides those for the disk and its filesystems. */
export const GRUB_MODULES: readonly string[] = 'normal linux loadenv test echo sleep reboot regexp'.split(' ')

/** Optional, at the top of a slot: the kernel arguments of that release. */
export const KERNEL_ARGS_FILE = '/kernel.env'

const BLOCK_HEADER = '# GRUB Environment Block\n'
const BLOCK_BYTES = 1024

/** The format of `grub-editenv`. */
export function environmentBlock(variables: Readonly<Record<string, string>>): string {
  const lines = Object.entries(variables).map(([name, value]) => `${name}=${value}\n`)
  return `${BLOCK_HEADER}${lines.join('')}`.padEnd(BLOCK_BYTES, '#')
}

/** The variables of a new host: the system in slot A is confirmed, and slot B is empty. */
export const INITIAL_GRUBENV = environmentBlock({
  ORDER: 'A B',
  A_OK: '1',
  A_TRY: '0',
  B_OK: '0',
  B_TRY: '0',
  PROVEN: 'A',
})

/** The content of `KERNEL_ARGS_FILE`. Throws on an argument that GRUB would not pass on unchanged. */
export function kernelArgsFile(args: readonly string[]): string {
  const invalid = args.find((arg) => arg === '--' || !/^[!-~]+$/.test(arg) || /["'\\]/.test(arg))
  if (invalid !== undefined)
    throw new Error(
      `invalid kernel argument ${JSON.stringify(invalid)}: use one word of ASCII without quotes or backslashes, other than "--"`,
    )
  return environmentBlock({ KERNEL_ARGS: args.join(' ') })
}

/**
 * GRUB's prefix is /boot/grub, so RAUC's /boot/grubenv is in its parent directory, whether or not /boot is a partition.
 * An entry that cannot load its kernel would return to the menu and wait for a key, so it tries the other slot instead.
 */
export const grubMenu = `# Selects and boots an A/B slot. Written by "flotilla update init".
GRUBENV="$prefix/../grubenv"
${bootChoice}
# The slots are the second and third partition of the disk that GRUB is installed on.
DISK=hd0
regexp --set=1:DISK '^[(]([^,)]+),gpt' "$prefix"

# Arguments: slot, partition, partition label. Returns only if the slot cannot be booted.
function boot_slot {
  KERNEL_ARGS=""
  if [ -f "($DISK,$2)${KERNEL_ARGS_FILE}" ]; then load_env --file "($DISK,$2)${KERNEL_ARGS_FILE}" KERNEL_ARGS; fi
  CHOICE_ARGS=""
  if [ "$1" = "$BOOT" ]; then CHOICE_ARGS="$BOOT_ARGS"; fi
  if [ -s "($DISK,$2)/initrd.img" ]; then
    if linux "($DISK,$2)/vmlinuz" $KERNEL_ARGS root=PARTLABEL=$3 ro panic=10 systemd.crash_reboot rauc.slot=$1 $CHOICE_ARGS; then
      if initrd "($DISK,$2)/initrd.img"; then boot; fi
      # A kernel that is loaded over another one may not start.
      retry_boot
    fi
  fi
  echo "Slot $1 cannot be booted."
}

function retry_boot {
  echo "Booting failed. Rebooting in 10 seconds; press Esc for the menu."
  if sleep --interruptible 10; then reboot; fi
}

default="$BOOT"
timeout=3

${menuEntry('A', 'B')}
${menuEntry('B', 'A')}
`

function menuEntry(slot: 'A' | 'B', other: 'A' | 'B'): string {
  const bootCommand = { A: 'boot_slot A gpt2 system-a', B: 'boot_slot B gpt3 system-b' }
  return `menuentry "Slot ${slot}" --id ${slot} {
  ${bootCommand[slot]}
  if [ "$${other}_OK" = "1" -o "$LAST" = "" ]; then
    echo "Booting \`Slot ${other}' instead"
    ${bootCommand[other]}
  fi
  retry_boot
}`
}
