/**
 * The GRUB variables used by RAUC and by the boot script of `flotilla update init`. RAUC writes ORDER, X_OK and X_TRY.
 * Flotilla adds PROVEN (the slot whose boots are not counted), TRIES (the boot attempts allowed for the other slot) and
 * X_VERSION (RAUC knows only the versions that it installed).
 */
import { readFile } from 'node:fs/promises'
import { runOrThrow } from '../../../lib/os/command.ts'

export type Variables = Readonly<Record<string, string>>

const DEFAULT_TRIES = 3

export async function readVariables(path: string): Promise<Variables> {
  const text = await readFile(path, 'utf8').catch((cause: unknown) => {
    throw new Error(`cannot read ${path}; mount /boot, or follow the steps of "flotilla update init"`, { cause })
  })
  const lines = text.split('\n').filter((line) => /^\w+=/.test(line))
  return Object.fromEntries(lines.map((line) => [line.slice(0, line.indexOf('=')), line.slice(line.indexOf('=') + 1)]))
}

/** Writes only when a value differs, because a power loss during the write may lose all variables. */
export async function writeVariables(path: string, wanted: Variables): Promise<void> {
  const now = await readVariables(path)
  const changed = Object.entries(wanted).filter(([name, value]) => now[name] !== value)
  if (changed.length === 0) return
  await runOrThrow('grub-editenv', [path, 'set', ...changed.map(([name, value]) => `${name}=${value}`)])
}

/** Recovers from a file emptied by a power loss: the booted slot is on trial again and the other is marked bad. */
export async function recreateVariables(path: string, booted: string, other: string): Promise<void> {
  await runOrThrow('grub-editenv', [path, 'create'])
  const values = { ORDER: `${booted} ${other}`, [`${booted}_OK`]: '1', [`${booted}_TRY`]: '1', [`${other}_OK`]: '0' }
  await writeVariables(path, { ...values, [`${other}_TRY`]: '0' })
}

/** The slot that the next boot uses. */
export function nextSlot(variables: Variables): string {
  const { ORDER = 'A B', PROVEN, TRIES = '' } = variables
  const limit = /^[1-9]$/.test(TRIES) ? Number(TRIES) : DEFAULT_TRIES
  const hasAttempts = (tries = '0') => /^\d$/.test(tries) && Number(tries) < limit
  const possible = ORDER.split(' ').filter((slot) => variables[`${slot}_OK`] === '1')
  const first = possible.find((slot) => slot === PROVEN || hasAttempts(variables[`${slot}_TRY`]))
  return first ?? possible.at(-1) ?? (PROVEN === 'B' ? 'B' : 'A')
}
