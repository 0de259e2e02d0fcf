/**
 * A machine's A/B slots and GRUB environment. Slots are sparse files that RAUC writes like disks. A loop device is used
 * only while an installed release is booted.
 */
import { existsSync } from 'node:fs'
import { mkdir, open } from 'node:fs/promises'
import { join } from 'node:path'
import { INITIAL_GRUBENV } from '../os/host/grub-menu.ts'
import { writeFileAtomic } from './machine-files.ts'

const SLOT_BYTES = 64 * 1024 * 1024

/** Creates missing files and keeps existing ones. */
export async function prepareSlots(dir: string): Promise<void> {
  await mkdir(join(dir, 'slots'), { recursive: true })
  for (const slot of ['A', 'B']) {
    const file = await open(join(dir, 'slots', slot), 'a', 0o600)
    await file.truncate(SLOT_BYTES).finally(() => file.close())
  }
  const grubenv = join(dir, 'boot/grubenv')
  if (!existsSync(grubenv)) await writeFileAtomic(grubenv, INITIAL_GRUBENV, 0o644)
}
