/** Finds faults in a host's boot setup that would skip a release's trial, or never boot the release. */
import { readFile, realpath, stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import type { RaucConfiguration } from './configuration.ts'

type At = (path: string) => string

const GRUB_DIRECTORIES = ['/boot/grub', '/boot/grub2']
const GRUB_SCRIPTS = GRUB_DIRECTORIES.flatMap((directory) => [`${directory}/custom.cfg`, `${directory}/grub.cfg`])

/** Describes the first fault and its fix. `slotDevices` are the devices of the two system slots. */
export async function findBootSetupFault(
  at: At,
  { path, grubenv, activatesInstalled }: RaucConfiguration,
  slotDevices: readonly string[],
): Promise<string | undefined> {
  if (activatesInstalled)
    return `RAUC would boot the release without a reboot lock or a trial; set activate-installed=false in the [system] section of ${path} and restart rauc.service`
  if (grubenv === undefined) return undefined
  const cmdline = await readFile(at('/proc/cmdline'), 'utf8').catch(() => '')
  const [, state] = /\bflotilla\.grubenv=(\w+)/.exec(cmdline) ?? []
  if (state !== undefined)
    return `${grubenv} was ${state} for GRUB at boot; keep it on a plain FAT or ext4 partition, next to GRUB's directory, and reboot`
  if (await isInSlot(at, grubenv, slotDevices))
    return `${grubenv} is inside a system slot, so the other slot cannot see it; mount a separate partition at /boot`
  return findMenuFault(at, grubenv)
}

async function isInSlot(at: At, file: string, slotDevices: readonly string[]): Promise<boolean> {
  const [own, ...slots] = await Promise.all([file, ...slotDevices].map((path) => stat(at(path)).catch(() => undefined)))
  return slots.some((slot) => slot?.isBlockDevice() && slot.rdev === own?.dev)
}

/** Checks only the scripts that select a slot, and only the file names that are known without running them. */
async function findMenuFault(at: At, grubenv: string): Promise<string | undefined> {
  for (const script of GRUB_SCRIPTS) {
    const text = await readFile(at(script), 'utf8').catch(() => '')
    const loaded = text.includes('A_OK') ? loadedFile(script, text) : undefined
    if (loaded === undefined) continue
    const [one, other] = await Promise.all([loaded, grubenv].map((path) => realpath(at(path)).catch(() => path)))
    if (one !== other)
      return `${script} reads ${loaded}, but RAUC writes ${grubenv}; run "flotilla update init", and apply its changes to any file that you edited`
  }
  return undefined
}

function loadedFile(script: string, text: string): string | undefined {
  if (text.includes('GRUBENV="$prefix/../grubenv"')) return join(dirname(script), '../grubenv')
  const loads = text.split('\n').filter((line) => line.includes('load_env') && !line.trim().startsWith('#'))
  const isDefault = loads.length > 0 && loads.every((line) => !line.includes(' -f') && !line.includes(' --file'))
  return isDefault ? join(dirname(script), 'grubenv') : undefined
}
